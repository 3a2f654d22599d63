//! Private networks as a component.

use shoal_network::private::{Config, Server, Status};

use crate::component::{Component, Descriptors};

/// The DNS server and the tunnel of private networks.
#[derive(Debug)]
pub struct Networks(Server);

impl Component for Networks {
    const NAME: &str = "networks";
    type Config = Config;
    type Status = Status;

    fn new() -> Networks {
        Networks(Server::default())
    }

    fn apply(&mut self, config: &Config, inherited: &mut Descriptors) {
        self.0.apply(config, inherited);
    }

    fn needs_retry(&self) -> bool {
        self.0.has_failed()
    }

    fn status(&self) -> Status {
        self.0.status()
    }

    fn hand_over(&mut self) -> Descriptors {
        self.0.hand_over()
    }

    fn connections(&self) -> usize {
        usize::from(self.0.is_draining())
    }
}
