//! The components of the data plane.

mod ingress;
mod networks;
mod ports;

use std::sync::LazyLock;

pub use ingress::Ingress;
pub use networks::Networks;
pub use ports::Ports;
use shoal_ingress::silent::SilentInstances;

use crate::component::{Component, Samples, Slot, slot};
use crate::samples::Mirror;

/// The unresponsive instances, which [`Ports`] probes and the [`Ingress`] avoids too. The set can
/// be global, because a data plane process serves only one agent.
static SILENT: LazyLock<SilentInstances> = LazyLock::new(SilentInstances::default);

/// All components, in the order in which they are configured.
pub(crate) fn all() -> Vec<Box<dyn Slot>> {
    vec![slot::<Networks>(), slot::<Ports>(), slot::<Ingress>()]
}

/// Starts the series of all components at zero on a node, so that a rate includes the first event.
pub fn register_metrics() {
    let mut samples = Samples::default();
    Ports::new().metrics(&mut samples);
    <Ingress as Component>::new().metrics(&mut samples);
    Mirror::default().export(samples);
}
