//! The leader's loop that advances all rollouts and performs their actions.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message as _;
use shoal_host::stop::Stop;
use shoal_host::telemetry::metrics::{catalogue, counter, gauge};
use shoal_ledger::records::Transaction;
use shoal_master::{Answer, Request, View};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::state::Api;
use shoal_spec::read::MultiSite;
use shoal_spec::site_rollouts::{RolloutState, SiteRollout, SiteState};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::sleep;

use super::act::{self, Member};
use super::decide::{self, Action, Outcome};
use super::observe;
use super::pull::Pull;
use super::record::{Phase, Rollout, Site};
use crate::limits::{ROLLOUT_COMMIT_BYTES, ROLLOUT_ERROR_BYTES, ROLLOUT_TICK};

/// A rollout, a site and its action.
type Key = (String, String, Action);

/// Runs on every master until it stops, and acts while that master leads.
pub async fn run(api: Arc<Api>, master: Mailbox, mut stop: Stop) {
    let mut applied = api.board.watch_records();
    let mut leader = Leader {
        api,
        master,
        outcomes: BTreeMap::new(),
        pulling: BTreeMap::new(),
        pulls: JoinSet::new(),
    };
    let working = async {
        loop {
            let is_leading = leader.api.board.leadership().is_some_and(|it| it.leading);
            let has_work = applied
                .borrow_and_update()
                .records
                .list::<Rollout>()
                .next()
                .is_some();
            match is_leading && has_work {
                true => leader.tick().await,
                false => leader.rest(),
            }
            tokio::select! {
                () = sleep(ROLLOUT_TICK), if has_work => {}
                changed = applied.changed() => if changed.is_err() {
                    return;
                }
            }
        }
    };
    tokio::select! {
        () = working => {}
        () = stop.wanted() => {}
    }
}

struct Leader {
    api: Arc<Api>,
    master: Mailbox,
    /// The outcomes that no committed record reflects yet. A site has at most one.
    outcomes: BTreeMap<Key, Outcome>,
    pulling: BTreeMap<Key, AbortHandle>,
    pulls: JoinSet<(Key, Outcome)>,
}

/// One rollout in one tick.
struct Step {
    target: MultiSite,
    before: Rollout,
    after: Rollout,
}

impl Leader {
    fn rest(&mut self) {
        self.outcomes.clear();
        self.pulling.clear();
        self.pulls = JoinSet::new();
        export(&[]);
    }

    /// Whatever fails here is repeated at the next tick.
    async fn tick(&mut self) {
        while let Some(pulled) = self.pulls.try_join_next() {
            if let Ok((key, outcome)) = pulled
                && self.pulling.remove(&key).is_some()
            {
                self.finish(key, outcome);
            }
        }
        // The view must include the writes whose outcomes are known.
        let Answer::State(view) = self.master.ask(Request::Read).await else {
            return;
        };
        let (seen, outcomes) = (view.clone(), self.outcomes.clone());
        let Ok(mut steps) =
            tokio::task::spawn_blocking(move || advance_all(&seen, &outcomes)).await
        else {
            return;
        };
        let mut transaction = Transaction::new(&view.state.records);
        for step in &mut steps {
            stage(
                &mut transaction,
                &step.target.name,
                &step.before,
                &mut step.after,
            );
        }
        if !transaction.is_empty() {
            let answer = self.master.ask(Request::ChangeRecords(transaction)).await;
            if !matches!(answer, Answer::Done) {
                return;
            }
            steps.iter().for_each(log);
        }
        self.forget_finished(&steps);
        for step in &steps {
            for (name, site) in &step.after.sites {
                self.perform(&view, step, name, site).await;
            }
        }
        let described = steps
            .into_iter()
            .map(|step| step.after.describe(step.target));
        export(&described.collect::<Vec<_>>());
    }

    fn finish(&mut self, key: Key, outcome: Outcome) {
        let cut = |why: String| why[..why.floor_char_boundary(ROLLOUT_ERROR_BYTES)].to_owned();
        self.outcomes.insert(key, outcome.map_err(cut));
    }

    /// Drops the outcomes and cancels the pulls that no site waits for.
    fn forget_finished(&mut self, steps: &[Step]) {
        let is_awaited = |(rollout, site, action): &Key| {
            let step = steps.iter().find(|step| step.target.name == *rollout);
            let site = step.and_then(|step| step.after.sites.get(site));
            site.and_then(decide::action) == Some(*action)
        };
        self.outcomes.retain(|key, _| is_awaited(key));
        for (_, pull) in self.pulling.extract_if(.., |key, _| !is_awaited(key)) {
            pull.abort();
        }
    }

    async fn perform(&mut self, view: &View, step: &Step, name: &str, site: &Site) {
        let Some(action) = decide::action(site) else {
            return;
        };
        let (target, rollout) = (&step.target, &step.after);
        let key = (target.name.clone(), name.to_owned(), action);
        if self.outcomes.contains_key(&key) || self.pulling.contains_key(&key) {
            return;
        }
        if action == Action::Remove {
            return act::remove(&self.master, view, target.kind, &target.member(name)).await;
        }
        let mut versions = rollout.earlier.iter().chain([&rollout.target]);
        let Some(wanted) = versions
            .find(|it| it.number == site.attempt)
            .and_then(|it| it.read())
        else {
            return;
        };
        let read = wanted.render(&wanted.sites(), name);
        let read = read.and_then(|rendered| Ok((Member::read(wanted.kind, &rendered)?, rendered)));
        let (member, rendered) = match read {
            Ok(read) => read,
            Err(why) => return self.finish(key, Err(why)),
        };
        if action == Action::Write(site.attempt) {
            if let Some(outcome) = act::write(&self.api, &self.master, view, member).await {
                self.finish(key, outcome);
            }
        } else if let Some(mut pull) = Pull::of(&view.state, name, &rendered, &member) {
            if rollout.target.restores.is_some() {
                pull.accept_cached();
            }
            let (pulled, own) = (
                pull.run(Arc::clone(&self.api), self.master.clone()),
                key.clone(),
            );
            let handle = self.pulls.spawn(async move { (own, pulled.await) });
            self.pulling.insert(key, handle);
        } else {
            self.finish(key, Ok(0));
        }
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

fn advance_all(view: &View, outcomes: &BTreeMap<Key, Outcome>) -> Vec<Step> {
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
                let action = before.sites.get(site).and_then(decide::action);
                let key = action.map(|action| (name.to_owned(), site.clone(), action));
                seen.outcome = key.and_then(|key| outcomes.get(&key).cloned());
            }
            let mut after = before.clone();
            decide::advance(&mut after, &policy, &seen);
            Some(Step {
                target,
                before,
                after,
            })
        });
    steps.collect()
}

fn log(
    Step {
        target,
        before,
        after,
    }: &Step,
) {
    let (rollout, version) = (&target.name, after.target.number);
    for (site, now) in after
        .sites
        .iter()
        .filter(|(_, it)| it.phase() == Phase::Failed)
    {
        if !before
            .sites
            .get(site)
            .is_some_and(|old| old.has_failed(now.attempt))
        {
            tracing::warn!(
                rollout,
                site,
                error = now.error,
                "a rollout failed at a site"
            );
            counter(&catalogue::SITE_ROLLOUT_FAILURES, &[]).increment(1);
        }
    }
    if after.state() != before.state() {
        let state = after.state().as_str();
        tracing::info!(rollout, version, state, "the state of a rollout changed");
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

#[cfg(test)]
mod tests {
    use shoal_ledger::records::Records;

    use super::*;

    #[test]
    fn a_full_transaction_defers_the_remaining_rollouts() {
        let mut transaction = Transaction::new(&Records::default());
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
