//! Finds the running Compose services whose image has a `VOLUME` that no volume keeps.
//!
//! Every master asks the agents for the images that they already have, so no registry is contacted.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::container::Settings;
use shoal_api::image::{DaemonOptions, Rules};
use shoal_api::{AgentId, Feature, ServiceId};
use shoal_builtin::services::ServiceRow;
use shoal_client::copy::Inspection;
use shoal_controllers::limits::IMAGE_RETRY;
use shoal_master::{Answer, Request, State};
use shoal_serve_core::state::Api;
use shoal_workload::model::Service;
use tokio::time::sleep;

use super::super::copy::Copier;
use super::additions::{is_kernel_path, is_mounted, obstacle};
use super::inspect::{ask_all, can_inspect};
use super::rules::has_docker_rules;
use super::subject::containers;

/// The images of a single Compose instance that has started, with its agent.
fn running(state: &State, row: &ServiceRow) -> Vec<(AgentId, Inspection)> {
    let spec = &row.spec;
    let all = spec
        .containers()
        .iter()
        .map(|it| (&it.task, &it.demands))
        .chain([(&spec.task, &spec.demands)]);
    let all = all
        .filter(|_| spec.instances == 1)
        .filter_map(|(task, demands)| {
            let image = task.image.as_ref()?;
            let settings = Some(Settings::among(demands)).filter(|it| it.image_environment)?;
            let current = state
                .services
                .instances_of(row.number)
                .filter(|(_, it)| it.configured == row.configured);
            let placed = current
                .filter_map(|(_, it)| it.placed())
                .find(|it| it.started.is_some())?;
            let has_options = image.daemon != DaemonOptions::default();
            let mut image = image.for_platform(settings.platform);
            if settings.confined && !has_options {
                image.rules = Rules::Mesos;
            }
            Some((
                placed.agent,
                Inspection {
                    image,
                    cached_only: true,
                    resolves: false,
                },
            ))
        });
    all.collect()
}

/// Keeps the volumes of the running images known to this master. It works only after the ledger has changed.
pub async fn watch(api: &Api, copier: &Copier) {
    let (mut applied, mut has_failed) = (api.board.watch_applied(), false);
    while has_failed || applied.changed().await.is_ok() {
        sleep(IMAGE_RETRY).await;
        let Answer::State(view) = copier.master.ask(Request::ReadStale).await else {
            continue;
        };
        let all = view
            .state
            .services
            .services()
            .flat_map(|(_, row)| running(&view.state, row));
        let mut all = BTreeMap::from_iter(
            all.map(|(agent, it)| ((agent, it.image.name.to_string()), (it, vec![agent]))),
        );
        {
            // What a digest contains stays true while its service restarts.
            let services = view.state.services.services();
            let images = services.filter_map(|(_, row)| Some(&*row.spec.task.image.as_ref()?.name));
            let pinned = BTreeSet::from_iter(images.filter(|it| it.contains('@')));
            let known = &mut api.image_findings().running;
            known.retain(|key, _| all.contains_key(key) || pinned.contains(key.1.as_str()));
            all.retain(|key, _| !known.contains_key(key) && can_inspect(&view.state, key.0));
        }
        drop(view);
        let answers = ask_all(copier, all.values().cloned().collect()).await;
        has_failed = answers.iter().any(Result::is_err);
        let found = all
            .into_keys()
            .zip(answers)
            .filter_map(|(key, it)| Some((key, it.ok()?.volumes)));
        api.image_findings().running.extend(found);
    }
}

/// Why the data of a service is at risk, and the command that protects it.
pub fn describe(
    api: &Api,
    state: &State,
    id: &ServiceId,
    row: &ServiceRow,
) -> Option<(String, &'static str)> {
    running(state, row).into_iter().find_map(|(agent, Inspection { image, .. })| {
        let declared = api.image_findings().running.get(&(agent, image.name.to_string())).cloned();
        let is_old = state.level().supports(Feature::DockerRules) && !state.offers.agent(agent)?.info.supports(Feature::DockerRules);
        if !is_old && declared.as_ref().is_none_or(Vec::is_empty) {
            return None;
        }
        let service = Service::stored(&row.spec.definition)?;
        let Some(declared) = declared else {
            let why = format!("{id} runs on an agent that is too old to keep the VOLUME directories of its image, if it has any");
            return Some((why, "shoal upgrade status"));
        };
        let paths = containers(&service).into_values().find_map(|own| {
            own.image.as_ref().filter(|it| it.0.name.split('@').next() == image.name.split('@').next() && it.0.keep_volumes != Some(false))?;
            let open = declared.iter().filter(|it| !is_mounted(&own, it) && !is_kernel_path(it));
            Some(Vec::from_iter(open.map(String::as_str)).join(", ")).filter(|it| !it.is_empty())
        })?;
        let next = match (state.level().supports(Feature::DockerRules), has_docker_rules(&service)) {
            (false, _) => "shoal upgrade finalize",
            (true, false) => "shoal apply --docker-rules FILE",
            (true, true) => "shoal apply FILE",
        };
        let why = format!("{id} has no volume for its image's VOLUME {paths:.300}, so that data is lost when its task is replaced");
        obstacle(id.as_str(), &service).is_none().then_some((why, next))
    })
}
