//! The ingress as a component.

use shoal_host::descriptors;
use shoal_host::telemetry::metrics::catalogue;
use shoal_ingress::Dial;
pub use shoal_ingress::Ingress;
use shoal_ingress::config::{Config, Status};
use shoal_ingress::limits::INGRESS_CONNECTIONS;

use crate::component::{Component, Descriptors, Samples};

impl Component for Ingress {
    const NAME: &str = "ingress";
    type Config = Config;
    type Status = Status;

    fn new() -> Ingress {
        // Published ports may use half of the descriptors. A slot needs up to three: a client, its WebSocket and
        // a pooled connection.
        let slots = INGRESS_CONNECTIONS.min(descriptors::limit() / 8);
        let dial: Dial = |to| Box::pin(shoal_network::private::connect(to));
        Ingress::new(slots, dial, super::SILENT.clone()).with_threads(crate::limits::threads())
    }

    fn apply(&mut self, config: &Config, inherited: &mut Descriptors) {
        Ingress::apply(self, config, inherited);
    }

    fn needs_retry(&self) -> bool {
        Ingress::needs_retry(self)
    }

    /// Omits the counters, so that traffic does not wake the agent.
    fn status(&self) -> Status {
        let Status {
            problems,
            suspects,
            served,
            ..
        } = Ingress::status(self);
        Status {
            problems,
            suspects,
            served,
            ..Status::default()
        }
    }

    fn metrics(&self, samples: &mut Samples) {
        (samples.traffic, samples.protections) = (self.traffic(), self.protections());
        let status = Ingress::status(self);
        for (class, count) in &status.responses {
            samples.add(&catalogue::INGRESS_REQUESTS, &[class], *count as f64);
        }
        for (reason, count) in &status.errors {
            samples.add(&catalogue::INGRESS_ERRORS, &[reason], *count as f64);
        }
        let dropped = shoal_ingress::dropped_access_lines();
        samples.add(&catalogue::INGRESS_LOG_DROPPED, &[], dropped as f64);
        samples.add(&catalogue::INGRESS_RETRIES, &[], status.retries as f64);
        samples.add(
            &catalogue::INGRESS_OPEN,
            &[],
            status.open_connections as f64,
        );
    }

    fn hand_over(&mut self) -> Descriptors {
        Ingress::hand_over(self)
    }

    fn connections(&self) -> usize {
        Ingress::status(self).open_connections as usize
    }
}
