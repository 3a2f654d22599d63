//! The decisions of a rollout, as a pure function of its record and of what the leader observes.
//!
//! An attempt at one site passes through the phases pulling, writing and watching. A *wave* is the set of attempts
//! that start together; the next one starts when none of them is in progress at a connected site.

use std::collections::BTreeMap;

use shoal_spec::model::Sites;

use super::record::{Hold, Pause, Phase, Rollout, Site};

/// What the leader observes of one site.
#[derive(Clone, Debug, Default)]
pub(super) struct Observation {
    /// Whether the target selects it.
    pub in_target: bool,
    /// Whether the earlier version selects it.
    pub in_earlier: bool,
    pub is_dark: bool,
    /// Whether it has an update window, and the present time is outside it.
    pub is_window_closed: bool,
    /// See [`Site::agents`].
    pub agents: Vec<String>,
    /// The digest of what the target gives it.
    pub digest: Option<u64>,
    pub object: Object,
    /// Whether the object is a service whose number was assigned before the last restore.
    pub predates_restore: bool,
    /// See [`Site::locked_by`].
    pub locked_by: Option<String>,
    /// The revision of the local override that is in force.
    pub overridden: Option<i64>,
    /// Whether an override keeps a dependency from the version that the target waits for.
    pub awaits_override: bool,
    /// The state of what the attempt wrote.
    pub health: Health,
    /// The result of its current action, once that has one.
    pub outcome: Option<Outcome>,
}

/// What exists under the name of a site's service or job.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Object {
    /// Nothing.
    #[default]
    Absent,
    /// A removed service whose instances are still stopping.
    Stopping,
    /// A service or a job.
    Present {
        /// Its number in the ledger.
        number: u64,
        /// Whether it declares this site.
        is_of_site: bool,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Health {
    #[default]
    Unproven,
    Healthy,
    Failed(String),
    /// An operator changed it since.
    Replaced,
}

/// The error of an action, or for a write the version that it gave the service.
pub type Outcome = Result<i64, String>;

/// What the leader does at a site. It is returned again until its outcome is observed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    /// Pull the image of this version.
    Pull(u64),
    /// Write the service or the job of this version.
    Write(u64),
    /// Remove the service or the job.
    Remove,
}

/// The action that a site waits for.
pub(super) fn action(site: &Site) -> Option<Action> {
    match site.phase() {
        Phase::Pulling => Some(Action::Pull(site.attempt)),
        Phase::Writing => Some(Action::Write(site.attempt)),
        Phase::Removing => site.owned.map(|_| Action::Remove),
        Phase::Idle | Phase::Watching | Phase::Failed => None,
    }
}

/// Advances a rollout. `policy` is the target's, and `seen` includes every site of the record.
pub(super) fn advance(rollout: &mut Rollout, policy: &Sites, seen: &BTreeMap<String, Observation>) {
    for (name, seen) in seen {
        let mut site = rollout.sites.remove(name).unwrap_or_default();
        let is_lingering = seen.object == Object::Stopping && !seen.is_dark;
        claim(&mut site, seen);
        site.hold = hold(&site, seen, rollout.target.number);
        site.awaits_window = awaits_window(rollout, &site, seen);
        // A site that the target drops keeps the earlier version until the target has passed all others.
        let is_kept = seen.in_earlier && !rollout.is_complete;
        if !rollout.is_removing && (seen.in_target || is_kept) {
            follow(rollout, &mut site, seen);
            // Compute this again, because `follow` may have ended the site's first deployment.
            site.awaits_window = awaits_window(rollout, &site, seen);
        } else if site.owned.is_some() || site.phase() == Phase::Removing && is_lingering {
            site.set_phase(Phase::Removing);
        } else {
            continue;
        }
        rollout.sites.insert(name.clone(), site);
    }
    if !rollout.is_removing {
        check_budget(rollout, policy);
        start_wave(rollout, policy, seen);
        catch_up(rollout, seen);
    }
}

/// A site whose dependency is held is skipped too, or it would hold up the waves of all other sites.
fn hold(site: &Site, seen: &Observation, version: u64) -> Option<Hold> {
    let revision = seen.overridden.or(seen.awaits_override.then_some(0))?;
    let known = site
        .hold
        .filter(|it| it.revision == revision && !seen.awaits_override);
    Some(known.unwrap_or(Hold { revision, version }))
}

/// Whether a site's update must wait for its window. A first deployment disturbs nothing, and a rollback is urgent.
fn awaits_window(rollout: &Rollout, site: &Site, seen: &Observation) -> bool {
    seen.is_window_closed
        && (1..rollout.target.number).contains(&site.version)
        && rollout.target.restores.is_none()
}

/// Records what was observed, and whether the object is the one that the rollout created.
fn claim(site: &mut Site, seen: &Observation) {
    (site.is_dark, site.is_selected) = (seen.is_dark, seen.in_target);
    site.agents.clone_from(&seen.agents);
    site.locked_by.clone_from(&seen.locked_by);
    let (present, is_of_site) = match seen.object {
        Object::Present { number, is_of_site } => (Some(number), is_of_site),
        Object::Absent | Object::Stopping => (None, false),
    };
    if site.owned.is_some() && site.owned != present {
        // After a restore, a service that adopts newer orphaned tasks takes their service number,
        // but keeps its definition. It still belongs to the rollout.
        if seen.predates_restore && is_of_site {
            (site.owned, site.written) = (present, None);
        } else {
            (site.owned, site.version, site.digest, site.written) = (None, 0, None, None);
        }
        if site.is_busy() {
            site.set_phase(Phase::Idle);
        }
    }
    // `Writing` is committed only while no object has this name. An object that appears in this
    // phase was therefore created by the rollout.
    if site.owned.is_none() && site.phase() == Phase::Writing && is_of_site {
        site.owned = present;
    }
}

/// Moves the attempt at a site to its next phase.
fn follow(rollout: &Rollout, site: &mut Site, seen: &Observation) {
    let target = rollout.target.number;
    let is_target = site.attempt == target;
    let is_wanted =
        (is_target || fallback(rollout) == Some(site.attempt)) && !site.is_held(site.attempt);
    let is_paused = is_target && matches!(rollout.pause(), Pause::Operator | Pause::Failures);
    let is_foreign = site.owned.is_none() && matches!(seen.object, Object::Present { .. });
    let mut fail = |why: &str| {
        why.clone_into(&mut site.error);
        Phase::Failed
    };
    let phase = Phase::try_from(site.phase).unwrap_or_default();
    let next = match (phase, &seen.outcome) {
        (Phase::Pulling | Phase::Writing, _) if is_foreign => fail(
            "its name is taken by an object that this definition did not create; remove that object",
        ),
        (Phase::Pulling | Phase::Writing, Some(Err(why))) => fail(why),
        (Phase::Writing, Some(Ok(written))) if site.owned.is_some() => {
            site.written = Some(*written);
            Phase::Watching
        }
        (Phase::Pulling | Phase::Writing, _) if seen.is_dark || !is_wanted => Phase::Idle,
        (Phase::Pulling, _) if is_paused || site.awaits_window => Phase::Idle,
        (Phase::Pulling, Some(Ok(_))) if seen.object != Object::Stopping => {
            site.digest = None;
            Phase::Writing
        }
        // It was removed as soon as it was written.
        (Phase::Writing, Some(Ok(_))) | (Phase::Removing, _) => Phase::Idle,
        (Phase::Watching | Phase::Failed, _) if !seen.is_dark => match (&seen.health, phase) {
            (Health::Healthy, _) | (Health::Replaced, Phase::Watching) => {
                site.version = site.attempt;
                site.digest = seen
                    .digest
                    .filter(|_| is_target && seen.health == Health::Healthy);
                Phase::Idle
            }
            (Health::Failed(why), Phase::Watching) => fail(why),
            (Health::Unproven | Health::Failed(_) | Health::Replaced, _) => phase,
        },
        (Phase::Idle | Phase::Pulling | Phase::Writing | Phase::Watching | Phase::Failed, _) => {
            phase
        }
    };
    site.set_phase(next);
    if seen.in_target && site.digest.is_some() && site.digest == seen.digest {
        site.version = target;
        site.set_phase(Phase::Idle);
    }
}

/// The version for sites that have nothing newer, while the target has not reached them.
fn fallback(rollout: &Rollout) -> Option<u64> {
    let earlier = rollout.earlier.as_ref().filter(|_| !rollout.is_complete);
    earlier.map(|version| version.number)
}

fn check_budget(rollout: &mut Rollout, policy: &Sites) {
    let target = rollout.target.number;
    let sites = rollout.sites.values();
    let failed = sites.filter(|it| it.is_selected && it.has_failed(target) && !it.is_excused);
    // After completion, ignore failures at new sites. Such a site had no working version to lose,
    // and must not stop other sites from catching up.
    let failed = failed.filter(|it| !rollout.is_complete || it.version > 0);
    if failed.count() > policy.max_failures.unwrap_or(0) as usize
        && rollout.target.restores.is_none()
    {
        rollout.set_pause(Pause::Failures);
    }
}

/// Starts the next wave if the last one has finished. If no connected site is left, it pauses or completes.
fn start_wave(rollout: &mut Rollout, policy: &Sites, seen: &BTreeMap<String, Observation>) {
    let target = rollout.target.number;
    let holds_wave = |site: &Site| site.attempt == target && site.is_busy() && !site.is_dark;
    if matches!(rollout.pause(), Pause::Operator | Pause::Failures)
        || rollout.sites.values().any(holds_wave)
    {
        return;
    }
    let has_canaries = !policy.canaries.is_empty() && !rollout.is_promoted && !rollout.is_complete;
    let is_due =
        |site: &Site| site.is_selected && site.version != target && !site.has_failed(target);
    let is_open = |site: &Site| !site.is_dark && !site.is_held(target);
    let is_in_turn = |name: &String| !has_canaries || policy.canaries.contains(name);
    let is_delayed = |name: &String, site: &Site| {
        seen[name].object == Object::Stopping || site.awaits_window && is_in_turn(name)
    };
    let due = rollout.sites.iter_mut().filter(|(name, site)| {
        let is_ready = is_open(site) && !is_delayed(name, site);
        is_due(site) && is_ready && is_in_turn(name)
    });
    let size = if has_canaries {
        usize::MAX
    } else {
        policy.wave()
    };
    let started = due.take(size).map(|(_, site)| start(site, target)).count();
    let is_awaited =
        |(name, site): (&String, &Site)| is_due(site) && is_delayed(name, site) && is_open(site);
    if started > 0 || rollout.is_complete || rollout.sites.iter().any(is_awaited) {
        return;
    }
    // The canary sites also guard the removal from sites that are no longer selected.
    let is_left = |(name, site): (&String, &Site)| {
        !site.is_selected || is_due(site) && !policy.canaries.contains(name)
    };
    let sites = || rollout.sites.values();
    if has_canaries && rollout.sites.iter().any(is_left) {
        rollout.set_pause(Pause::Promotion);
    } else if sites().any(|it| it.has_failed(target)) && sites().all(|it| it.version != target) {
        // A version that works nowhere must not become the one that a rollback restores.
        rollout.set_pause(Pause::Failures);
    } else {
        rollout.is_complete = true;
        rollout.set_pause(Pause::None);
    }
}

/// While the target is paused, gives the earlier version to the sites that missed it.
fn catch_up(rollout: &mut Rollout, seen: &BTreeMap<String, Observation>) {
    let Some(earlier) = fallback(rollout).filter(|_| rollout.pause() != Pause::None) else {
        return;
    };
    for (name, site) in &mut rollout.sites {
        let has_tried = site.phase() == Phase::Failed && site.attempt >= earlier;
        let is_behind = site.version < earlier && seen[name].in_earlier && !site.is_held(earlier);
        if is_behind && !has_tried && !site.is_busy() && !site.is_dark && !site.awaits_window {
            start(site, earlier);
        }
    }
}

fn start(site: &mut Site, version: u64) {
    site.is_excused &= site.attempt == version;
    (site.attempt, site.written) = (version, None);
    site.error.clear();
    site.set_phase(Phase::Pulling);
}

#[cfg(test)]
mod tests;
