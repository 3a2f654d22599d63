//! The interface between the process and what runs in it.

use std::collections::BTreeMap;
use std::os::fd::OwnedFd;

use bytes::Bytes;
use prost::Message;

use crate::protocol::Report;
pub use crate::samples::Samples;

/// Sockets and devices that pass from one process to the next. A component must keep their names across releases.
pub type Descriptors = BTreeMap<String, OwnedFd>;

/// One part of the data plane. All methods run inside a tokio runtime, outside its worker threads.
pub trait Component: 'static {
    /// Its key in messages.
    const NAME: &str;
    /// Its desired state. The default turns it off.
    type Config: Message + Default;
    /// What it reports to the agent.
    type Status: Message + Default + PartialEq;

    /// Creates it, before its first configuration.
    fn new() -> Self;
    /// Reaches the desired state as far as possible. `inherited` is what the previous process handed over.
    fn apply(&mut self, config: &Self::Config, inherited: &mut Descriptors);
    /// Whether the same configuration should be applied again.
    fn needs_retry(&self) -> bool;
    /// Its current status.
    fn status(&self) -> Self::Status;
    /// Adds its gauges and the totals of its counters, which the agent exports.
    fn metrics(&self, _samples: &mut Samples) {}
    /// Stops taking new work, and returns what the next process needs to continue without a gap.
    fn hand_over(&mut self) -> Descriptors;
    /// Its open connections. After it is turned off or has handed over, it is dropped when it has none.
    fn connections(&self) -> usize {
        0
    }
}

/// The place of one component in the process, with encoded messages.
pub(crate) trait Slot {
    fn name(&self) -> &'static str;
    fn configure(&mut self, config: Bytes, inherited: Descriptors);
    fn tick(&mut self);
    fn report(&self, report: &mut Report);
    fn hand_over(&mut self) -> (Bytes, Descriptors);
    fn is_empty(&self) -> bool;
}

/// An empty slot for `C`.
pub(crate) fn slot<C: Component>() -> Box<dyn Slot> {
    Box::new(SlotOf::<C> {
        config: Bytes::new(),
        running: None,
    })
}

struct SlotOf<C> {
    config: Bytes,
    running: Option<C>,
}

impl<C: Component> SlotOf<C> {
    fn apply(&mut self, mut inherited: Descriptors) {
        match C::Config::decode(self.config.clone()) {
            Ok(config) => self
                .running
                .get_or_insert_with(C::new)
                .apply(&config, &mut inherited),
            Err(error) => {
                tracing::error!(component = C::NAME, %error, "cannot decode a configuration")
            }
        }
    }
}

impl<C: Component> Slot for SlotOf<C> {
    fn name(&self) -> &'static str {
        C::NAME
    }

    fn configure(&mut self, config: Bytes, inherited: Descriptors) {
        if config != self.config {
            self.config = config;
            self.apply(inherited);
        }
    }

    fn tick(&mut self) {
        if self.config.is_empty() {
            self.running.take_if(|it| it.connections() == 0);
        } else if self.running.as_ref().is_some_and(C::needs_retry) {
            self.apply(Descriptors::new());
        }
    }

    fn report(&self, report: &mut Report) {
        let Some(running) = &self.running else { return };
        running.metrics(&mut report.samples);
        if !self.config.is_empty() {
            let status = running.status().encode_to_vec();
            report.statuses.insert(C::NAME.to_owned(), status.into());
        }
    }

    fn hand_over(&mut self) -> (Bytes, Descriptors) {
        let descriptors = self.running.as_mut().map(C::hand_over);
        (
            std::mem::take(&mut self.config),
            descriptors.unwrap_or_default(),
        )
    }

    fn is_empty(&self) -> bool {
        self.running.is_none()
    }
}
