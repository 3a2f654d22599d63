//! Declines, which nothing waits for: they ride what is written anyway, and offers that come back as
//! they went go out again in the same entry. Both is what keeps a quiet cluster's disks quiet.

use std::time::Duration;

use shoal_api::call::Filters;
use shoal_api::{FrameworkId, Instant, OfferId, StreamId};
use shoal_ledger::{Command, Module};
use shoal_offers::allocator::NewOffer;
use shoal_offers::{Offers, OffersCommand};

use crate::limits;
use crate::master::Master;
use crate::proposals::{Decision, Waiter};
use crate::state::LedgerCommand;

/// How long a decline may wait for another command to ride with. Ours.
const WAIT: Duration = Duration::from_secs(1);
/// The same while only one framework wants offers, at most, and in one role. Nobody else could be offered what it gives
/// back, so it waits until the framework's own filter is over, and the offers are made again by the same entry.
const WAIT_ALONE: Duration = Duration::from_secs(10);
/// Offers that were made together are declined within this time, and go out again together. Ours.
const TOGETHER: Duration = Duration::from_millis(200);
/// How often declines that came apart wait for the last of them, so that what was offered apart is offered together
/// from then on. Ours: each time costs a framework seconds, and each rhythm costs every disk a page per round.
const GATHER: Duration = Duration::from_secs(60);
/// Declines that a leader looks at for offers to repeat: more are no quiet. Ours: some frameworks decline one by one.
const REPEATED: usize = 64;

/// A framework gave offers back, and was answered.
#[derive(Debug)]
pub(crate) struct Decline {
    pub(crate) framework: FrameworkId,
    pub(crate) stream: StreamId,
    pub(crate) offers: Vec<OfferId>,
    pub(crate) filters: Filters,
}

/// A decline that waits.
#[derive(Debug)]
struct Waiting {
    since: Instant,
    /// When it has waited long enough.
    over: Instant,
    decline: Decline,
}

/// Declines that wait.
#[derive(Debug, Default)]
pub(crate) struct Lazy {
    waiting: Vec<Waiting>,
    /// When to look at them.
    due: Option<Instant>,
    /// All are to go then.
    hurried: bool,
    /// When some began to wait for others the last time.
    gathered: Option<Instant>,
}

impl Lazy {
    /// Whether no more may wait: a caller is then told when its command is written.
    pub(crate) fn is_full(&self) -> bool {
        self.waiting.len() >= limits::LAZY
    }

    /// Whether some have waited long enough.
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.due.is_some_and(|due| due <= now)
    }

    /// An entry was written. If more than offers went and came back, the cluster is not quiet: what waits need not
    /// wait longer.
    pub(crate) fn hurry(&mut self, now: Instant, entry: &[Command]) {
        if self.due.is_some() && !self.hurried && !entry.iter().all(is_quiet) {
            self.hurried = true;
            self.due = Some(now);
        }
    }

    /// Until when those that are over wait for the others that come back soon, if it is time for that again.
    fn gather(&mut self, now: Instant) -> Option<Instant> {
        if self.gathered.is_some_and(|at| now < at + GATHER) {
            return None;
        }
        let refused = |next: &&Waiting| next.decline.filters.refuse <= WAIT_ALONE;
        let back = || self.waiting.iter().filter(refused);
        let last = back().map(|next| next.over).max()?;
        let longest = back().map(|next| last.since(next.since)).max()?;
        if last <= now || longest > WAIT_ALONE {
            return None;
        }
        self.gathered = Some(now);
        Some(last)
    }
}

/// Whether a command is of those that are all there is where nothing happens: offers go out, and are given back.
fn is_quiet(command: &Command) -> bool {
    command.module == Offers::NUMBER && OffersCommand::is_offering(&command.body)
}

impl Master {
    /// Keeps a decline of a stream that this master holds.
    pub(crate) fn decline_lazily(&mut self, decline: Decline) {
        let since = self.now;
        let (over, due) = match self.wanting() {
            0 | 1 => {
                let over = since + decline.filters.refuse.clamp(WAIT, WAIT_ALONE);
                (over, over + TOGETHER)
            }
            _ => (since + WAIT, since + WAIT),
        };
        self.lazy.waiting.push(Waiting {
            since,
            over,
            decline,
        });
        self.lazy.due = Some(self.lazy.due.map_or(due, |first| first.min(due)));
    }

    /// In how many roles frameworks want offers; two stand for more. What is refused in one role is offered in another.
    fn wanting(&self) -> usize {
        let frameworks = self.state.offers.frameworks();
        frameworks
            .filter(|(_, row)| row.wants_offers())
            .flat_map(|(_, row)| row.info.roles.difference(&row.suppressed))
            .take(2)
            .count()
    }

    /// Submits those that have waited long enough; all, where others could be offered what they give back.
    pub(crate) fn flush_due(&mut self) {
        if self.lazy.hurried || self.wanting() > 1 {
            self.flush_lazy();
            return;
        }
        let now = self.now;
        if let Some(last) = self.lazy.gather(now) {
            self.lazy.due = Some(last);
            return;
        }
        let waiting = std::mem::take(&mut self.lazy.waiting).into_iter();
        let (over, rest): (Vec<_>, Vec<_>) = waiting.partition(|next| next.over <= now);
        let declines = Vec::from_iter(over.iter().map(|next| &next.decline));
        let is_repeated = declines.iter().all(|it| it.filters.refuse <= WAIT_ALONE)
            && self.repeat_offers(&declines);
        if !is_repeated {
            self.submit_declines(over);
        }
        let first = rest.iter().map(|next| next.over).min();
        self.lazy.due = first.map(|first| first + TOGETHER);
        self.lazy.waiting = rest;
    }

    /// Submits all that wait.
    pub(crate) fn flush_lazy(&mut self) {
        self.lazy.due = None;
        self.lazy.hurried = false;
        let all = std::mem::take(&mut self.lazy.waiting);
        self.submit_declines(all);
    }

    /// A filter counts from the call, so the wait is taken off.
    fn submit_declines(&mut self, declines: Vec<Waiting>) {
        for Waiting { since, decline, .. } in declines {
            let waited = self.now.since(since);
            let refuse = decline.filters.refuse.saturating_sub(waited);
            let command = OffersCommand::Declined {
                framework: decline.framework,
                stream: decline.stream,
                offers: decline.offers,
                filters: Filters { refuse },
            };
            self.submit(LedgerCommand::Offers(command), Waiter::Fact);
        }
    }

    /// As leader of a quiet cluster: offers that the only framework which wants any gives back, and does
    /// not refuse any longer, are made to it again by the entry that takes them back.
    pub(crate) fn offer_again(&mut self) {
        let Some(offers) = self.repeated() else {
            return;
        };
        self.stats.offers += offers.len() as u64;
        let command = LedgerCommand::Offers(OffersCommand::OffersMade { offers });
        self.decide(command, Decision::Other);
    }

    /// The offers to repeat, if that is all there is to do.
    fn repeated(&self) -> Option<Vec<NewOffer>> {
        let waiting = self.lead.as_ref()?.queue.lonely(REPEATED)?;
        let mut offers = Vec::new();
        for forwarded in waiting {
            if !OffersCommand::is_decline(&forwarded.body) {
                return None;
            }
            let command = LedgerCommand::decode(forwarded.module, &forwarded.body)?;
            let LedgerCommand::Offers(OffersCommand::Declined {
                framework,
                stream,
                offers: declined,
                filters,
            }) = command
            else {
                return None;
            };
            let row = self.state.offers.check_stream(&framework, stream).ok()?;
            if !filters.refuse.is_zero() || !row.wants_offers() {
                return None;
            }
            for id in declined {
                offers.push(self.as_it_went(&framework, id)?);
            }
        }
        (!offers.is_empty() && self.wanting() == 1).then_some(offers)
    }

    /// An offer to be made again: it must be all that its agent has to offer.
    pub(crate) fn as_it_went(&self, framework: &FrameworkId, id: OfferId) -> Option<NewOffer> {
        let offer = &self.state.offers.offer(id)?.offer;
        let agent = self.state.offers.agent(offer.agent)?;
        let whole = agent.free.is_empty() && self.state.offers.offers_on(offer.agent).count() == 1;
        (whole && offer.framework == *framework).then(|| NewOffer {
            framework: framework.clone(),
            role: offer.role.clone(),
            agent: offer.agent,
            resources: offer.resources.clone(),
        })
    }
}
