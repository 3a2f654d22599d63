//! Torn writes, bit rot, full disks and failed syncs, and how nodes react to them.

use super::{Cluster, Event, MASTERS};
use crate::disk::{Damage, Loss};
use crate::faults::Storage;
use crate::network::{Death, Host};

impl Cluster {
    /// Begins or ends a disk fault.
    pub(super) fn storage(&mut self, host: Host, what: Storage, begins: bool) {
        let is_master = host.0 < MASTERS;
        match what {
            Storage::Torn if begins => {
                self.crash(host, Death::Machine, Loss::Damage(Damage::Torn));
            }
            Storage::Rot if begins => {
                // An agent that forgets its tasks must not leave them running.
                let death = if is_master {
                    Death::Process
                } else {
                    Death::Machine
                };
                self.crash(host, death, Loss::Damage(Damage::Rot));
            }
            Storage::Torn | Storage::Rot => self.start(host),
            Storage::Full => self.full(host, begins),
            Storage::Broken => {
                // A halted master does not return with its old identity, so only one at a time may
                // halt.
                let may = !is_master || self.may_wipe();
                self.hosts.get_mut(host).disk_broken = begins && may;
                if !begins {
                    self.start(host);
                }
            }
        }
    }

    fn full(&mut self, host: Host, begins: bool) {
        self.hosts.get_mut(host).disk_full = begins;
        if host.0 >= MASTERS {
            self.agent_room(host);
        }
        if begins || !self.hosts.get(host).up {
            return;
        }
        if host.0 < MASTERS {
            self.master_has_room(host);
        } else {
            self.agent_has_room(host);
        }
    }

    /// Handles a failed sync. A master halts, and its operator resets it. An agent exits, and
    /// recovers what is on its disk when it restarts.
    pub(super) fn sync_failed(&mut self, host: Host) {
        self.hosts.get_mut(host).disk_broken = false;
        let loss = if host.0 < MASTERS {
            Loss::All
        } else {
            Loss::Damage(Damage::Torn)
        };
        self.crash(host, Death::Process, loss);
    }

    /// Schedules the sync of the writes so far.
    pub(super) fn sync_soon(&mut self, host: Host, through: u64) {
        let life = self.hosts.get(host).life;
        let at = self.hosts.disk_done(host, self.queue.now());
        let event = Event::Disk {
            host,
            life,
            through,
        };
        self.queue.push(at, event);
    }
}
