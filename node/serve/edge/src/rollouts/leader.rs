//! Runs the controller of rollouts, and performs its effects.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::{ServiceId, ServiceSpec};
use shoal_builtin::services::ServiceChange;
use shoal_controllers::rollouts::{Effect, PortCheck, Rollouts};
use shoal_host::telemetry::metrics::{catalogue, counter, gauge};
use shoal_master::State;
use shoal_master_shell::controllers::Driver;
use shoal_serve_core::publishing;
use shoal_serve_core::state::Api;
use shoal_spec::site_rollouts::{RolloutState, SiteRollout, SiteState};

use super::pull;

/// Runs until it is dropped.
pub async fn run(driver: Driver, api: Arc<Api>) {
    let new = || Rollouts::new(Ports(Arc::clone(&api)));
    let mut pulls = BTreeMap::new();
    let driving = driver.run(new, |effect, tasks| match effect {
        Effect::Pull(key, pull) => {
            let pulled = pull::run(*pull, Arc::clone(&api), tasks.master.clone());
            pulls.insert(key.clone(), tasks.spawn(async { (key, pulled.await) }));
        }
        Effect::Cancel(key) => pulls.remove(&key).iter().for_each(|task| task.abort()),
        Effect::Failed(rollout, site, error) => {
            tracing::warn!(rollout, site, error, "a rollout failed at a site");
            counter(&catalogue::SITE_ROLLOUT_FAILURES, &[]).increment(1);
        }
        Effect::Entered(rollout, version, state) => {
            let state = state.as_str();
            tracing::info!(rollout, version, state, "the state of a rollout changed");
        }
        Effect::Removed(member, Ok(_)) => {
            tracing::info!(member, "removed the service or job of a site");
        }
        Effect::Removed(member, Err(error)) => {
            tracing::warn!(member, error, "cannot remove the service or job of a site");
        }
        Effect::Progress(rollouts) => export(&rollouts),
    });
    driving.await;
}

#[derive(Debug)]
struct Ports(Arc<Api>);

impl PortCheck for Ports {
    fn conflict(&self, state: &State, changes: &[ServiceChange]) -> Option<String> {
        // Members are named DIRECTORY/NAME/SITE. Those of one directory may share a host name.
        let directory = |id: &ServiceId| id.as_str().rsplitn(3, '/').nth(2).map(str::to_owned);
        let may_share = |id: &ServiceId, spec: &ServiceSpec| {
            spec.site().is_some()
                && (changes.iter()).all(|it| directory(&it.service) == directory(id))
        };
        // The root directory holds all teams, so a member there acts only for its own definition.
        let acts_for = |owner: &str| {
            changes.iter().all(|it| {
                let member = it.service.as_str();
                let depth = member.matches('/').count().saturating_sub(2).max(1);
                member
                    .split('/')
                    .take(depth + 1)
                    .eq(owner.split('/').take(depth + 1))
            })
        };
        // The status of the rollout shows this error, so it names no other service.
        let checked = publishing::check_as(
            &self.0,
            &|_, _| false,
            &may_share,
            &acts_for,
            state,
            changes,
        );
        checked.err().map(|conflict| conflict.error)
    }
}

fn export(rollouts: &[SiteRollout]) {
    for state in RolloutState::ALL {
        let count = rollouts.iter().filter(|it| it.state == state).count();
        gauge(&catalogue::SITE_ROLLOUTS, &[state.as_str()]).set(count as f64);
    }
    for state in SiteState::ALL {
        let count: usize = rollouts.iter().map(|it| it.count(state)).sum();
        gauge(&catalogue::SITE_ROLLOUT_SITES, &[state.as_str()]).set(count as f64);
    }
}
