//! Asks agents and Prometheus for the readings of the controller [`Autoscaler`].

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use http::Uri;
use shoal_api::AgentId;
use shoal_controllers::autoscaler::{Autoscaler, Effect, Readings, Usage};
use shoal_master::services_framework;
use shoal_master_shell::controllers::Driver;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::state::Api;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::limits::{SCALE_ANSWER, SCALE_QUERIES};
use crate::v1::used_on;

/// Runs the controller. `server` is the URL of Prometheus.
pub async fn run(driver: Driver, api: Arc<Api>, server: Option<Uri>) {
    let server = server.map(Arc::new);
    let running = driver.run(Autoscaler::default, |effect, tasks| match effect {
        Effect::Measure(agents, queries) => {
            let (api, master, server) = (Arc::clone(&api), tasks.master.clone(), server.clone());
            tasks.spawn(async move {
                let (tasks, values) = tokio::join!(usage(&api, &master, agents), answers(server.as_ref(), queries));
                let at = shoal_host::clock::now();
                Readings { at, tasks, values }
            });
        }
        Effect::Resized(service, resized) => {
            let (from, to) = (resized.from, resized.to);
            tracing::info!(%service, from, to, "autoscaling changed the instance count of a service");
        }
    });
    running.await;
}

async fn usage(
    api: &Arc<Api>,
    master: &Mailbox,
    mut agents: BTreeSet<AgentId>,
) -> BTreeMap<String, Usage> {
    let all = used_on(api, master, &mut agents, |_| true)
        .await
        .into_values();
    let framework = services_framework().to_string();
    let usage = all.filter(|it| it.framework == framework).map(|it| {
        let usage = Usage {
            cpu_seconds: it.cpu_seconds,
            cpus: it.cpus,
            megabytes: it.memory_bytes as f64 / f64::from(1 << 20),
        };
        (it.task, usage)
    });
    usage.collect()
}

/// Evaluates the expressions in Prometheus, with one deadline for all.
async fn answers(
    server: Option<&Arc<Uri>>,
    texts: BTreeSet<Arc<str>>,
) -> BTreeMap<Arc<str>, Result<f64, String>> {
    let Some(server) = server else {
        let why =
            "no Prometheus is configured on this master: set `prometheus` in its configuration";
        let none = texts.into_iter().map(|text| (text, Err(why.to_owned())));
        return none.collect();
    };
    let (deadline, turns) = (
        Instant::now() + SCALE_ANSWER,
        Arc::new(Semaphore::new(SCALE_QUERIES)),
    );
    let mut asked = JoinSet::new();
    for text in texts {
        let (server, turns) = (Arc::clone(server), Arc::clone(&turns));
        asked.spawn(async move {
            let answer = async {
                let _turn = turns.acquire().await;
                shoal_client::prometheus::ask(&server, &text).await
            };
            let answer = timeout_at(deadline, answer).await;
            let late = "the Prometheus query timed out";
            (text, answer.unwrap_or_else(|_| Err(late.to_owned())))
        });
    }
    asked.join_all().await.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn without_a_server_it_is_said_what_to_do() {
        let answers = answers(None, BTreeSet::from([Arc::from("x")])).await;
        let why = answers[&Arc::<str>::from("x")].clone().unwrap_err();
        assert!(why.contains("`prometheus`"), "{why}");
    }
}
