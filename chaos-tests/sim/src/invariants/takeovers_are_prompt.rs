//! Source: docs/internals/sites.md. A member counts as down once it has sent no note for `takeover_after` and gossip
//! does not call it alive, or no note for three times that. Standbys replace its instances within 6 s from then.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_api::{Instant, NodeId};

use super::picture::{MemberPicture, SitePicture};
use super::{Fact, Invariant, SiteEvent};

/// The invariant's name in reports.
pub const NAME: &str = "a takeover begins within 6 s after the neighbour counts as down";

const WITHIN: Duration = Duration::from_secs(6);

impl TakeoversArePrompt {
    /// From when all members of `part` count all others as down. `None` if there are no others.
    fn last_down(&self, site: &SitePicture, part: &[usize], after: Duration) -> Option<Instant> {
        let down = |member: &MemberPicture, other: usize| {
            let note = member.last_note[other];
            let alive = self.alive.get(&(member.node, other)).copied();
            (alive.unwrap_or_default()).clamp(note + after, note + 3 * after)
        };
        let others = (0..site.members.len()).filter(|other| !part.contains(other));
        let pairs = others.flat_map(|other| part.iter().map(move |at| (*at, other)));
        pairs
            .map(|(at, other)| down(&site.members[at], other))
            .max()
    }
}

#[derive(Debug, Default)]
pub(super) struct TakeoversArePrompt {
    /// When the gossip of a node last called a member alive.
    alive: BTreeMap<(NodeId, usize), Instant>,
}

impl Invariant for TakeoversArePrompt {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Site(site, SiteEvent::Tick) = fact else {
            return Ok(());
        };
        for member in &site.members {
            for other in (0..site.members.len()).filter(|other| member.sees_alive[*other]) {
                self.alive.insert((member.node, other), site.now);
            }
        }
        let quiet = site.now.since(site.disturbed.max(site.connected));
        let services = site.services.iter();
        for service in services.filter(|service| quiet >= service.after + WITHIN) {
            for part in site.parts() {
                let last = self.last_down(site, &part, service.after);
                if last.is_some_and(|last| last + WITHIN <= site.now) {
                    service.check_covered(&part)?;
                }
            }
        }
        Ok(())
    }
}
