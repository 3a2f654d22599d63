//! The public handle, and the thread that reconciles its device periodically.

use std::fmt;
use std::sync::{Arc, Mutex};

use crate::backend::Descriptors;
use crate::config::{Config, Desired};
use crate::device::Device;
use crate::link;
use crate::status::Status;
use crate::worker::{Worker, lock};

/// Keeps a WireGuard device equal to a configuration. It needs `CAP_NET_ADMIN`.
///
/// Dropping it leaves the device with its address and routes for the next process. Meanwhile a
/// kernel device forwards packets, and a user-space device discards them. [`WireGuard::hand_over`]
/// avoids that loss.
#[derive(Default)]
pub struct WireGuard {
    reconciler: Option<Worker>,
    device: Option<Arc<Mutex<Device>>>,
    refusal: Option<String>,
    relay: Option<Worker>,
}

impl WireGuard {
    /// Applies a configuration before it returns. `None` deletes the device.
    ///
    /// Unchanged peers keep their sessions. An invalid configuration changes nothing, and other
    /// failures are retried. [`Status::error`] reports both.
    pub fn apply(&mut self, config: Option<&Config>) {
        self.take_over(config, Descriptors::new());
    }

    /// Like [`WireGuard::apply`], with the files of a predecessor that had this configuration.
    pub fn take_over(&mut self, config: Option<&Config>, inherited: Descriptors) {
        self.refusal = match config {
            Some(config) => self.configure(config, inherited).err(),
            None => self.delete().err(),
        };
    }

    /// Stops forwarding, and returns the files in which packets wait for a successor.
    /// Keep this value while [`WireGuard::is_draining`].
    pub fn hand_over(&mut self) -> Descriptors {
        self.reconciler = None;
        let handover = self.device.take().and_then(|it| lock(&it).hand_over());
        let (relay, descriptors) = handover.unwrap_or_default();
        self.relay = relay;
        descriptors
    }

    /// Whether the successor still relays packets of this process's sessions.
    pub fn is_draining(&self) -> bool {
        self.relay.as_ref().is_some_and(Worker::is_running)
    }

    /// The current state, or `None` without a configuration.
    pub fn status(&self) -> Option<Status> {
        let mut status = self.device.as_ref().map(|it| lock(it).status());
        if let Some(refusal) = &self.refusal {
            status.get_or_insert_default().error.clone_from(refusal);
        }
        status
    }

    fn configure(&mut self, config: &Config, inherited: Descriptors) -> Result<(), String> {
        let desired = Desired::new(config.clone())?;
        self.reconciler = None;
        let is_same = |it: &Arc<Mutex<Device>>| {
            let old = &lock(it).desired.config;
            old.interface == config.interface && old.namespace == config.namespace
        };
        let device = match self.device.clone().filter(is_same) {
            Some(device) => {
                lock(&device).desired = desired;
                device
            }
            None => {
                self.delete()?;
                Arc::new(Mutex::new(Device::new(desired, inherited)))
            }
        };
        self.device = Some(device.clone());
        let mut pause = lock(&device).reconcile();
        let reconciler = Worker::spawn("wg-reconcile", move |stop| {
            while stop.wait([], Some(pause)).is_some() {
                pause = lock(&device).reconcile();
            }
        });
        self.reconciler = Some(reconciler.map_err(|it| format!("cannot start a thread: {it}"))?);
        Ok(())
    }

    fn delete(&mut self) -> Result<(), String> {
        self.reconciler = None;
        if let Some(device) = &self.device {
            let config = &lock(device).desired.config;
            let name = &config.interface;
            link::remove(config)
                .map_err(|error| format!("cannot delete device {name}: {error}"))?;
        }
        self.device = None;
        Ok(())
    }
}

impl fmt::Debug for WireGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WireGuard").finish_non_exhaustive()
    }
}
