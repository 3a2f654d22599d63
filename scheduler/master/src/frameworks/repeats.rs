//! Repeats a declined offer without a write, while its framework is the only one that wants offers.
//!
//! The offer stays in the ledger. The master that holds the stream sends it again under an alias, because frameworks
//! expect a new id, and translates that alias in calls and notices. This keeps an idle cluster's disks idle.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::call::Call;
use shoal_api::notice::Notice;
use shoal_api::offer::Offered;
use shoal_api::{FormatLevel, FrameworkId, OfferId, StreamId};
use shoal_offers::allocator::limits::HOARDING_TIMEOUT;

use super::Frameworks;
use crate::replication::Replica;
use crate::replication::declines::{Decline, repeatable_offer};

/// An alias is the offer's number plus a multiple of this.
const ALIAS_STEP: u64 = 1_000_000_000_000_000;
/// The multiple that no alias has. It replaces an id that the framework has already answered.
const SPENT: u64 = 9_999;
/// The age up to which an offer is repeated. An older one could be mistaken for a hoarded one.
const OLDEST: Duration = Duration::from_secs(120);

const _: () = assert!(OLDEST.as_secs() + 15 < HOARDING_TIMEOUT.as_secs());

/// How often each offer of a stream was repeated.
#[derive(Debug, Default)]
pub(crate) struct Aliases(BTreeMap<OfferId, u64>);

fn numbered(id: OfferId, repeat: u64) -> OfferId {
    OfferId {
        number: id.number % ALIAS_STEP + repeat * ALIAS_STEP,
        ..id
    }
}

impl Aliases {
    /// The id under which the framework knows an offer.
    pub(crate) fn outward(&self, id: OfferId) -> OfferId {
        self.0.get(&id).map_or(id, |repeat| numbered(id, *repeat))
    }

    fn inward(&self, id: OfferId) -> OfferId {
        let original = numbered(id, 0);
        match self.outward(original) {
            current if current == id => original,
            _ if id == original => numbered(id, SPENT),
            _ => id,
        }
    }
}

impl Frameworks {
    /// Replaces aliases in a call. A master that does not hold the stream accepts any alias of an offer.
    pub(crate) fn resolve_aliases(
        &self,
        framework: &FrameworkId,
        stream: StreamId,
        call: &mut Call,
    ) {
        let conn = self.streams.conn_of(framework, stream);
        let held = conn.and_then(|conn| self.streams.get(conn));
        let resolve = |id: &mut OfferId| {
            *id = held.map_or(numbered(*id, 0), |held| held.aliases.inward(*id));
        };
        if let Call::Accept { offers, .. } | Call::Operate { offers, .. } = call {
            offers.iter_mut().flatten().for_each(resolve);
        } else if let Call::Decline { offers, .. } = call {
            offers.iter_mut().for_each(resolve);
        }
    }

    /// Repeats the offers of declines whose filters have expired. If any of them must be written, it repeats none and
    /// returns false, so that all share one entry.
    pub(crate) fn repeat_offers(&mut self, replica: &mut Replica, declines: &[&Decline]) -> bool {
        let Some(first) = declines.first() else {
            return false;
        };
        let conn = self.streams.conn_of(&first.framework, first.stream);
        let (Some(conn), Some(mut offers)) = (conn, repeatable(replica, declines)) else {
            return false;
        };
        let Some(aliases) = self.streams.aliases_mut(conn) else {
            return false;
        };
        aliases
            .0
            .retain(|id, _| replica.state.offers.offer(*id).is_some());
        for offered in &mut offers {
            let id = &mut std::sync::Arc::make_mut(&mut offered.offer).id;
            *aliases.0.entry(*id).or_default() += 1;
            *id = aliases.outward(*id);
        }
        replica.stats.offers += offers.len() as u64;
        replica.send_notice(conn, Notice::Offers(offers));
        true
    }
}

fn repeatable(replica: &Replica, declines: &[&Decline]) -> Option<Vec<Offered>> {
    let (rows, first) = (&replica.state.offers, declines.first()?);
    let is_wanted = rows
        .check_stream(&first.framework, first.stream)
        .ok()?
        .wants_offers();
    let may_repeat = replica.state.level() > FormatLevel::FIRST
        && replica.config.tuning.offer_timeout.is_none()
        && replica.status.leader.is_some();
    if !is_wanted || !may_repeat || declines.iter().any(|it| it.stream != first.stream) {
        return None;
    }
    let time = replica.state.charter.time() + replica.now.since(replica.applied_at);
    let mut offers = BTreeMap::new();
    for id in declines.iter().flat_map(|it| &it.offers) {
        repeatable_offer(&replica.state, &first.framework, *id)?;
        let row = rows
            .offer(*id)
            .filter(|row| time.since(row.made) < OLDEST)?;
        offers.insert(*id, rows.offered(row.offer.clone())?);
    }
    (!offers.is_empty()).then(|| offers.into_values().collect())
}
