//! Failure detection: SWIM's probes and suspicions, with Lifeguard's extensions.
//!
//! [`Swim`] wraps `foca`, which chooses the targets and sends direct and indirect pings. [`Prober`] adds the later
//! stages of a probe, and [`Suspicions`] decides when a suspect has failed. [`Health`] stretches the timeouts of
//! both. [`Witness`] serves the probes of other members, and [`BulkProbe`] finds forged members.

mod bulk_probe;
mod health;
mod probe;
mod suspicion;
mod swim;
mod witness;

pub(crate) use bulk_probe::BulkProbe;
pub(crate) use health::Health;
pub(crate) use probe::Prober;
pub(crate) use suspicion::{Suspicions, Timeout};
pub(crate) use swim::{Effects, Fired, Swim};
pub(crate) use witness::Witness;
