//! `PUT /shoal/v1/chaos/faults/NAME`: plans a fault, commits it, and starts it on its nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use shoal_auth::audit::{Event, Outcome};
use shoal_chaos::limits::START_DELAY;
use shoal_chaos::{Direction, Effect, Key, Network, Order};
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_http::reply::{self, ErrorCode, Reply};
use shoal_ledger::records::Transaction;
use shoal_master::View;
use shoal_serve_core::chaos::NodeCall;
use shoal_serve_core::state::Api;
use shoal_v1::chaos::{Fault, FaultAction, FaultDirection, FaultSpec, FaultTarget};
use tokio::task::JoinSet;

use crate::fleet::{Fleet, Node};
use crate::ledger::{commit, current};
use crate::nodes::{Dialer, Failed, Route};
use crate::record::{FaultRecord, NodeRecord, TaskRecord};
use crate::replies::{Served, conflict, contended, problem, transient};
use crate::select::{self, Hits, Refusal};
use crate::{blast_radius, halt, limits};

/// A valid request.
#[derive(Clone, Debug)]
pub(crate) struct Injection {
    pub name: String,
    pub spec: FaultSpec,
    pub caller: Option<String>,
    pub is_dry_run: bool,
}

/// A fault that is within the limits.
struct Planned {
    record: FaultRecord,
    /// One for each node of the record.
    orders: Vec<(Route, Order)>,
}

impl Injection {
    pub async fn run(self, dialer: Dialer) -> Served {
        let (given, mut request) = (self.spec.clone(), self);
        request
            .spec
            .seed
            .get_or_insert(shoal_host::entropy::bits() as u32);
        request.spec.duration = Some(request.spec.time_limit());
        for _ in 0..limits::CHAOS_COMMIT_ATTEMPTS {
            let view = current(&dialer.master).await?;
            let active = FaultRecord::active(&view.state.records, &dialer.api.halts);
            if let Some(record) = active.iter().find(|record| record.name == request.name) {
                return repeated(record, given);
            }
            let mut transaction = Transaction::new(&view.state.records);
            let (api, planning) = (Arc::clone(&dialer.api), request.clone());
            let planned = tokio::task::spawn_blocking(move || planning.plan(&api, &view)).await;
            let planned = planned.map_err(|error| reply::unchanged(error.to_string(), ""))??;
            planned.call(&dialer, |_| true, NodeCall::Check).await?;
            let mut fault = planned.record.describe().expect("this release wrote it");
            if request.is_dry_run {
                fault.state = "planned".to_owned();
                return Ok(reply::json(StatusCode::OK, &fault));
            }
            transaction.put(
                &format!("{:020}", planned.orders[0].1.revision),
                &planned.record,
            );
            if commit(&dialer.master, transaction).await? {
                // A client that disconnects must not leave a fault that has started on only some of its nodes.
                let started =
                    tokio::spawn(async move { planned.start(&dialer, fault).await }).await;
                return started.map_err(|error| {
                    problem(StatusCode::INTERNAL_SERVER_ERROR, error.to_string(), "")
                })?;
            }
        }
        Err(contended())
    }

    fn plan(&self, api: &Api, view: &View) -> Result<Planned, Box<Reply>> {
        if view.state.level() == shoal_api::FormatLevel::FIRST {
            return Err(conflict(
                "faults need format level 2",
                "run `shoal upgrade finalize`",
            ));
        }
        let fleet = Fleet::of(view, &api.board.masters(), &api.board.members());
        let records = FaultRecord::all(&view.state.records, &api.halts);
        let mut active = Hits::default();
        records
            .iter()
            .for_each(|(_, record)| active.extend(record.hits()));
        let admit = |hits: &Hits| match self.spec.override_limit {
            true => Ok(()),
            false => blast_radius::check(&fleet, &active, hits, api.facts.chaos_max_percent),
        };
        let hits = select::targets(&fleet, &self.spec, &active, admit).map_err(refused)?;
        let duration = Duration::from_millis(self.spec.time_limit().0);
        let record = FaultRecord {
            name: self.name.clone(),
            spec: serde_json::to_string(&self.spec).expect("a definition is JSON"),
            caller: self.caller.clone(),
            started: shoal_host::clock::calendar().as_seconds(),
            deadline: (view.time + duration + limits::FAULT_GRACE).as_nanos(),
            is_halted: false,
            nodes: node_records(&fleet, &hits),
        };
        check_size(records.iter().map(|(_, record)| record), &record, &hits)?;
        let masters = fleet
            .nodes
            .values()
            .filter(|node| !node.hosts.is_empty())
            .filter_map(|node| node.master.as_ref());
        let masters: Vec<_> = masters
            .map(|it| (it.http.host.to_string(), it.http.port))
            .collect();
        let orders = record.nodes.iter().map(|part| {
            let node = &fleet.nodes[&part.id];
            let order = Order {
                fault: self.name.clone(),
                key: part.key(),
                revision: view.state.records.revision() + 1,
                duration,
                effect: effect(&self.spec, || network(&fleet, &self.spec, &hits, node))
                    .map_err(refused)?,
                tasks: part.task_names().filter(|_| !part.is_whole).collect(),
                masters: masters.clone(),
            };
            Ok((Route::to(api, node), order))
        });
        let orders = orders.collect::<Result<_, Box<Reply>>>()?;
        Ok(Planned { record, orders })
    }
}

/// A request that repeats an active fault has no effect.
fn repeated(record: &FaultRecord, mut given: FaultSpec) -> Served {
    let fault = record.describe().filter(|fault| {
        given.seed = given.seed.or(fault.spec.seed);
        given.duration = Some(given.time_limit());
        !record.is_halted && fault.spec == given
    });
    let taken = || {
        conflict(
            format!("another fault is named '{}'", record.name),
            "halt it, or choose another name",
        )
    };
    Ok(reply::json(StatusCode::OK, &fault.ok_or_else(taken)?))
}

fn refused(refusal: Refusal) -> Box<Reply> {
    const DOWN_HINT: &str = "`shoal status` and `shoal chaos list` show what is down";
    match refusal {
        Refusal::Unknown(why) => problem(StatusCode::NOT_FOUND, why, ""),
        Refusal::NoTarget(why) => conflict(why, DOWN_HINT),
        Refusal::TooFew(why) => transient(ErrorCode::TooFewTargets, why, DOWN_HINT),
        // Experiments before release 0.5 match the start of this sentence.
        Refusal::BlastRadius(why) => transient(
            ErrorCode::BlastRadius,
            format!("the fault exceeds the blast-radius limit: {why}"),
            "choose fewer targets or wait for recovery; an admin can pass --override-limit (`override_limit` in JSON)",
        ),
    }
}

fn node_records(fleet: &Fleet, hits: &Hits) -> Vec<NodeRecord> {
    let mut tasks: BTreeMap<_, Vec<_>> = hits.nodes.iter().map(|id| (id, Vec::new())).collect();
    for (name, id) in &hits.tasks {
        let (framework, task) = (name.framework.clone(), name.task.clone());
        tasks
            .entry(id)
            .or_default()
            .push(TaskRecord { framework, task });
    }
    let nodes = tasks.into_iter().map(|(id, tasks)| {
        let Key(key_high, key_low) = Key::random();
        let (name, is_whole) = (fleet.nodes[id].name.clone(), hits.nodes.contains(id));
        NodeRecord {
            id: id.clone(),
            name,
            key_high,
            key_low,
            is_whole,
            tasks,
            has_ended: false,
        }
    });
    let mut nodes: Vec<NodeRecord> = nodes.collect();
    nodes.sort_by(|a, b| a.name.cmp(&b.name));
    nodes
}

fn check_size<'a>(
    others: impl Iterator<Item = &'a FaultRecord>,
    new: &FaultRecord,
    hits: &Hits,
) -> Result<(), Box<Reply>> {
    let open: Vec<usize> = others
        .map(|it| it.open_nodes().count())
        .filter(|count| *count > 0)
        .collect();
    for (count, limit, what) in [
        (open.len() + 1, limits::ACTIVE_FAULTS, "active faults"),
        (
            open.iter().sum::<usize>() + new.nodes.len(),
            limits::FAULT_NODES,
            "nodes under faults",
        ),
        (hits.tasks.len(), limits::FAULT_TASKS, "tasks in one fault"),
    ] {
        if count > limit {
            return Err(conflict(
                format!("there would be {count} {what}, and the limit is {limit}"),
                "",
            ));
        }
    }
    Ok(())
}

fn effect(
    spec: &FaultSpec,
    network: impl Fn() -> Result<Network, Refusal>,
) -> Result<Effect, Refusal> {
    let on_tasks = spec.target == FaultTarget::Tasks;
    let bytes = (spec.size.unwrap_or_default().0 * 1024.0 * 1024.0) as u64;
    Ok(match spec.action {
        FaultAction::Kill if on_tasks => Effect::KillTasks,
        FaultAction::Kill => Effect::KillNode,
        FaultAction::Pause if on_tasks => Effect::PauseTasks,
        FaultAction::Pause => Effect::PauseNode,
        FaultAction::Outage => Effect::Outage,
        FaultAction::Partition | FaultAction::Loss => {
            Effect::Drop(network()?, spec.loss.unwrap_or(100))
        }
        FaultAction::Delay => Effect::Delay(
            network()?,
            Duration::from_millis(spec.latency.unwrap_or_default().0),
        ),
        FaultAction::Cpu => Effect::Cpu(spec.workers.unwrap_or(1)),
        FaultAction::Memory => Effect::Memory(bytes),
        FaultAction::Disk => Effect::Disk(bytes),
    })
}

fn network(fleet: &Fleet, spec: &FaultSpec, hits: &Hits, own: &Node) -> Result<Network, Refusal> {
    let peers = select::peers(fleet, spec, hits)?;
    // The private address of an agent in another remote site may belong to any machine here.
    let is_addressable = |peer: &&&Node| {
        let is_loopback = |host: &String| host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        let is_remote = |node: &Node| node.agent.as_ref().is_some_and(|it| it.is_remote);
        peer.site() == own.site()
            || peer.hosts.iter().any(is_loopback)
            || peer.master.is_some()
            || !(is_remote(peer) || is_remote(own))
    };
    let hosts = peers
        .iter()
        .filter(is_addressable)
        .flat_map(|peer| &peer.hosts);
    let hosts: BTreeSet<&String> = hosts.collect();
    if hosts.is_empty() {
        let why = format!(
            "{} has no route to these peers; make the remote site the target instead",
            own.name
        );
        return Err(Refusal::NoTarget(why));
    }
    let masters =
        |nodes: &mut dyn Iterator<Item = &Node>| nodes.filter(|it| it.master.is_some()).count();
    Ok(Network {
        peers: hosts.into_iter().cloned().collect(),
        has_all_masters: masters(&mut peers.iter().copied()) == masters(&mut fleet.nodes.values()),
        ports: fleet.ports.iter().copied().collect(),
        direction: match spec.direction {
            None | Some(FaultDirection::Both) => Direction::Both,
            Some(FaultDirection::In) => Direction::In,
            Some(FaultDirection::Out) => Direction::Out,
        },
    })
}

impl Planned {
    /// Calls some of the nodes concurrently. The error is the response for the first one that fails.
    async fn call(
        &self,
        dialer: &Dialer,
        is_due: impl Fn(&Route) -> bool,
        call: fn(Order) -> NodeCall,
    ) -> Result<(), Box<Reply>> {
        let mut calls = JoinSet::new();
        for (at, (route, order)) in self
            .orders
            .iter()
            .enumerate()
            .filter(|(_, (route, _))| is_due(route))
        {
            let (dialer, route, call) = (dialer.clone(), route.clone(), call(order.clone()));
            calls.spawn(async move { (at, dialer.call(&route, call).await.err()) });
        }
        let failures = calls
            .join_all()
            .await
            .into_iter()
            .filter_map(|(at, failed)| Some((at, failed?)));
        failures
            .min_by_key(|(at, _)| *at)
            .map_or(Ok(()), |(at, failed)| Err(self.failure(at, failed)))
    }

    fn failure(&self, at: usize, failed: Failed) -> Box<Reply> {
        let node = &self.record.nodes[at].name;
        match failed {
            Failed::Refused(why) => conflict(format!("node {node} refuses the fault: {why}"), ""),
            Failed::Lags(why) => transient(
                ErrorCode::NodeLags,
                format!("node {node} refuses the fault: {why}"),
                "",
            ),
            Failed::Unreached(why) => problem(
                StatusCode::BAD_GATEWAY,
                format!("cannot reach node {node}: {why}"),
                "",
            ),
        }
    }

    /// Starts the fault on all nodes, or halts it.
    async fn start(&self, dialer: &Dialer, fault: Fault) -> Served {
        let outcome = self.start_in_order(dialer).await;
        let result = if outcome.is_ok() {
            Outcome::Ok
        } else {
            Outcome::Failed
        };
        let overridden = if fault.spec.override_limit {
            ", over the blast-radius limit"
        } else {
            ""
        };
        let detail = format!("{fault}, for {}{overridden}", fault.spec.time_limit());
        let mut event = Event::new("chaos.inject", result)
            .object(&fault.name)
            .detail(&detail);
        if let Some(caller) = &fault.caller {
            event = event.principal(caller);
        }
        event.record();
        if let Err(refusal) = outcome {
            let unreached = halt::faults(dialer, std::slice::from_ref(&self.record))
                .await
                .unreached;
            tracing::warn!(
                fault = fault.name,
                ?unreached,
                "halted a fault that did not start on all its nodes"
            );
            return Err(refusal);
        }
        tracing::warn!(fault = fault.name, detail, "injected a fault");
        counter(&catalogue::CHAOS_FAULTS, &[fault.spec.action.as_str()]).increment(1);
        Ok(reply::json(StatusCode::CREATED, &fault))
    }

    async fn start_in_order(&self, dialer: &Dialer) -> Result<(), Box<Reply>> {
        self.call(
            dialer,
            |route| matches!(route, Route::Tunnel(_)),
            NodeCall::Start,
        )
        .await?;
        self.call(
            dialer,
            |route| matches!(route, Route::Master(_)),
            NodeCall::Start,
        )
        .await?;
        self.call(dialer, |route| *route == Route::Here, NodeCall::Start)
            .await?;
        // A fault that disrupts a node starts after a delay. Wait for it, so that a success means
        // that the fault is in effect. Do not wait if this master is a target, because the fault
        // could block the response.
        let is_delayed = |(_, order): &(Route, Order)| order.effect.disrupts_node();
        if self.orders.iter().any(is_delayed)
            && self.orders.iter().all(|(route, _)| *route != Route::Here)
        {
            tokio::time::sleep(START_DELAY + START_DELAY / 3).await;
        }
        let mut errors = self
            .orders
            .iter()
            .map(|(_, order)| dialer.api.halts.error(order.key))
            .enumerate();
        match errors.find_map(|(at, error)| Some((at, error?))) {
            Some((at, error)) => Err(self.failure(at, Failed::Refused(error))),
            None => Ok(()),
        }
    }
}
