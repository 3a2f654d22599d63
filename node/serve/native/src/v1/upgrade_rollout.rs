//! Starts, cancels and describes the rollout of a new binary.

use std::collections::BTreeSet;
use std::io;

use http::StatusCode;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use shoal_api::Feature;
use shoal_controllers::upgrades::fleet::{Node, Phase, Role, phases};
use shoal_controllers::upgrades::record::{Binary, Release, Upgrade, compare_versions};
use shoal_host::{clock, entropy};
use shoal_http::reply::{self, Reply};
use shoal_master::{Refused, Request, View};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::records::update;
use shoal_serve_core::state::Api;
use shoal_upgrade::limits::{TRIAL_TIMEOUT_MAX, UPGRADE_BINARIES, UPGRADE_STALL};
use shoal_upgrade::store::Store;
use shoal_upgrade::verify::Claim;
use shoal_v1::responses::Empty;
use shoal_v1::upgrade_rollout::{
    AcceptedUpgrade, NodeUpgrade, UpgradeRequest, UpgradeRollout, UploadedBinary,
};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::trash::patiently;
use super::{Call, Outcome, refusal, unexpected};

const SET_KEYS: &str =
    "set upgrade_keys on every node and restart it; a node reports a few seconds after its start";

/// Answers an upload, whose body is too large to be read first.
pub(super) async fn upload(api: &Api, mut body: Incoming) -> Outcome {
    keys(api)?;
    let store = Store::of(&api.facts.data);
    let stored = async move {
        let mut receiver = store.receive().await?;
        while let Some(frame) = timeout(UPGRADE_STALL, body.frame()).await? {
            let chunk = frame
                .map_err(io::Error::other)?
                .into_data()
                .unwrap_or_default();
            receiver = receiver.write(chunk).await?;
        }
        receiver.finish().await
    };
    patiently(async move {
        let digest = stored
            .await
            .map_err(|error| conflict(format!("cannot store the binary: {error}"), ""))?;
        Ok(reply::json(StatusCode::OK, &UploadedBinary { digest }))
    })
    .await
}

fn keys(api: &Api) -> Result<&[String], Box<Reply>> {
    match &api.facts.upgrade_keys[..] {
        [] => Err(conflict("upgrade_keys is not set on this master", SET_KEYS)),
        keys => Ok(keys),
    }
}

pub(super) async fn apply_upgrade(call: &Call<'_>) -> Outcome {
    let request: UpgradeRequest = call.json()?;
    let claims = validate(&request, keys(call.api)?).map_err(invalid)?;
    shoal_auth::audit::request::name_object(&claims[0].version);
    let view = call.ask_for_view(Request::Read).await?;
    if !view.state.level().supports(Feature::BinaryUpgrades) {
        return Err(Box::new(refusal(&Refused::NeedsLevel(
            Feature::BinaryUpgrades.level(),
        ))));
    }
    let nodes = Node::all(&view, clock::calendar());
    check_fleet(&request, &claims[0].version, &nodes)?;
    let version = claims[0].version.clone();
    let accepted = reply::json(StatusCode::OK, &AcceptedUpgrade { version });
    if request.dry_run {
        return Ok(accepted);
    }
    let (master, store) = (call.master.clone(), Store::of(&call.api.facts.data));
    patiently(async move {
        let binaries = verify_uploads(&store, &request, claims).await?;
        let upgrade = plan(request, binaries, &view, &nodes)?;
        change_upgrade(&master, |_| Some(upgrade.clone())).await?;
        Ok(accepted)
    })
    .await
}

pub(super) async fn cancel_upgrade(call: &Call<'_>) -> Outcome {
    let cancelled = || Some("an operator cancelled it".to_owned());
    change_upgrade(call.master, |old| {
        Some(Upgrade {
            cancelled: cancelled(),
            ..old?
        })
    })
    .await
}

fn plan(
    request: UpgradeRequest,
    binaries: Vec<Binary>,
    view: &View,
    nodes: &[Node],
) -> Result<Upgrade, Box<Reply>> {
    let upgrade = Upgrade {
        release: Release {
            id: entropy::bits() as u64 | 1,
            binaries,
            allows_downgrade: request.allow_downgrade,
            healthy_for_seconds: request.healthy_for_seconds,
            timeout_seconds: request.health_timeout_seconds,
        },
        incarnation: view.state.incarnation().0,
        canaries: Vec::from_iter(BTreeSet::from_iter(request.canaries)),
        wave_size: request.wave,
        skips_masters: request.agents_only,
        ..Upgrade::default()
    };
    for (node, phase) in phases(&upgrade, nodes) {
        let is_required = match node.role == Role::Agent {
            true => upgrade.canaries.iter().any(|it| it == node.group()),
            false => node.votes() && !upgrade.skips_masters,
        };
        if let (true, Phase::Skipped(why)) = (is_required, phase) {
            return Err(conflict(
                format!("cannot upgrade {}: {why}", node.name),
                "every voter and canary must take part",
            ));
        }
    }
    Ok(upgrade)
}

async fn verify_uploads(
    store: &Store,
    request: &UpgradeRequest,
    claims: Vec<Claim>,
) -> Result<Vec<Binary>, Box<Reply>> {
    let mut binaries = Vec::<Binary>::new();
    for (given, claim) in request.binaries.iter().zip(claims) {
        let path = store.incoming(&given.digest);
        if !path.exists() {
            return Err(conflict(
                "the binary was not uploaded to this master",
                "upload it again",
            ));
        }
        let verified = spawn_blocking(move || claim.verify(&path)).await;
        let binary = verified.map_err(|_| unexpected())?.map_err(invalid)?;
        if binaries
            .iter()
            .any(|it| it.architecture == binary.architecture)
        {
            return Err(invalid(format!(
                "two binaries are for {}",
                binary.architecture
            )));
        }
        binaries.push(binary);
    }
    Ok(binaries)
}

async fn change_upgrade(
    master: &Mailbox,
    change: impl Fn(Option<Upgrade>) -> Option<Upgrade>,
) -> Outcome {
    let changed = update(master, |records, writes| {
        let new = change(records.get(Upgrade::NAME))
            .ok_or_else(|| conflict("no upgrade was applied", ""))?;
        writes.put(Upgrade::NAME, &new);
        Ok(reply::json(StatusCode::OK, &Empty {}))
    });
    changed.await.map_err(|it| refusal(&it))?
}

/// Returns at least one claim.
fn validate(request: &UpgradeRequest, keys: &[String]) -> Result<Vec<Claim>, String> {
    if !(1..=UPGRADE_BINARIES).contains(&request.binaries.len()) {
        return Err(format!("an upgrade has 1 to {UPGRADE_BINARIES} binaries"));
    }
    if request.wave == 0 {
        return Err("the size of a wave must be at least 1".to_owned());
    }
    let limit = request.health_timeout_seconds;
    if limit <= request.healthy_for_seconds || u64::from(limit) > TRIAL_TIMEOUT_MAX.as_secs() {
        return Err(format!(
            "the health timeout must exceed the time to stay healthy, and be at most {TRIAL_TIMEOUT_MAX:?}"
        ));
    }
    let claims = request
        .binaries
        .iter()
        .map(|it| Claim::parse(&it.signature, keys));
    let claims = claims.collect::<Result<Vec<_>, _>>()?;
    match claims.iter().find(|it| it.version != claims[0].version) {
        Some(other) => Err(format!(
            "the binaries have different versions: {} and {}",
            claims[0].version, other.version
        )),
        None => Ok(claims),
    }
}

fn check_fleet(request: &UpgradeRequest, version: &str, nodes: &[Node]) -> Result<(), Box<Reply>> {
    let groups = BTreeSet::from_iter(
        nodes
            .iter()
            .filter(|it| it.role == Role::Agent)
            .map(Node::group),
    );
    if let Some(name) = request
        .canaries
        .iter()
        .find(|it| !groups.contains(it.as_str()))
    {
        return Err(invalid(format!(
            "the canary '{name:.100}' is neither a site nor an agent outside sites"
        )));
    }
    for node in nodes {
        let (name, running) = match &node.record {
            Some(record) => (&node.name, &record.report.running.version),
            None if node.votes() => {
                return Err(conflict(
                    format!(
                        "master {} has not reported that upgrade_keys is set",
                        node.name
                    ),
                    SET_KEYS,
                ));
            }
            None => continue,
        };
        let (order, is_skipped) = (
            compare_versions(version, running),
            request.agents_only && node.role != Role::Agent,
        );
        if is_skipped && order.is_gt() {
            return Err(conflict(
                format!("master {name} runs {running}, which is older than {version}"),
                "upgrade the masters first",
            ));
        }
        if !is_skipped && order.is_lt() && !request.allow_downgrade {
            let hint =
                "to downgrade, pass --allow-downgrade, or set allow_downgrade in the request";
            return Err(conflict(
                format!("{version} is a downgrade: {name} runs {running}"),
                hint,
            ));
        }
    }
    Ok(())
}

/// The progress of the latest upgrade.
pub(super) fn describe(view: &View) -> Option<UpgradeRollout> {
    let upgrade = Upgrade::of(&view.state)?;
    let nodes = Node::all(view, clock::calendar());
    let phases = phases(&upgrade, &nodes);
    let mut left = phases
        .iter()
        .filter(|it| !matches!(it.1, Phase::Upgraded | Phase::Skipped(_)))
        .peekable();
    let level = view.state.level();
    let state = match (&upgrade.cancelled, &upgrade.halted) {
        (Some(_), _) => "cancelled",
        (None, Some(_)) => "halted",
        (None, None) if left.peek().is_none() => "complete",
        (None, None) if left.all(|it| !it.0.votes() && matches!(it.1, Phase::Deferred(_))) => {
            "catching_up"
        }
        (None, None) => "running",
    };
    Some(UpgradeRollout {
        version: upgrade.release.binaries.first()?.version.clone(),
        state: state.to_owned(),
        nodes: phases
            .into_iter()
            .map(|(node, phase)| describe_node(&upgrade, node, phase, level))
            .collect(),
        reason: upgrade.cancelled.or(upgrade.halted),
    })
}

fn describe_node(
    upgrade: &Upgrade,
    node: &Node,
    phase: Phase,
    level: shoal_api::FormatLevel,
) -> NodeUpgrade {
    let report = node.record.as_ref().map(|it| &it.report);
    let note = report
        .filter(|it| it.release == upgrade.release.id)
        .and_then(|it| it.note.clone());
    let may_download =
        upgrade.is_active() && (upgrade.has_passed_masters || node.role != Role::Agent);
    let (state, detail) = match phase {
        Phase::Skipped(why) => ("skipped", Some(why)),
        Phase::Refused(why) => ("refused", Some(why)),
        Phase::Failed(why) => ("failed", Some(why)),
        Phase::Deferred(why) => ("deferred", Some(why.to_owned())),
        Phase::Downloading if may_download => ("downloading", note),
        Phase::Downloading | Phase::Ready => ("waiting", note),
        Phase::Upgrading => ("upgrading", note),
        Phase::Overdue => (
            "overdue",
            Some("it has not reported since it was told to restart".to_owned()),
        ),
        // The `finalize` of release 0.3 prints no warnings, but its `upgrade apply --wait` prints this detail.
        Phase::Upgraded if node.role != Role::Agent => {
            ("upgraded", super::upgrade::backup_warning(level))
        }
        Phase::Upgraded => ("upgraded", None),
    };
    NodeUpgrade {
        name: node.name.clone(),
        site: node.site.clone(),
        state: state.to_owned(),
        detail,
        version: report.map(|it| it.running.version.clone()),
        digest: report.map(|it| it.running.digest.clone()),
        command_path: report
            .filter(|it| level.supports(Feature::PackageReports) && it.package_version.is_empty())
            .and_then(|it| match it.link.is_empty() {
                true => (state == "upgraded" && it.answered.is_some())
                    .then(|| NodeUpgrade::UNREPORTED_PATH.to_owned()),
                false => Some(it.link.clone()),
            }),
    }
}

fn invalid(why: String) -> Box<Reply> {
    Box::new(reply::problem(StatusCode::BAD_REQUEST, why, "", ""))
}

fn conflict(why: impl Into<String>, hint: &str) -> Box<Reply> {
    Box::new(reply::problem(StatusCode::CONFLICT, why.into(), "", hint))
}
