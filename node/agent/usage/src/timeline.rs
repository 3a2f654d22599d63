//! Places the boots of a machine on the calendar.
//!
//! The latest clock of a boot dates all of its samples, so a clock that is corrected also corrects the past. Boots
//! cannot overlap, which places one whose clock was never right: after its predecessor, and before its successor.

use std::collections::BTreeMap;

use crate::batch::Header;
use crate::limits;
use crate::reading::{Clock, minute_of};

const SAMPLE: i64 = limits::SAMPLE.as_secs() as i64;

/// The recorded part of each boot, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Timeline(Vec<Header>);

impl Timeline {
    /// Adds the next batch.
    pub fn push(&mut self, header: Header) {
        match self.0.last_mut() {
            Some(boot) if boot.boot == header.boot => {
                (boot.epoch, boot.last) = (header.epoch, header.last);
            }
            Some(_) | None => self.0.push(header),
        }
    }

    /// The calendar time of each boot. That of the current one follows from `clock` alone.
    pub fn epochs(mut self, clock: Clock) -> BTreeMap<u64, i64> {
        let minute = minute_of(clock.uptime);
        self.push(Header {
            boot: clock.boot,
            epoch: clock.epoch(),
            first: minute,
            last: minute,
            millis: 0,
        });
        let mut boots = self.0;
        for at in 1..boots.len() - 1 {
            // A predecessor that ends in the future had the wrong clock itself.
            if time_of(boots[at - 1].epoch, boots[at - 1].last) <= clock.time {
                boots[at].epoch += overlap(&boots[at - 1], &boots[at]);
            }
        }
        for at in (1..boots.len()).rev() {
            boots[at - 1].epoch -= overlap(&boots[at - 1], &boots[at]);
        }
        boots.iter().map(|it| (it.boot, it.epoch)).collect()
    }
}

/// The seconds by which two boots must move apart.
fn overlap(earlier: &Header, later: &Header) -> i64 {
    let seconds = time_of(earlier.epoch, earlier.last) + SAMPLE - time_of(later.epoch, later.first);
    // The last and the first sample of a quick reboot cover only parts of their minutes.
    if seconds > 2 * SAMPLE { seconds } else { 0 }
}

/// The middle of a minute of uptime, on the calendar.
pub(crate) fn time_of(epoch: i64, minute: u32) -> i64 {
    epoch + i64::from(minute) * SAMPLE + SAMPLE / 2
}
