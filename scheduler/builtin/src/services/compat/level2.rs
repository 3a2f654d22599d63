//! The snapshot layout and the apply rules of format level 2 that later levels replace.
//!
//! Release 0.2 writes both the trash labels and the services of dark sites as section 4/29, and seeds the row
//! hashes of both with its number. It reads the first such section as labels and the second as dark services.
//! So it can read a snapshot with a dark site only if section 4/30 lies between the two, which it does not ensure.
//! From level 3, the dark services are stored as section 4/31.

use shoal_api::{Feature, FormatLevel};
use shoal_ledger::{SectionId, Snapshot};

use crate::services::{Mark, section};

/// The section of the trash labels, and at level 2 also of the dark services.
pub const SHARED: SectionId = section(29);
/// The section of the dark services.
pub const DARK: SectionId = section(31);

/// Whether a snapshot stores the dark services as [`SHARED`].
pub fn shares_section(level: FormatLevel) -> bool {
    level == Feature::Rules3.last_level_without()
}

/// Moves the dark services of a level 2 snapshot to [`DARK`].
///
/// No chunk decodes as both tables: a dark service is one varint, and a label has at least three.
pub fn separate(snapshot: &mut Snapshot) {
    snapshot.separate::<(u64, Mark)>(SHARED, DARK);
}

/// Whether applying an unchanged definition leaves the orphans that an ended deployment was about to replace.
pub(crate) fn overlooks_held_orphans(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules3)
}

/// Whether a service stays an app or a pod permanently, and one with volumes keeps its resources.
pub(crate) fn fixes_containers(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules3)
}

/// Whether an instance keeps serving while its machine shuts down, and a reboot counts towards the backoff and the
/// limit of restarts.
pub(crate) fn ignores_shutdowns(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules3)
}

/// Whether a deployment waits neither for downloads nor for jobs.
pub(crate) fn has_no_gates(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules3)
}

/// Whether volumes never move, so that an update may have constraints that exclude their agent.
pub(crate) fn lacks_transfers(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules3)
}

/// Whether a restart that an operator reverts still replaces all instances.
pub(crate) fn completes_reverted_restarts(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules3)
}

/// Whether sites have no local overrides, and their tasks carry no previous release.
pub fn lacks_overrides(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules3)
}

/// Whether the ledger lacks a record of the agents on which instances fail.
pub(crate) fn ignores_failing_agents(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules3)
}

/// Whether every report of a running instance reconciles all instances of its service.
pub(crate) fn reconciles_all_progress(level: FormatLevel) -> bool {
    !level.supports(Feature::Rules3)
}
