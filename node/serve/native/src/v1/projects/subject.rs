//! One service of a request, with its deployed version and the agents that can run it.

use std::collections::BTreeMap;

use serde::Deserialize;
use shoal_api::{AgentId, FormatLevel, ServiceId, ServiceSpec};
use shoal_auth::authorize::Sight;
use shoal_builtin::agent_filter;
use shoal_builtin::placement::{ANY_INSTANCE, Filter, Needs};
use shoal_controllers::rollouts::record::Rollout;
use shoal_master::State;
use shoal_spec::read::{Kind, MultiSite};
pub(super) use shoal_status::image_volumes::{containers, is_single};
use shoal_v1::projects::{Keys, ProjectRequest};
use shoal_workload::model::{Instances, Service};
use shoal_workload::{KeyError, Workload, compile};

/// A service, or a definition with `sites`.
pub(super) struct Definition {
    /// With `sites`, the service of one site.
    pub service: Service,
    pub sites: Option<MultiSite>,
}

impl Definition {
    fn read(state: &State, id: &str, keys: &Keys) -> Result<Definition, String> {
        if !keys.contains_key("sites") {
            let service = Service::deserialize(keys).map_err(|it| it.to_string())?;
            return Ok(Definition {
                service,
                sites: None,
            });
        }
        let mut all = MultiSite {
            kind: Kind::Service,
            name: id.to_owned(),
            definition: keys.clone(),
        };
        let sites = all.sites();
        // An image's name can have a site variable, so a real site is a better sample.
        let mut known = state.offers.agents().filter_map(|(_, it)| it.info.site());
        let real = known
            .find(|it| sites.matches(it))
            .and_then(|it| all.render(&sites, &it).ok());
        let Some(Workload::Service(service)) = real.or(all.samples()?.pop()).map(|it| it.spec)
        else {
            return Err("it is no service".to_owned());
        };
        // Only the service keeps the digests, so that the keys compare equal to those of a file.
        all.definition.remove("digests");
        Ok(Definition {
            service: *service,
            sites: Some(all),
        })
    }
}

/// The visible native services that the request names or that are in its project's group, by id.
pub(super) fn deployed(
    state: &State,
    sight: &Sight,
    request: &ProjectRequest,
) -> BTreeMap<String, Definition> {
    let own = request.project.as_ref().map(|it| format!("/{it}"));
    let is_wanted =
        |id: &str| request.services.contains_key(id) || own.as_deref() == Some(split(id).0);
    let mut all = BTreeMap::new();
    for (id, row) in state.services.services() {
        if is_wanted(id.as_str())
            && sight.service(id, &row.spec)
            && let Some(mut service) = Service::stored(&row.spec.definition)
        {
            service
                .instances
                .get_or_insert(Instances::Count(row.spec.instances));
            all.insert(
                id.to_string(),
                Definition {
                    service,
                    sites: None,
                },
            );
        }
    }
    for (id, rollout) in state.records.list::<Rollout>().filter(|it| is_wanted(it.0)) {
        let read = rollout
            .target
            .read()
            .and_then(|it| Definition::read(state, id, &it.definition).ok());
        let is_visible = |it: &Definition| {
            compile::service(id, &it.service).is_ok_and(|(id, spec)| sight.service(&id, &spec))
        };
        all.extend(read.filter(is_visible).map(|it| (id.to_owned(), it)));
    }
    all
}

/// The group of a service, and its name there.
pub(super) fn split(id: &str) -> (&str, &str) {
    id.rsplit_once('/').unwrap_or(("", id))
}

/// Whether a file has left a deployed service as it is. Mounts do not count, because a plan adds some.
pub(super) fn is_same(old: &Service, new: &Service) -> bool {
    let [old, new] = [old, new].map(|it| {
        let mut own = it.clone();
        own.volumes.clear();
        own.sidecars.values_mut().for_each(|it| it.volumes.clear());
        super::digests::written(&own)
    });
    old == new
}

/// An agent that satisfies the constraints of a service, or that the service already uses.
#[derive(Clone, Copy)]
pub(super) struct Candidate {
    pub id: AgentId,
    pub level: FormatLevel,
    /// Whether an instance has started there.
    pub has_instance: bool,
    /// Whether a named volume of the service is there.
    pub has_volume: bool,
    /// Whether a new instance may go there, apart from the agent's version and permissions.
    pub is_eligible: bool,
    pub permits_host_pid: bool,
    /// Whether the deployed service, or that of the agent's site, should have instances.
    pub is_wanted: bool,
    /// Whether that service has an instance that has exited with 0 and stays finished.
    pub has_finished: bool,
}

/// One service of a request.
pub(super) struct Subject<'a> {
    pub id: &'a str,
    pub wanted: Definition,
    /// The wanted definition under the Compose rules of release 0.3.0.
    pub earlier: Option<Definition>,
    pub deployed: Option<&'a Definition>,
    /// Those that the service already uses come first.
    pub agents: Vec<Candidate>,
}

impl<'a> Subject<'a> {
    pub fn read(
        state: &State,
        id: &'a str,
        request: &ProjectRequest,
        deployed: &'a BTreeMap<String, Definition>,
    ) -> Result<Subject<'a>, String> {
        let wanted = Definition::read(state, id, &request.services[id])?;
        let (_, mut spec) =
            compile::service(id, &wanted.service).map_err(|it| KeyError::join(&it))?;
        if wanted.sites.is_some() {
            // The last constraint selects the sample's site.
            spec.task
                .constraints
                .truncate(wanted.service.constraints.len());
        }
        Ok(Subject {
            id,
            agents: candidates(state, id, &spec, wanted.sites.as_ref()),
            wanted,
            earlier: (request.earlier.get(id))
                .map(|it| Definition::read(state, id, it))
                .transpose()?,
            deployed: deployed.get(id),
        })
    }

    /// Whether the service comes from a Compose file. Only such a service has a translation under
    /// the rules of release 0.3.0. If those rules refuse the file, the service's project decides.
    pub fn is_compose(&self, request: &ProjectRequest) -> bool {
        let is_member = request.project.is_some() && self.wanted.service.project == request.project;
        self.earlier.is_some() || request.earlier.is_empty() && is_member
    }

    /// The deployed service, if it has a single instance that has started.
    pub fn running(&self) -> Option<&Service> {
        let has_started = self.agents.iter().any(|it| it.has_instance);
        self.deployed
            .map(|it| &it.service)
            .filter(|it| has_started && is_single(it))
    }
}

fn candidates(
    state: &State,
    id: &str,
    spec: &ServiceSpec,
    many: Option<&MultiSite>,
) -> Vec<Candidate> {
    let (allows, services) = (agent_filter(&spec.task.constraints), &state.services);
    let mut needs = Needs::service(spec);
    // Agents of older releases are candidates too. If the service needs one, `Rules::of` keeps the Compose rules of
    // release 0.3.0 instead of Docker's.
    (needs.level, needs.host_pid) = (FormatLevel::FIRST, false);
    let filter = Filter::new(needs, &state.fleet(), []);
    let many = many.map(|it| (it, it.sites()));
    let all = state.offers.agents().filter_map(|(agent, row)| {
        let member = match &many {
            Some((all, sites)) => all.member(&row.info.site().filter(|it| sites.matches(it))?),
            None => id.to_owned(),
        };
        let member = ServiceId::new(&member).ok()?;
        let service = services.service(&member);
        let mut placed = service
            .iter()
            .flat_map(|it| services.instances_of(it.number))
            .filter_map(|(_, it)| it.placed());
        let has_instance = placed.any(|it| it.agent == agent && it.started.is_some());
        let has_volume = spec.named_volumes().any(|it| {
            services
                .volumes
                .named
                .get(&it.name)
                .is_some_and(|it| it.agent == agent)
        });
        // The filter excludes remote sites, because `spec` names none.
        let is_eligible =
            filter.allows(ANY_INSTANCE, agent, &row.info) || many.is_some() && allows(&row.info);
        (has_instance || has_volume || is_eligible).then(|| Candidate {
            id: agent,
            level: FormatLevel::of_agent(&row.info.version),
            has_instance,
            has_volume,
            is_eligible,
            permits_host_pid: row.info.permits_host_pid(),
            is_wanted: service.is_some_and(|it| it.goal.instances > 0),
            has_finished: services.finished(&member) > 0,
        })
    });
    let mut all = Vec::from_iter(all);
    all.sort_by_key(|it| (!it.has_instance, !it.has_volume));
    all
}
