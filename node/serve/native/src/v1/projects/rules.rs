//! Decides whether a Compose service gets Docker's rules, or keeps those of release 0.3.0.

use shoal_api::{Feature, FormatLevel};
use shoal_status::image_volumes::has_docker_rules;
use shoal_v1::projects::{ProjectPlan, ProjectRequest};
use shoal_v1::warning::{Code, Kind, Warning};
use shoal_workload::compile;
use shoal_workload::model::{Instances, Service};

use super::subject::{Definition, Subject, is_single};

const DIFFERENCES: &str = "Docker's capabilities, seccomp filter and device rules; a volume for each VOLUME of a single instance; \
    a writable layer that survives restarts; `/` as the default working directory; Docker's host names, stop signal and environment, without MESOS_* variables; a plain `depends_on` that \
    waits only for the start; and the keys `init`, `group_add`, `pids_limit`, `dns*`, `pid`, `platform` and `post_start`";

/// Docker's rules, or the reason for the earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rules {
    Docker,
    /// The request would replace no instance.
    Unchanged,
    NotFinalized,
    /// The service needs an agent that cannot decode its tasks.
    OldAgent,
}

impl Rules {
    pub fn of(subject: &Subject<'_>, level: FormatLevel, request: &ProjectRequest) -> Rules {
        let is_upgraded = subject
            .deployed
            .is_some_and(|it| has_docker_rules(&it.service));
        let Some(earlier) = subject.earlier.as_ref().filter(|_| !is_upgraded) else {
            return Rules::Docker;
        };
        if !level.supports(Feature::DockerRules) {
            Rules::NotFinalized
        } else if !request.docker_rules
            && !request.pull
            && subject
                .deployed
                .is_some_and(|it| has_same_tasks(subject.id, it, earlier))
        {
            Rules::Unchanged
        } else if needs_old_agent(subject) {
            Rules::OldAgent
        } else {
            Rules::Docker
        }
    }

    pub fn needs_images(self) -> bool {
        matches!(self, Rules::Docker | Rules::OldAgent)
    }
}

/// Whether an update from one definition to the other replaces no instance.
pub(super) fn has_same_tasks(id: &str, old: &Definition, new: &Definition) -> bool {
    let config = |it: &Service| compile::service(id, it).map(|(_, spec)| spec.config).ok();
    let Some((old, new)) = old.sites.as_ref().zip(new.sites.as_ref()) else {
        return config(&old.service) == config(&new.service);
    };
    // A site variable that has changed replaces the instances of that site.
    let (before, after) = (old.sites(), new.sites());
    let names = before.variables.keys().chain(after.variables.keys());
    let names = names
        .map(String::as_str)
        .filter(|it| before.matches(it) && after.matches(it));
    names
        .chain(["any-site"])
        .all(|site| old.digest(&before, site) == new.digest(&after, site))
}

fn needs_old_agent(subject: &Subject<'_>) -> bool {
    let Definition { service, sites } = &subject.wanted;
    let needs_all =
        sites.is_some() || service.site.is_some() || service.instances == Some(Instances::All);
    let stays = is_single(service) || service.is_persistent();
    let has_choice = subject
        .agents
        .iter()
        .filter(|it| it.level.supports(Feature::DockerRules))
        .count()
        >= service.count().max(1) as usize;
    let mut old = subject
        .agents
        .iter()
        .filter(|it| !it.level.supports(Feature::DockerRules));
    old.any(|it| needs_all || !has_choice || it.has_volume || stays && it.has_instance)
}

/// Reports the services that keep the earlier rules, and those that leave them.
pub(super) fn explain(
    subjects: &[Subject<'_>],
    rules: &[Rules],
    request: &ProjectRequest,
    plan: &mut ProjectPlan,
) {
    let ids = |wanted: Rules| {
        let is_news = |it: &Subject<'_>| {
            wanted != Rules::Docker
                || it.deployed.is_some_and(|it| !has_docker_rules(&it.service))
                    && has_docker_rules(&it.wanted.service)
        };
        let all = subjects
            .iter()
            .zip(rules)
            .filter(|(it, own)| **own == wanted && is_news(it));
        Some(Vec::from_iter(all.map(|(it, _)| it.id))).filter(|it| !it.is_empty())
    };
    let mut note = |message: String, ids: &[&str]| {
        plan.add(Warning::note(Code::ContainerRules, message).about_all(Kind::Service, ids));
    };
    let (switched, kept) = (ids(Rules::Docker), ids(Rules::Unchanged));
    if let Some(ids) = &switched {
        note(
            format!("this update gives Docker's rules to {}", ids.join(", ")),
            ids,
        );
    }
    if let Some(ids) = &kept {
        let names = ids.join(", ");
        let message = format!(
            "the earlier container rules stay for {names}, until an update or `shoal apply --docker-rules`"
        );
        note(message, ids);
    }
    if switched.or(kept).is_some() {
        note(format!("Docker's rules add: {DIFFERENCES}"), &[]);
    }
    for (rules, fix) in [
        (Rules::NotFinalized, "run `shoal upgrade finalize`"),
        (Rules::OldAgent, "upgrade the agents"),
    ] {
        let Some(ids) = ids(rules) else { continue };
        let names = ids.join(", ");
        let message = format!(
            "Docker's rules, with confinement and image volumes, are not available for {names}; {fix} first"
        );
        let finding = match request.docker_rules {
            true => Warning::refusal(Code::NeedsUpgrade, message),
            false => Warning::new(Code::NeedsUpgrade, message),
        };
        plan.add(finding.about_all(Kind::Service, ids));
    }
}
