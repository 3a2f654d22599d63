//! Starts, reports, resumes and cancels a rollout of reboots.

pub mod leader;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use http::StatusCode;
use shoal_api::{Feature, NodeId};
use shoal_auth::authorize::Sight;
use shoal_consequences::analyze;
use shoal_controllers::limits::{REBOOT_MACHINES, REBOOT_RETURN};
use shoal_controllers::reboots::harms;
use shoal_controllers::reboots::record::{Order, Phase, Rollout, Turn};
use shoal_controllers::upgrades::fleet::Node;
use shoal_host::clock;
use shoal_http::reply::{self, Reply};
use shoal_ledger::records::{Records, Transaction};
use shoal_master::View;
use shoal_serve_core::review::{made, with_context};
use shoal_serve_core::route::RebootRoute;
use shoal_serve_core::state::Api;
use shoal_v1::reboots::{
    RebootCondition, RebootMachine, RebootRequest, RebootRollout, RebootState,
};
use shoal_v1::warning::{Code, Warning};
use tokio::task::JoinSet;

use self::leader::{Analysis, ask, change_of};
use super::inside::ASKED_AT_ONCE;
use super::security;
use super::volume_data;
use super::{Call, Outcome, listing, loss};
use crate::limits::NAMED_BLOCKERS;

const NOT_ALLOWED: &str = "its configuration lacks `allow_reboot = true`";

fn problem(status: StatusCode, error: impl Into<String>, hint: &str) -> Box<Reply> {
    Box::new(reply::problem(status, error.into(), "", hint))
}

pub(super) async fn reboots(call: &Call<'_>, route: RebootRoute) -> Outcome {
    let unfinished = |records: &Records| {
        let rollout = Rollout::of(records).filter(|it| !it.is_finished);
        rollout.ok_or_else(|| problem(StatusCode::CONFLICT, "no reboots are in progress", ""))
    };
    match route {
        RebootRoute::Status => {}
        RebootRoute::Start => return start_reboots(call).await,
        RebootRoute::Resume => {
            security::update_records(call, |records, writes| {
                unfinished(records).map(|it| it.resume(records, writes))
            })
            .await?;
        }
        RebootRoute::Cancel => {
            let cancelled = || Some("an operator cancelled it".to_owned());
            let cancel = |it: Rollout, writes: &mut Transaction| {
                Rollout {
                    cancelled: cancelled(),
                    paused: None,
                    ..it
                }
                .put(writes)
            };
            security::update_records(call, |records, writes| {
                unfinished(records).map(|it| cancel(it, writes))
            })
            .await?;
        }
    }
    let view = call.view().await?;
    Ok(listing(&view, &describe(&view.state.records)))
}

async fn start_reboots(call: &Call<'_>) -> Outcome {
    let request: RebootRequest = call.json()?;
    let view = volume_data::view_with(call, Feature::Reboots).await?;
    let mut rollout = rollout_of(&request, &view)?;
    check_idle(&view.state.records)?;
    let nodes = Node::all(&view, clock::calendar());
    let mut selected = select(&request, &view, &nodes)?;
    let refusing = refusing(call, &selected).await;
    let turns = Vec::from_iter(
        selected
            .iter()
            .map(|it| (it.id, turn_of(it, refusing.contains(&it.id)))),
    );
    let skipped = Vec::from_iter(
        selected
            .extract_if(.., |it| refusing.contains(&it.id))
            .map(|it| it.name),
    );
    if selected.is_empty() {
        let hint =
            "set `allow_reboot = true` in their configuration files, and restart their nodes";
        return Err(problem(
            StatusCode::CONFLICT,
            "none of these machines allows a reboot",
            hint,
        ));
    }
    let (api, own) = (Arc::clone(call.api), view.clone());
    let predicted =
        tokio::task::spawn_blocking(move || predict(api, &own, &nodes, &selected)).await;
    let (harms, mut findings) =
        predicted.map_err(|error| reply::unchanged(error.to_string(), ""))?;
    if !skipped.is_empty() {
        let message = format!(
            "skipping {}, without `allow_reboot = true`",
            abridged(skipped, ", ")
        );
        findings.push(Warning::new(Code::NodeSettings, message));
    }
    if !request.allow_downtime && !harms.is_empty() {
        let message = format!(
            "the reboots would cause downtime: {}",
            abridged(harms.values().cloned().collect(), "; ")
        );
        let remedy = "to accept that, pass --allow-downtime (`\"allow_downtime\": true`); with --dry-run it lists all consequences";
        findings.push(Warning::refusal(Code::ServiceStops, message).with_remedy(remedy));
    }
    let findings = call.review.conclude(findings)?;
    rollout.consents = harms.into_keys().collect();
    let start = |records: &Records, writes: &mut Transaction| {
        check_idle(records).map(|()| rollout.start(&turns, records, writes))
    };
    security::update_records(call, start).await?;
    Ok(made(describe(&call.view().await?.state.records), findings))
}

/// The machines that answer that they allow no reboot. The others are asked again at their turns.
async fn refusing(call: &Call<'_>, nodes: &[Node]) -> BTreeSet<NodeId> {
    let (mut all, up) = (
        BTreeSet::new(),
        Vec::from_iter(nodes.iter().filter(|it| it.is_up).map(|it| it.id)),
    );
    for some in up.chunks(ASKED_AT_ONCE) {
        let asked = JoinSet::from_iter(some.iter().map(|&node| {
            let api = Arc::clone(call.api);
            // The mailbox of a dry run cannot open a tunnel.
            async move {
                (!ask(&api, api.master.get()?, node, &Order::Probe)
                    .await
                    .ok()?
                    .is_allowed)
                    .then_some(node)
            }
        }));
        all.extend(asked.join_all().await.into_iter().flatten());
    }
    all
}

fn check_idle(records: &Records) -> Result<(), Box<Reply>> {
    let hint = "`shoal maintenance reboot` shows them, and --cancel ends them";
    match Rollout::of(records).is_some_and(|it| !it.is_finished) {
        true => Err(problem(
            StatusCode::CONFLICT,
            "other reboots are in progress",
            hint,
        )),
        false => Ok(()),
    }
}

fn rollout_of(request: &RebootRequest, view: &View) -> Result<Rollout, Box<Reply>> {
    if request.parallel == Some(0) || request.return_timeout_seconds == Some(0) {
        return Err(problem(
            StatusCode::BAD_REQUEST,
            "`parallel` and `return_timeout_seconds` must be at least 1",
            "",
        ));
    }
    Ok(Rollout {
        id: clock::calendar().as_nanos().cast_unsigned(),
        incarnation: view.state.incarnation().0,
        skips_unless_required: request.condition == RebootCondition::IfRequired,
        waits_until_required: request.condition == RebootCondition::WhenRequired,
        runs_command: request.run_command,
        parallel: request.parallel.unwrap_or(1),
        return_seconds: request
            .return_timeout_seconds
            .unwrap_or(REBOOT_RETURN.as_secs()),
        ..Rollout::default()
    })
}

fn select(request: &RebootRequest, view: &View, nodes: &[Node]) -> Result<Vec<Node>, Box<Reply>> {
    if request.all != request.machines.is_empty() {
        return Err(problem(
            StatusCode::BAD_REQUEST,
            "pass either `machines` or `all`",
            "",
        ));
    }
    let named = (!request.all)
        .then(|| loss::select(&view.state, &request.machines.join(",")))
        .transpose()?;
    let selected = nodes.iter().filter(|node| {
        named
            .as_ref()
            .is_none_or(|it| it.0.nodes.contains(&node.id))
    });
    let selected = Vec::from_iter(selected.cloned());
    match selected.len() > REBOOT_MACHINES {
        true => Err(problem(
            StatusCode::BAD_REQUEST,
            format!("at most {REBOOT_MACHINES} machines reboot in one rollout"),
            "",
        )),
        false => Ok(selected),
    }
}

fn turn_of(node: &Node, refuses: bool) -> Turn {
    let mut turn = Turn {
        name: node.name.clone(),
        ..Turn::default()
    };
    if refuses {
        turn.set_phase(Phase::Skipped);
        NOT_ALLOWED.clone_into(&mut turn.detail);
    }
    turn
}

/// Predicts the reboot of each selected machine on its own. Returns the message of each harm by its
/// key, and the consequences.
fn predict(
    api: Arc<Api>,
    view: &View,
    nodes: &[Node],
    selected: &[Node],
) -> (BTreeMap<String, String>, Vec<Warning>) {
    let (analysis, mut all, mut findings) = (Analysis(api), BTreeMap::new(), BTreeMap::new());
    for node in selected {
        for harm in harms(&analysis, view, nodes, node) {
            all.entry(harm.key)
                .or_insert_with(|| format!("without {}, {}", node.name, harm.message));
        }
        let change = change_of(&view.state, node.id);
        let own = with_context(&analysis.0, view, &Sight::default(), |it| {
            analyze(it, &change)
        });
        findings.extend(
            own.into_iter()
                .map(|it| ((it.rank(), it.message.clone()), it)),
        );
    }
    (all, findings.into_values().collect())
}

fn abridged(mut items: Vec<String>, separator: &str) -> String {
    let more = items.len().saturating_sub(NAMED_BLOCKERS);
    items.truncate(NAMED_BLOCKERS);
    items.extend((more > 0).then(|| format!("and {more} more")));
    items.join(separator)
}

fn describe(records: &Records) -> RebootRollout {
    let Some(rollout) = Rollout::of(records) else {
        return RebootRollout::default();
    };
    let mut machines =
        Vec::from_iter(Turn::all(records).into_iter().map(|(_, it)| RebootMachine {
            phase: it.phase().as_str().to_owned(),
            name: it.name,
            detail: it.detail,
            blocked: it.is_blocked,
        }));
    machines.sort_by(|a, b| a.name.cmp(&b.name));
    let (state, reason) = match (rollout.cancelled, rollout.paused) {
        (Some(why), _) => (RebootState::Cancelled, Some(why)),
        _ if rollout.is_finished => (RebootState::Finished, None),
        (None, Some(why)) => (RebootState::Paused, Some(why)),
        (None, None) => (RebootState::Running, None),
    };
    RebootRollout {
        id: Some(rollout.id.to_string()),
        state,
        reason,
        machines,
    }
}
