//! Controls the progress of a deployment: canary steps, batches, pauses, failures and cancellation.

use std::sync::Arc;

use shoal_api::ServiceRefusal;
use shoal_api::service::{Deployed, DeploymentId};

use super::change::ChangeSet;
use crate::reasons::reason;
use crate::services::compat::level1;
use crate::services::compat::texts::{CANCELLED, PAUSED};
use crate::services::definitions::has_native_format;
use crate::services::{
    ActionKind, Cancel, Consequence, Context, Delay, DeploymentRow, Due, Fate, Others, Pace,
    ServiceChange, Services, Steer, Wanted,
};

/// What a rollback does with the services that its deployment has created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Created {
    Keep,
    Remove,
}

impl Services {
    /// Pauses or resumes a deployment for an operator.
    pub(crate) fn steer(
        &mut self,
        now: Context<'_>,
        deployment: DeploymentId,
        how: Steer,
        out: &mut Vec<Consequence>,
    ) -> Result<(), ServiceRefusal> {
        let row = self.deployments.get(&deployment.0);
        let row = row.filter(|row| row.runs());
        let row = row.ok_or(ServiceRefusal::NoDeployment(deployment))?;
        let is_paused = row.paused.is_some();
        match how {
            Steer::Pause if is_paused => {
                let why = Arc::from("stands still already");
                Err(ServiceRefusal::NotSo(deployment, why))
            }
            Steer::Pause => {
                let why = reason(now.level, PAUSED[0], PAUSED[1]);
                self.pause(deployment.0, Arc::from(why), now, out);
                Ok(())
            }
            Steer::Resume if !is_paused && !self.awaits_promotion(deployment) => {
                let why = Arc::from("goes on by itself");
                Err(ServiceRefusal::NotSo(deployment, why))
            }
            Steer::Resume => {
                self.resume(deployment.0, now, out);
                Ok(())
            }
        }
    }

    /// Whether a deployment has completed a canary step and waits for promotion.
    pub fn awaits_promotion(&self, deployment: DeploymentId) -> bool {
        let step = self.deployments.step(deployment.0);
        step.iter()
            .any(|action| self.is_at_canary_step(action.number))
    }

    /// Whether all canaries of a service's current step are serving, and more instances remain to update.
    pub fn is_at_canary_step(&self, service: u64) -> bool {
        let Some(row) = self.numbered(service) else {
            return false;
        };
        let (trial, instances) = (&row.goal.spec.trial, row.goal.instances);
        let count = match row.goal.pace {
            Pace::Upto(count) if trial.goes_on(count, instances) => return false,
            Pace::Upto(count) if count < instances => count,
            Pace::Upto(_) | Pace::Goes | Pace::Held => return false,
        };
        self.serving_newest(service) >= count
    }

    /// The number of serving instances of the goal's configuration.
    pub(crate) fn serving_newest(&self, service: u64) -> u32 {
        let Some(row) = self.numbered(service) else {
            return 0;
        };
        let serving = self.instances.placed_of_goal(row).filter(|it| it.serves());
        u32::try_from(serving.count()).unwrap_or(u32::MAX)
    }

    /// Pauses a deployment. Both its new and its old instances stay.
    pub(super) fn pause(
        &mut self,
        deployment: u64,
        why: Arc<str>,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let step = self.deployments.update(&deployment, |row| {
            row.paused = Some(why);
            row.step().to_vec()
        });
        for action in step.unwrap_or_default() {
            if self.gates.is_closed(action.number) {
                continue;
            }
            let count = self.placed_newest(action.number);
            self.definitions.update(&action.service, |row| {
                if row.number == action.number {
                    row.goal.pace = Pace::Upto(count);
                }
            });
            self.converge(action.number, now, out);
        }
    }

    /// The number of placed instances of the goal's configuration that are not stopping.
    fn placed_newest(&self, service: u64) -> u32 {
        let row = self.numbered(service).into_iter();
        let new = row.flat_map(|row| self.instances.placed_of_goal(row));
        let placed = new.filter(|it| it.fate == Fate::Stays);
        u32::try_from(placed.count()).unwrap_or(u32::MAX)
    }

    /// Resumes a deployment, up to its next canary step or to completion.
    fn resume(&mut self, deployment: u64, now: Context<'_>, out: &mut Vec<Consequence>) {
        let step = self.deployments.update(&deployment, |row| {
            row.paused = None;
            row.step().to_vec()
        });
        for action in step.unwrap_or_default() {
            if self.restart_gate_timer(action.number, now) {
                continue;
            }
            self.clear_index_delays(action.number, now.time);
            let proved = self.serving_newest(action.number);
            self.definitions.update(&action.service, |row| {
                if row.number == action.number {
                    let goal = &mut row.goal;
                    let next = goal.spec.trial.next_after(proved, goal.instances);
                    let next = next.filter(|_| !goal.goes_back() && !goal.spec.is_indexed_batch());
                    goal.pace = next.map_or(Pace::Goes, Pace::Upto);
                    (goal.failures, goal.since) = (0, now.time);
                    row.delay = Delay::default();
                }
            });
            self.set_update_timers(action.number);
            self.converge(action.number, now, out);
        }
        self.advance(deployment, now, out);
    }

    /// Begins the next batch of an update once all earlier ones have passed their watch time.
    pub(crate) fn begin_batch(&mut self, service: u64, now: Context<'_>) {
        let Some((id, row)) = self.lookup(service) else {
            return;
        };
        let (goal, trial) = (&row.goal, &row.goal.spec.trial);
        let Pace::Upto(count) = goal.pace else { return };
        if !trial.goes_on(count, goal.instances) {
            return;
        }
        let placed = self.instances.placed_of_goal(row);
        let proved = placed.filter(|one| one.has_served(goal.watch(), now.time));
        // Instances that have finished may have lowered the goal.
        let is_missing = proved.count() < count.min(goal.instances) as usize;
        let mut running = self.deployments.running().filter(|(_, row)| {
            let mut step = row.step().iter();
            row.paused.is_none() && step.any(|action| action.number == service)
        });
        if is_missing || running.next().is_none() {
            return;
        }
        let next = trial.next_after(count, goal.instances);
        let id = id.clone();
        self.definitions.update(&id, |row| {
            row.goal.pace = next.map_or(Pace::Goes, Pace::Upto);
        });
    }

    /// Schedules reconciliations at the deadline of an update, and at the end of its watch time.
    pub(crate) fn set_update_timers(&mut self, service: u64) {
        let goal = self.lookup(service).map(|(_, row)| &row.goal);
        let end = goal.and_then(|goal| Some(goal.since + goal.spec.trial.limit?));
        // Instances that an earlier deployment started may not have served for the watch time yet.
        let watched = goal.and_then(|goal| Some(goal.since + goal.guard()?));
        for end in end.into_iter().chain(watched) {
            self.timers.set(end, Due::Service(service));
        }
    }

    /// Rolls back or pauses the update of a service if it has too many failures or has missed its deadline.
    pub(crate) fn evaluate(&mut self, service: u64, now: Context<'_>, out: &mut Vec<Consequence>) {
        if self.gates.is_closed(service) {
            return self.evaluate_gate(service, now, out);
        }
        let Some((id, row)) = self.lookup(service) else {
            return;
        };
        let (goal, trial) = (&row.goal, &row.goal.spec.trial);
        let has_failed = |kind| {
            let tolerated = goal.tolerated_failures(kind);
            tolerated.is_some_and(|most| goal.failures > most)
        };
        let is_late = trial
            .limit
            .is_some_and(|limit| goal.since + limit <= now.time);
        if !is_late && !has_failed(ActionKind::Restart) {
            return self.pause_if_exhausted(service, now, out);
        }
        let judged = self.deployments.running().find_map(|(number, row)| {
            let is_judged = row.paused.is_none() && row.undoes.is_none();
            let mut step = row.step().iter().filter(|_| is_judged);
            let action = step.find(|action| action.number == service && !self.is_done(action, now));
            Some((*number, has_failed(action?.kind)))
        });
        let Some((number, failed)) = judged.filter(|(.., failed)| *failed || is_late) else {
            return self.pause_if_exhausted(service, now, out);
        };
        if !failed && (self.is_at_canary_step(service) || self.all_serve(service, now)) {
            return;
        }
        let is_brief = level1::keeps_no_history(now.level);
        let crash = self
            .definitions
            .last_crash(id, row)
            .filter(|text| !text.is_empty());
        let why = match (failed, crash.filter(|_| !is_brief), goal.failures) {
            (false, ..) if let Some(wait) = self.deployment_wait(service, now.level, now.fleet) => {
                format!("{id} reached its deadline while {wait}")
            }
            (false, ..) => reason(
                now.level,
                format!("{id} did not become healthy before the deadline"),
                format!("{id} was not there in time"),
            ),
            (true, Some(crash), 1) => format!("1 instance of {id} failed: {crash}"),
            (true, Some(crash), count) => format!("{count} instances of {id} failed: {crash}"),
            (true, None, count) => format!("{count} instances of {id} failed"),
        };
        self.fail_update(number, service, why, now, out);
    }

    /// Rolls back or pauses a deployment in which a service has failed.
    pub(super) fn fail_update(
        &mut self,
        number: u64,
        service: u64,
        why: String,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let pauses = self
            .numbered(service)
            .is_none_or(|it| it.goal.spec.trial.verdict.pauses())
            || !self.can_undo(number, service, *now);
        if !level1::keeps_no_history(now.level) {
            self.mark_deployment(number, pauses.then_some(service), &why);
        }
        match pauses {
            true => self.pause(number, Arc::from(why), now, out),
            false => self.roll_back(number, Arc::from(why), now, out),
        }
    }

    /// Undoes a failed deployment. If a limit refuses the rollback, the deployment pauses.
    pub(super) fn roll_back(
        &mut self,
        number: u64,
        why: Arc<str>,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        if !level1::rolls_back_to_unfinished(now.level) {
            self.retarget_rollback(number);
        }
        if let Some(lost) = crate::extension::protection::lost_by_revert(self, DeploymentId(number))
        {
            return self.pause(number, format!("{why}; a rollback {lost}").into(), now, out);
        }
        let why = self.protect_data(number, why, *now);
        match self.revert(now, number, Arc::clone(&why), Created::Keep, out) {
            Ok(_) if level1::keeps_no_history(now.level) => {}
            Ok(rollback) => self.record_rollback(rollback.deployment),
            Err(_) => self.pause(number, why, now, out),
        }
    }

    /// Whether all desired instances have passed their watch time, even if others are still stopping.
    fn all_serve(&self, service: u64, now: Context<'_>) -> bool {
        let Some(row) = self.numbered(service) else {
            return false;
        };
        let (goal, watch) = (&row.goal, row.goal.watch());
        let new = self.instances.placed_of_goal(row);
        let stay = new.filter(|it| it.fate == Fate::Stays);
        let serving = stay.filter(|one| one.has_served(watch, now.time));
        serving.count() >= goal.instances as usize
            && (goal.instances == 0 || !goal.spec.supervision().is_oneshot)
    }

    /// Pauses the deployment of a service that has reached its restart limit.
    fn pause_if_exhausted(&mut self, service: u64, now: Context<'_>, out: &mut Vec<Consequence>) {
        let found = self
            .lookup(service)
            .filter(|_| !self.has_failed_early(service, *now));
        let Some((id, row)) =
            found.filter(|(_, row)| row.delay.is_for_ever() || self.is_stalled(row))
        else {
            return;
        };
        let failures = row.delay.tries.count;
        let why = reason(
            now.level,
            format!("{id} reached its restart limit of {failures} failures"),
            format!("{id} was given up after {failures} failures"),
        );
        let why = self
            .indexes
            .exhaustion(row)
            .map_or(why, |it| format!("{id}: {it}"));
        let waiting = self.deployments.running().find(|(_, row)| {
            let mut step = row.step().iter();
            row.paused.is_none()
                && step.any(|action| action.number == service && !self.is_done(action, now))
        });
        if let Some(number) = waiting.map(|(number, _)| *number) {
            self.pause(number, Arc::from(why), now, out);
        }
    }

    /// Cancels a deployment for an operator.
    pub(crate) fn cancel(
        &mut self,
        now: Context<'_>,
        deployment: DeploymentId,
        how: Cancel,
        out: &mut Vec<Consequence>,
    ) -> Result<Option<Deployed>, ServiceRefusal> {
        let row = self.deployments.get(&deployment.0);
        if !row.is_some_and(DeploymentRow::runs) {
            return Err(ServiceRefusal::NoDeployment(deployment));
        }
        let why = reason(now.level, CANCELLED[0], CANCELLED[1]).into();
        match how {
            Cancel::Stop => {
                self.fail(deployment, why, now, out);
                Ok(None)
            }
            Cancel::Revert if self.is_revertible_restart(deployment, now.level) => {
                // A refusal must change nothing.
                let mut reverted = self.clone();
                reverted.retarget_rollback(deployment.0);
                let rollback = reverted.revert(now, deployment.0, why, Created::Remove, out)?;
                *self = reverted;
                Ok(Some(rollback))
            }
            Cancel::Revert => self
                .revert(now, deployment.0, why, Created::Remove, out)
                .map(Some),
        }
    }

    /// Starts a deployment that restores everything that `deployment` changed.
    fn revert(
        &mut self,
        now: Context<'_>,
        deployment: u64,
        why: Arc<str>,
        created: Created,
        out: &mut Vec<Consequence>,
    ) -> Result<Deployed, ServiceRefusal> {
        let row = self.deployments.get(&deployment);
        let (before, groups) =
            row.map_or((&[][..], &[][..]), |row| (&row.before[..], &row.groups[..]));
        let changes = before.iter().filter_map(|(service, spec)| {
            let known = self.service(service).map(|row| row.version);
            let wanted = match spec {
                Some(spec) => Wanted::Spec(Box::new(self.rollback_target(service, spec))),
                None if known.is_none() || created == Created::Keep => return None,
                None => {
                    let own = self.service(service)?;
                    let has_older_data = self.volumes.stopped.taken_over(own.number).is_some();
                    match has_older_data || has_native_format(&own.spec) {
                        true => Wanted::stopping_at(now.level, &own.spec),
                        // Marathon's cancellation destroys the volumes that the deployment has created.
                        false => Wanted::Nothing,
                    }
                }
            };
            Some(ServiceChange {
                service: service.clone(),
                known,
                wanted,
            })
        });
        let order = ChangeSet {
            undoes: Some(why),
            ..ChangeSet::new(changes.collect(), groups.to_vec(), Others::Cancel)
        };
        self.change(now, order, out)
    }
}

#[cfg(test)]
mod tests {

    use std::time::Duration;

    use shoal_api::service::{Share, Trial};
    use shoal_api::{InstanceId, ServiceSpec};

    use super::*;
    use crate::services::ServicesCommand;
    use crate::services::tests::{World, id, spec};

    const WATCH: Duration = Duration::from_secs(10);

    #[test]
    fn a_slow_shutdown_does_not_miss_the_deadline() {
        let mut world = World::new(2);
        let with = |instances| ServiceSpec {
            trial: Trial {
                limit: Some(WATCH),
                ..Trial::default()
            },
            ..spec(instances, 1)
        };
        world.set(&[("/web", with(2))]).unwrap();
        assert_eq!(world.place().len(), 2);
        world.pass(WATCH);
        let change = ServiceChange {
            service: id("/web"),
            known: world.services.service(&id("/web")).map(|row| row.version),
            wanted: Wanted::Spec(Box::new(with(1))),
        };
        let command = ServicesCommand::Change {
            changes: vec![change],
            groups: Vec::new(),
            others: Others::Respect,
        };
        let mut kills = Vec::new();
        let deployed = world
            .services
            .apply(world.now.with(&world.agents), command, &mut kills);
        let deployment = deployed.unwrap().unwrap().deployment;
        world.pass(WATCH);
        let row = world.services.deployment(deployment).unwrap();
        assert!(row.runs() && row.paused.is_none());
        let row = world.services.service(&id("/web")).unwrap();
        assert_eq!(row.spec.instances, 1);
    }

    #[test]
    fn a_rollback_keeps_the_instances_that_were_not_updated() {
        let with = |config| ServiceSpec {
            trial: Trial {
                stops: vec![Share::Count(1)],
                ..Trial::default()
            },
            ..spec(3, config)
        };
        let all = |world: &World| -> Vec<InstanceId> {
            let row = world.services.service(&id("/web")).unwrap();
            let all = world.services.instances_of(row.number);
            all.map(|(one, _)| one).collect()
        };
        for is_cancelled in [true, false] {
            let mut world = World::new(2);
            world.set(&[("/web", with(1))]).unwrap();
            assert_eq!(world.place().len(), 3);
            world.pass(WATCH);
            let old = all(&world);
            let deployed = world.set(&[("/web", with(2))]).unwrap();
            assert_eq!(world.claim().len(), 1);
            assert_eq!(all(&world).len(), 4);
            let back = ServiceChange {
                service: id("/web"),
                known: world.services.service(&id("/web")).map(|row| row.version),
                wanted: Wanted::Spec(Box::new(with(1))),
            };
            let command = match is_cancelled {
                true => ServicesCommand::Cancel {
                    deployment: deployed.unwrap().deployment,
                    how: Cancel::Revert,
                },
                false => ServicesCommand::Change {
                    changes: vec![back],
                    groups: Vec::new(),
                    others: Others::Cancel,
                },
            };
            let undone = world.apply(command).unwrap().unwrap().deployment;
            assert!(world.place().is_empty(), "nothing is missing");
            assert_eq!(all(&world), old);
            assert!(!world.services.deployment(undone).unwrap().runs());
        }
    }

    #[test]
    fn batches_follow_each_other() {
        let mut world = World::new(4);
        let with = |config| ServiceSpec {
            trial: Trial {
                batch: Some(Share::Count(3)),
                watch: WATCH,
                ..Trial::default()
            },
            ..spec(7, config)
        };
        world.set(&[("/web", with(1))]).unwrap();
        world.place();
        world.pass(WATCH);
        let deployed = world.set(&[("/web", with(2))]).unwrap();
        let deployment = deployed.unwrap().deployment;
        for batch in [3, 3, 1] {
            assert_eq!(world.place().len(), batch);
            world.pass(WATCH / 2);
            assert!(
                world.place().is_empty(),
                "the previous batch is within its watch time"
            );
            assert!(!world.services.awaits_promotion(deployment));
            world.pass(WATCH / 2);
        }
        assert!(!world.services.deployment(deployment).unwrap().runs());
    }
}
