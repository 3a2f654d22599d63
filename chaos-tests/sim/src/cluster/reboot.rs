//! Clean reboots of agents' machines.

use shoal_agent::{Agent, Input};

use super::{Cluster, MASTERS};
use crate::disk::Loss;
use crate::network::{Death, Host};

impl Cluster {
    /// Whether a planned loss of a machine is a clean reboot. In the whole system, every second one is.
    pub(super) fn is_clean_reboot(&self, host: Host, fault: usize) -> bool {
        self.whole.is_some() && host.0 >= MASTERS && fault.is_multiple_of(2)
    }

    /// Begins the shutdown, or boots the machine. A shutdown that has not finished by then loses its power.
    pub(super) fn reboot(&mut self, host: Host, begins: bool) {
        if begins {
            self.trouble.1 = self.queue.now();
            return self.step_agent(host, Input::MachineShutdown);
        }
        self.power_off_if(host, Agent::is_shutting_down);
        self.start(host);
    }

    /// Turns the machine off if its agent runs and is in that state.
    pub(super) fn power_off_if(&mut self, host: Host, is_due: fn(&Agent) -> bool) {
        if self.agents[host.0 - MASTERS]
            .machine
            .as_ref()
            .is_some_and(is_due)
        {
            self.crash(host, Death::Machine, Loss::UnderWay);
        }
    }
}
