//! Takes the scheduled snapshots of one group of volumes in one generation.

use std::cmp::Reverse;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::de::DeserializeOwned;
use shoal_agent_shell::runtime::AgentHandle;
use shoal_api::NodeId;
use shoal_api::site_volumes::VolumeGroup;
use shoal_client::copy::{CopyError, FREEZE, Failure, Offer, Pass, Progress, Snapshot, Source};
use shoal_host::telemetry::metrics::{catalogue, counter, gauge};
use shoal_host::{clock, entropy};
use shoal_serve_core::state::Api;
use shoal_site::plan::Member;
use shoal_site::{MemberState, View};
use tokio::task::{JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use super::call::{Action, Call, Claim};
use super::holder;
use super::retention::{expired, has_same_volumes};
use super::timing::Interval;
use crate::limits;

pub(super) struct Owner {
    api: Arc<Api>,
    window: AgentHandle,
    source: Source,
    /// What all its snapshots have in common.
    template: Snapshot,
    every: Interval,
    keep: u32,
    /// Whether the schedule has been aligned with the snapshots that exist.
    has_resumed: bool,
    /// The neighbour of the last final pass, if that failed.
    avoided: Option<Member>,
}

/// What the members answered about a series.
#[derive(Default)]
struct Survey {
    /// The neighbours that answered.
    candidates: Vec<Member>,
    /// The snapshots with their holders, oldest first. `None` is this agent.
    held: Vec<(Option<Member>, Snapshot)>,
    errors: Vec<String>,
}

impl Owner {
    /// `None` if the group has no volume.
    pub fn new(api: &Arc<Api>, window: &AgentHandle, group: &VolumeGroup) -> Option<Owner> {
        let (paths, volumes): (Vec<_>, Vec<_>) = group.contents().into_iter().unzip();
        let origin = |label: &str| Some(group.generation(label.split_once(':')?.0)?.origin);
        let template = Snapshot {
            series: super::series(group).to_owned(),
            owner: volumes.first()?.owner.clone(),
            source: window.info.name.to_string(),
            generation: group.newest()?.rank(),
            origins: paths.iter().map(|it| origin(it).unwrap_or(0)).collect(),
            paths,
            keep_at_least: group.thins.then_some(group.keep),
            ..Snapshot::default()
        };
        Some(Owner {
            api: Arc::clone(api),
            window: window.clone(),
            source: Source::Volumes(volumes),
            template,
            every: Interval(Duration::from_millis(group.every_ms)),
            keep: group.keep,
            has_resumed: false,
            avoided: None,
        })
    }

    pub async fn run(mut self) {
        let mut failures = 0;
        loop {
            let result = self.round().await;
            let series = &self.template.series;
            self.window
                .trash
                .inventory
                .set_failure(series, result.clone().err());
            let wait = match result {
                Ok(wait) => {
                    failures = 0;
                    wait
                }
                Err(error) => {
                    counter(&catalogue::VOLUME_COPIES, &["snapshot", "failed"]).increment(1);
                    tracing::warn!(series, error, "a scheduled snapshot failed");
                    failures += 1;
                    self.every.after_failure(failures - 1)
                }
            };
            sleep(wait).await;
        }
    }

    /// Takes a snapshot if one is due, and returns the time until the next.
    async fn round(&mut self) -> Result<Duration, String> {
        let start = Instant::now();
        let mut survey = self.survey().await;
        let latest = survey.held.iter().rfind(|(_, it)| {
            it.generation == self.template.generation && has_same_volumes(it, &self.template)
        });
        let taken = latest.map(|(_, it)| it.taken);
        let (trash, source) = (self.window.trash.clone(), self.source.clone());
        match on_disk(move || trash.origin(&source).map(drop)).await {
            // No task has used the volumes yet.
            Err(error) if error.kind == Failure::NotFound && taken.is_none() => {
                return Ok(limits::SNAPSHOT_RETRY);
            }
            located => located.map_err(|it| it.message)?,
        }
        if !self.has_resumed && !survey.candidates.is_empty() {
            self.has_resumed = true;
            let mut wait = self.every.after_restart(taken, now());
            // A new service gets time to initialize its data.
            if survey.held.is_empty() && self.template.generation == Default::default() {
                wait = self.every.0.min(shoal_controllers::limits::SNAPSHOT_DELAY);
            }
            if self.window.status.borrow().doubts_clock {
                wait = wait.min(limits::SNAPSHOT_RETRY_MOST);
            }
            if !wait.is_zero() {
                return Ok(wait);
            }
        }
        self.rank(&mut survey);
        let new = self.store(&survey).await?;
        counter(&catalogue::VOLUME_COPIES, &["snapshot", "ok"]).increment(1);
        gauge(&catalogue::VOLUME_FROZEN, &[]).set(new.frozen_ms as f64 / 1000.0);
        tracing::info!(
            id = new.id,
            name = new.owner.service,
            frozen_ms = new.frozen_ms,
            "took a snapshot of volumes"
        );
        for (member, old) in expired(&survey.held, &new, self.keep) {
            if let Err(error) = self.delete(member.as_ref(), old.id.clone()).await {
                tracing::warn!(id = old.id, %error, "cannot delete an old snapshot");
            }
        }
        Ok(self.every.after_success(start.elapsed()))
    }

    async fn survey(&self) -> Survey {
        let (mut survey, mut asked) = (Survey::default(), JoinSet::new());
        for member in self.neighbours() {
            let (api, call) = (Arc::clone(&self.api), self.call(Action::List));
            asked.spawn(async move {
                let listed = timeout(
                    limits::SNAPSHOT_LISTING,
                    call.send::<Vec<Snapshot>>(&api, &member),
                )
                .await;
                (member, listed.unwrap_or_else(|_| Err(silent())))
            });
        }
        let (window, claim) = (self.window.clone(), self.claim());
        for own in on_disk(move || holder::list(&window, &claim))
            .await
            .unwrap_or_default()
        {
            survey.held.push((None, own));
        }
        while let Some(Ok((member, listed))) = asked.join_next().await {
            match listed {
                Ok(held) => {
                    survey
                        .held
                        .extend(held.into_iter().map(|it| (Some(member.clone()), it)));
                    survey.candidates.push(member);
                }
                Err(error) => survey.errors.push(format!("{}: {error}", member.name)),
            }
        }
        survey.held.sort_by_key(|(_, it)| it.order());
        survey.errors.sort();
        survey
    }

    /// The other members that are up.
    fn neighbours(&self) -> Vec<Member> {
        let Some(view) = self.window.site.borrow().clone() else {
            return Vec::new();
        };
        let mut all = view.plan.members.clone();
        all.retain(|it| NodeId::from(it.node) != view.node && state(&view, it) == MemberState::Up);
        all
    }

    /// Puts the best candidate first: on another machine, and with the newest snapshot to build on.
    fn rank(&self, survey: &mut Survey) {
        let (own, held) = (&self.window.info, &survey.held);
        survey.candidates.sort_by_key(|member| {
            let newest = held
                .iter()
                .rposition(|(holder, _)| holder.as_ref() == Some(member));
            // Spreads the snapshots of different owners over equal candidates.
            let distance = NodeId::from(member.node).0.wrapping_sub(own.node.0);
            (
                self.avoided.as_ref() == Some(member),
                *member.host == *own.http.host,
                Reverse(newest),
                distance,
            )
        });
    }

    /// Commits a snapshot on the first candidate that accepts it.
    async fn store(&mut self, survey: &Survey) -> Result<Snapshot, String> {
        let floor = survey
            .held
            .iter()
            .map(|(_, it)| it.serial)
            .max()
            .unwrap_or(0);
        let mut errors = survey.errors.clone();
        'candidates: for member in &survey.candidates {
            let mut about = self.template.clone();
            about.id = format!("{:012x}", entropy::bits() >> 80);
            about.serial = floor;
            let mut passes = vec![Pass::Final, Pass::Early, Pass::Early];
            while let Some(pass) = passes.pop() {
                let error = match self.pass(member, &mut about, pass).await {
                    Ok(done) => {
                        passes.retain(|it| *it == Pass::Final || done.was_bulk());
                        continue;
                    }
                    Err(error) => error,
                };
                errors.push(format!("{}: {error}", member.name));
                // The freeze may have taken too long, and must not be repeated for each neighbour.
                if pass == Pass::Final && error.kind == Failure::Failed {
                    self.avoided = Some(member.clone());
                    break 'candidates;
                }
                continue 'candidates;
            }
            self.avoided = None;
            return Ok(about);
        }
        Err(match errors.is_empty() {
            true => "no other agent of the site is up".to_owned(),
            false => format!("cannot copy to {}", errors.join("; ")),
        })
    }

    async fn pass(
        &self,
        to: &Member,
        about: &mut Snapshot,
        pass: Pass,
    ) -> Result<Progress, CopyError> {
        let worker = self.api.copies(&self.window);
        if pass == Pass::Final {
            let (worker, floor) = (Arc::clone(worker), about.serial);
            about.serial = on_disk(move || worker.serials.issue(floor)).await?;
        }
        about.taken = now();
        let offer = Offer {
            source: self.source.clone(),
            pass,
            freeze: Some(FREEZE),
        };
        let ticket = worker.tickets.issue(Instant::now(), offer)?;
        let done: Progress = self
            .ask(to, Action::Pull(Box::new(about.clone()), pass, ticket))
            .await?;
        (about.size_bytes, about.frozen_ms) = (done.total_bytes, done.frozen_ms);
        Ok(done)
    }

    async fn delete(&self, from: Option<&Member>, id: String) -> Result<(), CopyError> {
        let Some(member) = from else {
            let (window, claim) = (self.window.clone(), self.claim());
            return on_disk(move || holder::delete(&window, &claim, &id)).await;
        };
        let deleted = timeout(
            limits::NEIGHBOUR_RESPONSE,
            self.ask::<()>(member, Action::Delete(id)),
        )
        .await;
        deleted.unwrap_or_else(|_| Err(silent()))
    }

    /// Gives up as soon as the member is down.
    async fn ask<T: DeserializeOwned>(
        &self,
        member: &Member,
        action: Action,
    ) -> Result<T, CopyError> {
        let mut site = self.window.site.clone();
        let lost = async {
            let is_down = |view: &Option<Arc<View>>| {
                view.as_ref()
                    .is_none_or(|it| state(it, member) == MemberState::Down)
            };
            drop(site.wait_for(is_down).await);
        };
        tokio::select! {
            result = self.call(action).send::<T>(&self.api, member) => result,
            () = lost => Err(silent()),
        }
    }

    fn call(&self, action: Action) -> Call {
        let claim = self.claim();
        Call { claim, action }
    }

    fn claim(&self) -> Claim {
        Claim {
            owner: self.window.info.node,
            series: self.template.series.clone(),
            generation: self.template.generation,
        }
    }
}

fn state(view: &View, member: &Member) -> MemberState {
    let found = view
        .members
        .iter()
        .find(|it| it.node == NodeId::from(member.node));
    found.map_or(MemberState::Down, |it| it.state)
}

fn silent() -> CopyError {
    Failure::Unavailable.error("it does not respond").into()
}

/// In seconds since 1970.
fn now() -> u64 {
    clock::calendar().as_seconds() as u64
}

async fn on_disk<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, CopyError> {
    Ok(spawn_blocking(work).await.map_err(io::Error::from)??)
}
