//! The problems as the controller of notifications reads them.

use shoal_controllers::notifications::Object as Named;
use shoal_controllers::problems::Problem as Entry;
use shoal_v1::status::{Object, Problem, Severity};

use crate::conditions::{
    AGENT_DISCONNECTED, MASTER_MISSING, SERVICE_DEGRADED, SERVICE_DOWN, SITE_DARK,
};
use crate::inspector::Inspector;

impl Inspector<'_> {
    /// All problems, for the channels that subscribe to them.
    pub fn incidents(&self) -> Vec<Entry> {
        let all = self.problems().into_iter();
        all.map(|problem| self.entry(problem)).collect()
    }

    fn entry(&self, mut problem: Problem) -> Entry {
        // An id that names the main object stays one incident while the other objects change.
        if problem.id != problem.condition {
            problem.objects.truncate(1);
        }
        let topic = match problem.id.strip_prefix(SERVICE_DEGRADED.name) {
            Some(service) => format!("{}{service}", SERVICE_DOWN.name),
            None => problem.id.clone(),
        };
        let named = |it: &Object| Named {
            kind: it.kind.as_str().to_owned(),
            name: it.name.clone(),
        };
        Entry {
            topic,
            is_error: problem.severity == Severity::Error,
            objects: problem.objects.iter().map(named).collect(),
            silences: self.silenced_by(&problem).iter().map(named).collect(),
            disturbs: self.disturbed_by(&problem).iter().map(named).collect(),
            id: problem.id,
            cause: problem.cause,
            condition: problem.condition,
            message: problem.message,
            next: problem.next,
        }
    }

    /// The agents and sites that a missing master may have disconnected. The agents of a site
    /// notice the loss of their master slowly, and stay disconnected until then.
    fn disturbed_by(&self, problem: &Problem) -> Vec<Object> {
        if problem.condition != MASTER_MISSING.name {
            return Vec::new();
        }
        let agents = self.view.state.offers.agents().map(|(_, it)| it);
        let away = agents.filter(|it| !it.is_connected() && it.info.is_confined());
        let objects = away.flat_map(|it| {
            it.info
                .site()
                .map(Object::site)
                .into_iter()
                .chain([Object::agent(&it.info.name)])
        });
        objects.collect()
    }

    /// The objects whose state is unknown during a problem.
    fn silenced_by(&self, problem: &Problem) -> Vec<Object> {
        let (condition, mut all) = (problem.condition.as_str(), problem.objects.clone());
        if condition == SITE_DARK.name {
            let is_inside = |site: Option<&str>| site == problem.object.as_deref();
            let agents = self.view.state.offers.agents().map(|(_, it)| it);
            let agents =
                agents.filter(|it| !it.is_connected() && is_inside(it.info.site().as_deref()));
            all.extend(agents.map(|it| Object::agent(&it.info.name)));
            let services = self
                .services()
                .filter(|(_, it)| is_inside(it.spec.site().map(|it| &*it.site)));
            all.extend(services.map(|(id, _)| Object::service(id)));
        } else if condition != AGENT_DISCONNECTED.name && condition != MASTER_MISSING.name {
            all.clear();
        }
        all
    }
}
