//! The controller that advances all rollouts and starts their actions.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use prost::Message as _;
use shoal_api::Timestamp;
use shoal_builtin::services::ServiceChange;
use shoal_ledger::records::Transaction;
use shoal_master::{Answer, Request, State, View};
use shoal_spec::read::MultiSite;
use shoal_spec::site_rollouts::{RolloutState, SiteRollout};

use super::act::{self, Member, Next, Pull};
use super::decide::{self, Action, Health, Outcome};
use super::observe;
use super::record::{Phase, Rollout, Site};
use crate::limits::{ROLLOUT_COMMIT_BYTES, ROLLOUT_ERROR_BYTES, ROLLOUT_TICK};
use crate::{Controller, Deadlines, Inputs, Round, windows};

/// A rollout, a site and its action.
pub type Key = (String, String, Action);

/// Checks published ports. The ports that nodes use themselves are not in the ledger.
pub trait PortCheck: Debug {
    /// The error, if the changes claim a port or a host name that is in use.
    fn conflict(&self, state: &State, changes: &[ServiceChange]) -> Option<String>;
}

/// What [`Rollouts`] asks of the shell.
#[derive(Debug)]
pub enum Effect {
    /// Pull an image, and report the outcome under this key.
    Pull(Key, Box<Pull>),
    /// Cancel the pull with this key, if there is one.
    Cancel(Key),
    /// A rollout failed at a site, with this error.
    Failed(String, String, String),
    /// A version of a rollout has entered this state.
    Entered(String, u64, RolloutState),
    /// The outcome of removing the service or the job with this name.
    Removed(String, Outcome),
    /// All rollouts that this master advances.
    Progress(Vec<SiteRollout>),
}

/// The controller.
#[derive(Debug)]
pub struct Rollouts<P> {
    ports: P,
    /// The outcomes that no committed record reflects yet, and `None` for a running pull. A site has at most one.
    outcomes: BTreeMap<Key, Option<Outcome>>,
}

/// One rollout in one round.
#[derive(Debug)]
pub struct Step {
    target: MultiSite,
    before: Rollout,
    after: Rollout,
}

/// What a request does.
#[derive(Debug)]
pub enum Purpose {
    /// It commits these records.
    Commit(Vec<Step>),
    /// It performs an action on the service or the job with this name.
    Act(Key, String),
}

impl<P: PortCheck> Controller for Rollouts<P> {
    const INTERVAL: Duration = ROLLOUT_TICK;
    type Purpose = Purpose;
    type Effect = Effect;
    type Report = (Key, Outcome);

    fn inputs(&self, view: &View, _: Timestamp) -> Option<Inputs> {
        let state = &view.state;
        let inputs = Inputs::default()
            .module(&state.services)
            .module(&state.jobs);
        let inputs = inputs
            .tables(state.offers.agents_hash())
            .value((state.records.revision(), state.level().0));
        (state.records.version::<Rollout>().0 > 0).then_some(inputs)
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        let mut steps = advance_all(&round.view, round.calendar, &self.outcomes, &mut round.wake);
        let behind = steps.iter().flat_map(|step| {
            let sites = step.after.sites.iter();
            sites
                .filter(|(_, it)| it.version < step.after.target.number)
                .map(|(name, _)| name.as_str())
        });
        windows::watch(
            &mut round.wake,
            &round.view.state.records,
            behind,
            round.calendar,
        );
        let mut writes = Transaction::new(&round.view.state.records);
        for it in &mut steps {
            stage(&mut writes, &it.target.name, &it.before, &mut it.after);
        }
        if writes.is_empty() {
            return self.act(round, steps);
        }
        let commit = Request::ChangeRecords(writes);
        round.requests.push_back((commit, Purpose::Commit(steps)));
    }

    fn answered(&mut self, round: &mut Round<Self>, purpose: Purpose, answer: Answer) {
        match purpose {
            Purpose::Commit(steps) if matches!(answer, Answer::Done) => self.act(round, steps),
            Purpose::Commit(_) => {}
            Purpose::Act(key, member) => match act::outcome(answer) {
                Some(outcome) if key.2 == Action::Remove => {
                    round.effects.push(Effect::Removed(member, outcome))
                }
                Some(outcome) => self.finish(key, outcome),
                None => {}
            },
        }
    }

    fn reported(&mut self, (key, outcome): (Key, Outcome)) {
        if self.outcomes.get(&key) == Some(&None) {
            self.finish(key, outcome);
        }
    }

    fn reset(&mut self) -> Vec<Effect> {
        let keys = std::mem::take(&mut self.outcomes).into_keys();
        let cancelled = keys.map(Effect::Cancel);
        cancelled.chain([Effect::Progress(Vec::new())]).collect()
    }
}

impl<P: PortCheck> Rollouts<P> {
    /// A controller that has started no action.
    pub fn new(ports: P) -> Rollouts<P> {
        let outcomes = BTreeMap::new();
        Rollouts { ports, outcomes }
    }

    fn finish(&mut self, key: Key, outcome: Outcome) {
        let cut = |why: String| why[..why.floor_char_boundary(ROLLOUT_ERROR_BYTES)].to_owned();
        self.outcomes.insert(key, Some(outcome.map_err(cut)));
    }

    /// Starts the actions that the committed records wait for, and drops all others.
    fn act(&mut self, round: &mut Round<Self>, steps: Vec<Step>) {
        let mut unwanted = std::mem::take(&mut self.outcomes);
        for step in &steps {
            announce(step, &mut round.effects);
            for (name, site) in &step.after.sites {
                let Some(action) = decide::action(site) else {
                    continue;
                };
                let key = (step.target.name.clone(), name.clone(), action);
                if let Some(outcome) = unwanted.remove(&key) {
                    self.outcomes.insert(key, outcome);
                    continue;
                }
                let next = self.next(round, step, name, action);
                match next.unwrap_or_else(|why| Next::Done(Err(why))) {
                    Next::Wait => {}
                    Next::Ask(request) => {
                        let purpose = Purpose::Act(key, step.target.member(name));
                        round.requests.push_back((*request, purpose));
                    }
                    Next::Pull(pull) => {
                        self.outcomes.insert(key.clone(), None);
                        round.effects.push(Effect::Pull(key, pull));
                    }
                    Next::Done(outcome) => {
                        self.finish(key, outcome);
                        round.wake.soon();
                    }
                }
            }
        }
        let described = steps.into_iter().map(|it| it.after.describe(it.target));
        round
            .effects
            .extend(unwanted.into_keys().map(Effect::Cancel));
        round.effects.push(Effect::Progress(described.collect()));
    }

    fn next(
        &self,
        round: &Round<Self>,
        step: &Step,
        site: &str,
        action: Action,
    ) -> Result<Next, String> {
        let (state, target, rollout) = (&*round.view.state, &step.target, &step.after);
        let (Action::Pull(number) | Action::Write(number)) = action else {
            return Ok(act::remove(state, target.kind, &target.member(site)));
        };
        let mut versions = rollout.earlier.iter().chain([&rollout.target]);
        let version = versions.find(|it| it.number == number);
        let Some(wanted) = version.and_then(|it| it.read()) else {
            return Ok(Next::Wait);
        };
        let rendered = wanted.render(&wanted.sites(), site)?;
        let member = Member::read(&rendered, state.level(), round.calendar)?;
        if action == Action::Write(number) {
            return Ok(match member {
                Member::Service(app)
                    if rollout.target.restores.is_none()
                        && number == rollout.target.number
                        && act::awaits_dependency(state, &app, site) =>
                {
                    Next::Wait
                }
                Member::Service(app) => {
                    let hold = rollout.sites.get(site).and_then(|it| it.hold);
                    act::write_service(&round.view, *app, hold, &self.ports)
                }
                Member::Job(job) => act::write_job(state, *job, round.calendar),
            });
        }
        let Some(mut pull) = Pull::of(state, site, &rendered, &member) else {
            return Ok(Next::Done(Ok(0)));
        };
        // A rollback accepts a cached image, so that it does not depend on the registry.
        pull.image.fresh &= rollout.target.restores.is_none();
        Ok(Next::Pull(Box::new(pull)))
    }
}

/// Adds the change of a rollout to a transaction. If that is full, it undoes the change in `after`.
fn stage(transaction: &mut Transaction, name: &str, before: &Rollout, after: &mut Rollout) {
    if transaction.encoded_len() > ROLLOUT_COMMIT_BYTES {
        after.clone_from(before);
    } else if after.is_removing && after.sites.is_empty() {
        transaction.delete::<Rollout>(name);
    } else if *after != *before {
        transaction.put(name, &*after);
    }
}

fn advance_all(
    view: &View,
    calendar: Timestamp,
    outcomes: &BTreeMap<Key, Option<Outcome>>,
    wake: &mut Deadlines,
) -> Vec<Step> {
    let darkness = observe::darkness(&view.state);
    let steps = view
        .state
        .records
        .list::<Rollout>()
        .filter_map(|(name, before)| {
            let target = before.target.read()?;
            // A selector that this release cannot read would remove the definition from every site.
            let policy = Some(target.sites()).filter(|it| !it.patterns.0.is_empty())?;
            let mut seen = observe::sites(view, &darkness, &before, &target);
            for (site, seen) in &mut seen {
                seen.is_window_closed =
                    !shoal_master::site_settings::may_update(&view.state.records, site, calendar);
                let may_wait = |it: &Site| it.phase() == Phase::Writing || it.hold.is_some();
                seen.awaits_override = before.target.restores.is_none()
                    && before.sites.get(site).is_some_and(may_wait)
                    && act::awaits_override(&view.state, &target, site, calendar);
                let action = before.sites.get(site).and_then(decide::action);
                let key = action.map(|action| (name.to_owned(), site.clone(), action));
                seen.outcome = key.and_then(|key| outcomes.get(&key)?.clone());
            }
            let mut after = before.clone();
            decide::advance(&mut after, &policy, &seen);
            // The health of a new version depends on how long it has run.
            let is_timed = |(name, site): (&String, &Site)| {
                let is_watched = matches!(site.phase(), Phase::Watching | Phase::Failed)
                    && site.written.is_some();
                is_watched && !site.is_dark && seen[name].health == Health::Unproven
            };
            if after.sites.iter().any(is_timed) {
                wake.soon();
            }
            Some(Step {
                target,
                before,
                after,
            })
        });
    steps.collect()
}

fn announce(step: &Step, effects: &mut Vec<Effect>) {
    let (name, before, after) = (&step.target.name, &step.before, &step.after);
    for (site, now) in &after.sites {
        let has_failed = |it: &Site| it.has_failed(now.attempt);
        if has_failed(now) && !before.sites.get(site).is_some_and(has_failed) {
            effects.push(Effect::Failed(
                name.clone(),
                site.clone(),
                now.error.clone(),
            ));
        }
    }
    let (version, state) = (after.target.number, after.state());
    if state != before.state() {
        effects.push(Effect::Entered(name.clone(), version, state));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_transaction_defers_the_remaining_rollouts() {
        let mut transaction = Transaction::new(&Default::default());
        let before = Rollout::default();
        let versions = ["a", "b", "c"].map(|name| {
            let mut after = before.clone();
            after.define("x".repeat(ROLLOUT_COMMIT_BYTES / 2));
            stage(&mut transaction, name, &before, &mut after);
            after.target.number
        });
        assert_eq!(versions, [1, 1, 0]);
        assert!(transaction.encoded_len() < ROLLOUT_COMMIT_BYTES + 1024);
    }
}
