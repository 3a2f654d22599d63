//! Measures services: the time from PUT to TASK_RUNNING, scaling to many instances, and reconciling
//! all services in the ledger.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use shoal_api::check::Findings;
use shoal_api::{
    AgentId, InstanceId, Instant as LedgerTime, Origin, ServiceId, TaskState, Timestamp,
};
use shoal_builtin::services::{
    Claim, Moment, Others, Seen, ServiceChange, Services, ServicesCommand, Wanted,
};
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_marathon::App;
use shoal_v1::events::InstanceChange;

use crate::Measured;
use crate::cluster::{Cluster, Plan};
use crate::conditions::milliseconds;
use crate::figure::{Figure, median, part};
use crate::flags::ServicesFlags;
use crate::guest::failed;

/// The number of warm-up services.
const WARM_UP: u32 = 3;
/// The instances of each service in the reconciled ledger.
const INSTANCES: u32 = 10;

/// Runs the measurement.
///
/// # Errors
/// The cluster does not start, or a step of the benchmark fails.
pub(super) async fn run(flags: &ServicesFlags) -> Result<Measured, Failure> {
    let plan = Plan {
        masters: flags.masters,
        agents: flags.agents,
        resources: Some("cpus:1000;mem:1000000;disk:1000000;ports:[20000-32000]"),
    };
    let (pass, change) = reconcile(flags.services)?;
    let measure = async |cluster: &Cluster| measure(flags, cluster);
    let (times, scaled) = plan.run(&flags.cluster, measure).await?;
    Ok(Measured {
        figures: vec![
            Figure::new("services.start_median", median(&times), "ms"),
            Figure::new("services.start_p99", part(&times, 99), "ms"),
            Figure::new("services.scale", scaled, "ms"),
            Figure::new("services.pass", pass, "ms"),
            Figure::new("services.change", change, "ms"),
        ],
        setup: vec![
            format!(
                "{} masters and {} agents on loopback, fsync on; {} one-instance services in sequence, timed from \
                 the first byte of the PUT to the TASK_RUNNING event; then one service scales from 1 to {} \
                 instances of `sleep`",
                flags.masters, flags.agents, flags.rounds, flags.instances
            ),
            format!(
                "in-memory ledger with {} services of {INSTANCES} instances each; pass replaces one instance of \
                 every service, and change replaces one instance of one service",
                flags.services
            ),
        ],
    })
}

fn app(instances: u32) -> Value {
    json!({ "cmd": "exec sleep 1000", "instances": instances, "cpus": 0.01, "mem": 1 })
}

/// The time of each start, and the time to scale one service.
fn measure(flags: &ServicesFlags, cluster: &Cluster) -> Result<(Vec<f64>, f64), Failure> {
    let first = cluster.nodes().first().expect("a cluster has a node");
    let client = Client::new(&first.http.to_string())?;
    let mut events = client.follow("/shoal/v1/events?type=instance", None)?;
    let mut until_running = |count: u32| -> Result<Instant, Failure> {
        let mut running = BTreeSet::new();
        while running.len() < count as usize {
            let event = events
                .next_event()
                .map_err(|error| failed(error.to_string()))?;
            let event = event.ok_or_else(|| failed("the event stream closed"))?;
            let change: InstanceChange = serde_json::from_str(&event.data).map_err(failed)?;
            match change.state.as_deref() {
                Some("TASK_RUNNING") => {
                    running.insert(change.instance);
                }
                Some("TASK_FAILED" | "TASK_ERROR" | "TASK_LOST") => {
                    return Err(failed(format!("an instance failed: {}", event.data)));
                }
                Some(_) | None => {}
            }
        }
        Ok(Instant::now())
    };
    let mut times = Vec::new();
    for round in 0..flags.rounds + WARM_UP {
        let path = format!("/v2/apps/bench/one-{round}");
        let begun = Instant::now();
        client.send("PUT", &path, Some(&app(1)))?;
        let running = until_running(1)?;
        if round >= WARM_UP {
            times.push(milliseconds(running - begun));
        }
        client.send("DELETE", &path, None)?;
    }
    let path = "/v2/apps/bench/many?force=true";
    client.send("PUT", path, Some(&app(1)))?;
    until_running(1)?;
    let begun = Instant::now();
    client.send("PUT", path, Some(&app(flags.instances)))?;
    let scaled = until_running(flags.instances - 1)? - begun;
    client.send("DELETE", path, None)?;
    Ok((times, milliseconds(scaled)))
}

/// The time to reconcile all services once, and to reconcile one.
fn reconcile(count: u32) -> Result<(f64, f64), Failure> {
    let mut services = Services::default();
    let mut now = Moment::new(
        LedgerTime::from_nanos(1_000_000_000),
        Timestamp::from_nanos(1_700_000_000_000_000_000),
    );
    let definition = app(INSTANCES);
    let definition = definition.as_object().expect("it is an object");
    let changes = (0..count).map(|number| {
        let id = ServiceId::new(&format!("/bench/s{number}")).map_err(failed)?;
        let app = App::read(id, definition, "");
        let app = app.map_err(|problem| failed(problem.to_json().to_string()))?;
        Ok(ServiceChange {
            service: app.id,
            known: None,
            wanted: Wanted::Spec(Box::new(app.spec)),
        })
    });
    let command = ServicesCommand::Change {
        changes: changes.collect::<Result<_, Failure>>()?,
        groups: Vec::new(),
        others: Others::Respect,
    };
    let refused = |refusal: shoal_api::ServiceRefusal| failed(refusal.to_string());
    let mut out = Vec::new();
    services
        .apply(now.without_agents(), command, &mut out)
        .map_err(refused)?;
    let all: Vec<(ServiceId, u64)> = services
        .services()
        .map(|(id, row)| (id.clone(), row.number))
        .collect();
    let agent = AgentId {
        origin: Origin(1),
        number: 0,
    };
    let host = std::sync::Arc::from("10.0.0.1");
    let mut first = Vec::new();
    for (id, number) in &all {
        let own: Vec<InstanceId> = services.instances_of(*number).map(|(one, _)| one).collect();
        for instance in &own {
            let claim = Claim {
                instance: *instance,
                ports: vec![31_000],
                home: None,
            };
            services.placed(&claim, agent, &host, now, &mut out);
            hear(&mut services, id, *instance, TaskState::Running, now);
        }
        first.extend(own.first().map(|one| (id, *one)));
        out.clear();
    }
    let mut look = |services: &mut Services, failed: &[(&ServiceId, InstanceId)]| {
        for (id, instance) in failed {
            hear(services, id, *instance, TaskState::Failed, now);
        }
        let pause = Duration::from_secs(5);
        now.time = now.time + pause;
        let begun = Instant::now();
        let told = services.apply(now.without_agents(), ServicesCommand::Tick, &mut Vec::new());
        told.map(|_| milliseconds(begun.elapsed()))
    };
    let (last, others) = first.split_last().expect("there is a service");
    let pass = look(&mut services, others).map_err(refused)?;
    let change = look(&mut services, &[*last]).map_err(refused)?;
    Ok((pass, change))
}

fn hear(services: &mut Services, id: &ServiceId, one: InstanceId, state: TaskState, now: Moment) {
    let task = std::sync::Arc::from(format!("{}._app.1", one.name(id)));
    let seen = Seen {
        reason: None,
        task: &task,
        state,
        findings: Findings::default(),
        message: &std::sync::Arc::from(""),
        networks: &[],
    };
    let mut out = Vec::new();
    if services.observe(one, &seen, now, &mut out) {
        services.reconcile(one.service, now.without_agents(), &mut out);
    }
}
