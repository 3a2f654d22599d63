//! Published ports as a component.

use shoal_proxy::listeners::{Config, Listeners, Status};

use crate::component::{Component, Descriptors, Samples};

/// The published TCP and UDP ports.
#[derive(Debug)]
pub struct Ports(Listeners);

impl Component for Ports {
    const NAME: &str = "ports";
    type Config = Config;
    type Status = Status;

    fn new() -> Ports {
        Ports(Listeners::default().sharing(super::SILENT.clone()))
    }

    fn apply(&mut self, config: &Config, inherited: &mut Descriptors) {
        self.0.update(config, inherited);
    }

    fn needs_retry(&self) -> bool {
        !self.0.failures().is_empty()
    }

    fn status(&self) -> Status {
        Status {
            failures: self.0.failures().to_vec(),
            unreachable: self.0.unreachable(),
            suspects: self.0.suspects(),
            served: self.0.served(),
            reached: self.0.reached(),
        }
    }

    fn metrics(&self, samples: &mut Samples) {
        self.0
            .metrics(|metric, labels, value| samples.add(metric, labels, value));
    }

    fn hand_over(&mut self) -> Descriptors {
        self.0.hand_over()
    }

    fn connections(&self) -> usize {
        self.0.connections()
    }
}
