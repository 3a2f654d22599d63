//! Defers declines, so that an idle cluster rarely writes to disk.
//!
//! A decline is acknowledged at once, and shares the entry of the next command. An offer that returns unchanged can be
//! made again in that same entry.

use std::time::Duration;

use shoal_api::call::Filters;
use shoal_api::offer::Offer;
use shoal_api::{FrameworkId, Instant, OfferId, StreamId};
use shoal_ledger::{Command, Module};
use shoal_offers::allocator::NewOffer;
use shoal_offers::{Offers, OffersCommand};

use super::Replica;
use crate::ledger::state::{LedgerCommand, State};
use crate::limits;

/// How long a decline waits for another command. Ours.
const WAIT: Duration = Duration::from_secs(1);
/// The longest wait while at most one framework wants offers, in one role. No other could use the resources, so the
/// decline waits until its filter expires, and one entry both declines and repeats the offers. Ours.
const WAIT_ALONE: Duration = Duration::from_secs(10);
/// Offers of one batch are declined within this time, and are repeated as one batch. Ours.
const BATCH_WINDOW: Duration = Duration::from_millis(200);
/// How often staggered declines wait for the last one, which merges their offers into one batch. Ours: each merge
/// delays a framework by seconds, but each separate batch costs every disk a page per round.
const MERGE_INTERVAL: Duration = Duration::from_secs(60);

/// A DECLINE call that is acknowledged but not submitted.
#[derive(Debug)]
pub(crate) struct Decline {
    pub(crate) framework: FrameworkId,
    pub(crate) stream: StreamId,
    pub(crate) offers: Vec<OfferId>,
    pub(crate) filters: Filters,
}

impl Decline {
    pub(crate) fn into_command(self) -> OffersCommand {
        OffersCommand::Declined {
            framework: self.framework,
            stream: self.stream,
            offers: self.offers,
            filters: self.filters,
        }
    }
}

#[derive(Debug)]
struct Waiting {
    since: Instant,
    /// The end of its wait.
    expires: Instant,
    decline: Decline,
}

/// The deferred declines.
///
/// # Invariants
/// - at most [`limits::LAZY`] are deferred.
#[derive(Debug, Default)]
pub(crate) struct DeferredDeclines {
    waiting: Vec<Waiting>,
    /// The time of the next check.
    due: Option<Instant>,
    /// Whether that check submits all of them.
    flushes_all: bool,
    /// When staggered declines were last merged.
    merged_at: Option<Instant>,
}

impl DeferredDeclines {
    /// Whether the limit is reached. Further declines are acknowledged after their commit.
    pub(crate) fn is_full(&self) -> bool {
        self.waiting.len() >= limits::LAZY
    }

    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.due.is_some_and(|due| due <= now)
    }

    /// Ends the wait if an applied entry holds more than offers and declines, because the cluster is then not idle.
    pub(crate) fn entry_applied(&mut self, now: Instant, entry: &[Command]) {
        if self.due.is_some() && !self.flushes_all && !entry.iter().all(is_offer_traffic) {
            self.flushes_all = true;
            self.due = Some(now);
        }
    }

    /// If a merge is due, the time until which expired declines wait for the others with short filters.
    fn merge_until(&mut self, now: Instant) -> Option<Instant> {
        if self.merged_at.is_some_and(|at| now < at + MERGE_INTERVAL) {
            return None;
        }
        let refused = |next: &&Waiting| next.decline.filters.refuse <= WAIT_ALONE;
        let back = || self.waiting.iter().filter(refused);
        let last = back().map(|next| next.expires).max()?;
        let longest = back().map(|next| last.since(next.since)).max()?;
        if last <= now || longest > WAIT_ALONE {
            return None;
        }
        self.merged_at = Some(now);
        Some(last)
    }
}

/// Whether a command only makes or declines offers, as in an idle cluster.
fn is_offer_traffic(command: &Command) -> bool {
    command.module == Offers::NUMBER && OffersCommand::is_offering(&command.body)
}

impl Replica {
    /// Defers a decline on a stream that this master holds.
    pub(crate) fn defer_decline(&mut self, decline: Decline) {
        debug_assert!(!self.declines.is_full());
        let since = self.now;
        let (expires, due) = match roles_wanting_offers(&self.state) {
            0 | 1 => {
                let expires = since + decline.filters.refuse.clamp(WAIT, WAIT_ALONE);
                (expires, expires + BATCH_WINDOW)
            }
            _ => (since + WAIT, since + WAIT),
        };
        self.declines.waiting.push(Waiting {
            since,
            expires,
            decline,
        });
        self.declines.due = Some(self.declines.due.map_or(due, |first| first.min(due)));
    }

    /// Submits the expired declines unless `repeat` has offered their resources again. Submits all if another role
    /// wants offers.
    pub(crate) fn flush_due_declines(
        &mut self,
        repeat: impl FnOnce(&mut Replica, &[&Decline]) -> bool,
    ) {
        if self.declines.flushes_all || roles_wanting_offers(&self.state) > 1 {
            self.flush_declines();
            return;
        }
        let now = self.now;
        if let Some(last) = self.declines.merge_until(now) {
            self.declines.due = Some(last);
            return;
        }
        let waiting = std::mem::take(&mut self.declines.waiting).into_iter();
        let (expired, rest): (Vec<_>, Vec<_>) = waiting.partition(|next| next.expires <= now);
        let declines = Vec::from_iter(expired.iter().map(|next| &next.decline));
        let is_repeated =
            declines.iter().all(|it| it.filters.refuse <= WAIT_ALONE) && repeat(self, &declines);
        if !is_repeated {
            self.submit_declines(expired);
        }
        let first = rest.iter().map(|next| next.expires).min();
        self.declines.due = first.map(|first| first + BATCH_WINDOW);
        self.declines.waiting = rest;
    }

    /// Submits all deferred declines.
    pub(super) fn flush_declines(&mut self) {
        self.declines.due = None;
        self.declines.flushes_all = false;
        let all = std::mem::take(&mut self.declines.waiting);
        self.submit_declines(all);
    }

    /// A filter starts at the call, so the time spent waiting is subtracted.
    fn submit_declines(&mut self, declines: Vec<Waiting>) {
        for mut it in declines {
            let refuse = &mut it.decline.filters.refuse;
            *refuse = refuse.saturating_sub(self.now.since(it.since));
            let command = it.decline.into_command();
            self.submit_fact(LedgerCommand::Offers(command));
        }
    }
}

/// The number of framework roles that want offers, up to 2. Resources that one role declines are offered to
/// another.
pub(crate) fn roles_wanting_offers(state: &State) -> usize {
    let frameworks = state.offers.frameworks();
    frameworks
        .filter(|(_, row)| row.wants_offers())
        .flat_map(|(_, row)| row.info.roles.difference(&row.suppressed))
        .take(2)
        .count()
}

/// A copy of an offer to make again, provided that it holds all unallocated resources of its agent.
pub(crate) fn repeatable_offer(
    state: &State,
    framework: &FrameworkId,
    id: OfferId,
) -> Option<NewOffer> {
    let offer = &state.offers.offer(id)?.offer;
    let agent = state.offers.agent(offer.agent)?;
    let whole = agent.free.is_empty() && state.offers.offers_on(offer.agent).count() == 1;
    (whole && offer.framework == *framework).then(|| without_id(offer))
}

pub(crate) fn without_id(offer: &Offer) -> NewOffer {
    NewOffer {
        framework: offer.framework.clone(),
        role: offer.role.clone(),
        agent: offer.agent,
        resources: offer.resources.clone(),
    }
}
