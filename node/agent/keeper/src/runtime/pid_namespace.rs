//! Starts a container in the PID namespace of another.

use std::fs::File;
use std::io;
use std::os::fd::AsFd as _;

use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use crate::protocol::{Part, Seclusion};

/// While it exists, the keeper's new children are in another PID namespace. It holds the keeper's own.
pub(crate) struct Joined(File);

impl Joined {
    /// Joins the namespace of a [`Part::PidNamespace`], if there is one.
    pub fn of(seclusion: &Seclusion) -> Result<Option<Joined>, String> {
        for part in seclusion.parts() {
            if let Part::PidNamespace(path) = part {
                let joined = File::open("/proc/self/ns/pid").and_then(|own| {
                    enter(&File::open(path)?)?;
                    Ok(Some(Joined(own)))
                });
                return joined
                    .map_err(|error| format!("cannot join the PID namespace of the pod: {error}"));
            }
        }
        Ok(None)
    }
}

impl Drop for Joined {
    fn drop(&mut self) {
        enter(&self.0).expect("a process that has left its PID namespace may return to it");
    }
}

fn enter(namespace: &File) -> io::Result<()> {
    Ok(move_into_link_name_space(
        namespace.as_fd(),
        Some(LinkNameSpaceType::ProcessID),
    )?)
}
