//! Corrects the Compose services that the command line of release 0.4.0 sends.
//!
//! It sets `restart.on_apply` for every service, which repeats a seed, and it cannot follow a plan that drops `pid: host`.

use std::collections::BTreeMap;

use http::HeaderMap;
use http::header::USER_AGENT;
use serde_json::{Value, json};
use shoal_auth::authorize::Caller;
use shoal_master::State;
use shoal_serve_core::forward::PASSED_ON;
use shoal_serve_core::state::Api;
use shoal_v1::projects::{Keys, ProjectRequest};
use shoal_v1::warning::{Code, Kind, Warning};
use shoal_workload::model::{Pid, Service};

use super::host_pid;
use super::subject::{self, Subject, containers};

/// The note about the services whose `restart.on_apply` was cleared.
pub(super) fn note(seeds: &[String]) -> Warning {
    let message = format!(
        "`expose` and `x-shoal.restart.on_apply` need a newer command line to repeat {} at every apply",
        seeds.join(", ")
    );
    Warning::note(Code::NotRepeated, message).about_all(Kind::Service, seeds)
}

/// The sender of a request, which is a command line that names no version.
#[derive(Clone, Copy, Debug)]
pub struct OldClient;

impl OldClient {
    /// Recognizes one.
    pub fn of(headers: &HeaderMap) -> Option<OldClient> {
        let is_old = headers.get(USER_AGENT).is_some_and(|it| it == "shoal");
        (is_old && !headers.contains_key(PASSED_ON)).then_some(OldClient)
    }

    /// Corrects the services of an apply, or of its plan.
    pub fn correct_all(
        self,
        api: &Api,
        caller: &Caller,
        state: &State,
        all: &mut BTreeMap<String, Service>,
    ) {
        for (name, service) in all.iter_mut().filter(|it| it.1.project.is_some()) {
            if let Value::Object(mut keys) = json!(service) {
                self.correct(api, caller, state, name, &mut keys);
                *service = serde_json::from_value(keys.into()).expect("the new values are valid");
            }
        }
    }

    /// Corrects one service, which may have `sites`.
    pub fn correct(self, api: &Api, caller: &Caller, state: &State, name: &str, keys: &mut Keys) {
        self.keep_finished(keys);
        let mut sidecars = keys
            .get("sidecars")
            .and_then(Value::as_object)
            .into_iter()
            .flatten();
        let has_pid = keys.contains_key("pid") || sidecars.any(|it| it.1.get("pid").is_some());
        if !has_pid || !keys.contains_key("project") {
            return;
        }
        let (id, mut request) = (
            shoal_marathon::absolute("", name),
            ProjectRequest::default(),
        );
        request.add(id.clone(), keys.clone());
        let deployed = subject::deployed(state, &api.policy.sight(caller), &request);
        // The route reports an invalid definition.
        let Ok(mut subject) = Subject::read(state, &id, &request, &deployed) else {
            return;
        };
        host_pid::decide(&mut subject, host_pid::is_granted(caller), state.level());
        for (sidecar, own) in containers(&subject.wanted.service) {
            match sidecar {
                _ if own.pid != Some(Pid::Private) => {}
                Some(name) => keys["sidecars"][name]["pid"] = json!(own.pid),
                None => keys["pid"] = json!(own.pid),
            }
        }
    }

    /// Clears `restart.on_apply` of a Compose service without ports and without a check of its own. Returns whether it
    /// did. The keys show neither `expose` nor whether the file sets that value.
    pub(super) fn keep_finished(self, keys: &mut Keys) -> bool {
        let checks = keys.get("health").into_iter();
        let mut checks = checks.flat_map(|it| {
            it.as_array()
                .map_or(std::slice::from_ref(it), Vec::as_slice)
        });
        let is_seed = keys.contains_key("project")
            && ["ports", "oneshot"]
                .iter()
                .all(|it| !keys.contains_key(*it))
            && checks.all(|it| it.get("image").is_some());
        let value = keys
            .get_mut("restart")
            .and_then(|it| it.get_mut("on_apply"));
        let value = value.filter(|it| is_seed && **it == true);
        value.map(|it| *it = json!(false)).is_some()
    }
}
