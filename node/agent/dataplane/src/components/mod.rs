//! The components of the data plane.

mod ingress;
mod networks;
mod ports;

pub use ingress::Ingress;
pub use networks::Networks;
pub use ports::Ports;

use crate::component::{Component, Samples, Slot, slot};
use crate::samples::Mirror;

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
