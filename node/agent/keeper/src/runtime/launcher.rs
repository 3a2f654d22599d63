//! Gathers what the process of a task needs, in the keeper, and then spawns it.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::time::Instant;

use crate::cgroups::{self, Cgroups};
use crate::protocol::{Confinement, Failure, Runtime, Seclusion, Spec};
use crate::runtime::failure::describe;
use crate::runtime::network::SpareNamespaces;
use crate::runtime::overlay::SpareOverlay;
use crate::runtime::spawn::{self, Prepared};
use crate::stdio::log_file::open_output;
use crate::stdio::relay::Relays;
use crate::sys::procfs;
use crate::{limits, log_line};

/// A request to start a task.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Launch<'a> {
    pub key: &'a str,
    pub spec: &'a Spec,
    pub confinement: &'a Confinement,
    pub seclusion: &'a Seclusion,
    pub runtime: &'a Runtime,
}

/// Starts processes. It owns the kernel objects that tasks share or that are created in advance, and tracks no task.
#[derive(Debug)]
pub(crate) struct Launcher {
    /// The standard input of tasks.
    dev_null: OwnedFd,
    namespaces: SpareNamespaces,
    overlay: SpareOverlay,
    /// By the host id of their root user. An agent normally uses one.
    user_namespaces: BTreeMap<u32, OwnedFd>,
}

impl Launcher {
    pub fn new() -> io::Result<Launcher> {
        Ok(Launcher {
            dev_null: File::open("/dev/null")?.into(),
            namespaces: SpareNamespaces::default(),
            overlay: SpareOverlay::default(),
            user_namespaces: BTreeMap::new(),
        })
    }

    /// Returns the pid of the new process, and its start time in [`procfs::ticks`].
    ///
    /// # Errors
    /// No process runs. The caller must release the task's cgroups and relay.
    pub fn start(
        &mut self,
        launch: Launch<'_>,
        cgroups: &mut Cgroups,
        relays: &mut Relays,
    ) -> Result<(u32, u64), Failure> {
        let Launch { key, spec, .. } = launch;
        let (confinement, seclusion) = (launch.confinement, launch.seclusion);
        let size: usize = spec.arguments.iter().map(String::len).sum::<usize>()
            + spec
                .environment
                .iter()
                .map(|(name, value)| name.len() + value.len())
                .sum::<usize>();
        if size > limits::SPEC_BYTES {
            return Err(Failure::Setup(format!(
                "the command and its environment have {size} bytes, at most {} are allowed",
                limits::SPEC_BYTES
            )));
        }
        let users = seclusion.users.map(|first| self.user_namespace(first));
        let users = users.transpose().map_err(|error| {
            Failure::Setup(format!("cannot create the task's user namespace: {error}"))
        })?;
        let prepared = Prepared::new(key, spec, confinement, seclusion, users)
            .map_err(|_| Failure::Setup("the command or its environment has a NUL byte".into()))?;
        let spare = seclusion.no_network.then(|| self.namespaces.take());
        let root = seclusion.root.as_ref();
        let overlay = root.and_then(|root| self.overlay.take(&root.folder, root.layers));
        let failed = |error| Failure::Setup(format!("cannot set up its output or IPC: {error}"));
        let pipes = relays.open(key, spec, launch.runtime).map_err(failed)?;
        let prepared = prepared
            .with_spares(spare.flatten(), overlay)
            .with(launch.runtime, spec);
        let prepared = prepared.map_err(failed)?;
        let output = open_output(&spec.stdout, spec)?;
        let errors = open_output(&spec.stderr, spec)?;
        let groups = cgroups.create(key, &confinement.groups);
        let groups = groups.map_err(Failure::Setup)?;
        cgroups::devices::enforce(seclusion).map_err(Failure::Setup)?;
        let _joined = super::pid_namespace::Joined::of(seclusion).map_err(Failure::Setup)?;
        let (stdout, stderr) = pipes
            .first()
            .zip(pipes.last())
            .unwrap_or((&output, &errors));
        let (pid, started) = spawn::spawn(&prepared, &self.dev_null, stdout, stderr, &groups)
            .map_err(|error| describe(spec, &error, &errors))?;
        if let Some(terminal) = &prepared.terminal {
            relays.attach(key, terminal);
        }
        procfs::reset_oom_score(procfs::number(pid));
        if let Err(why) = cgroups::write_deferred(&confinement.groups) {
            // The agent has probed these settings, so the host must have changed since.
            log_line(format_args!("task {key}: {why}"));
        }
        Ok((procfs::number(pid), started))
    }

    /// Mounts the overlay of an expected container in advance.
    pub fn prepare_overlay(&mut self, directory: String, layers: u32) {
        self.overlay.request(directory, layers);
    }

    /// Creates or drops the spare namespaces and overlay, if that is due.
    pub fn tick(&mut self) {
        self.namespaces.tick();
        self.overlay.tick();
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        let namespaces = self.namespaces.next_deadline().into_iter();
        namespaces.chain(self.overlay.next_deadline()).min()
    }

    /// Opens a user namespace, which its first use creates.
    fn user_namespace(&mut self, first: u32) -> io::Result<OwnedFd> {
        match self.user_namespaces.entry(first) {
            Entry::Occupied(known) => known.get().try_clone(),
            Entry::Vacant(new) => new.insert(spawn::create_user_namespace(first)?).try_clone(),
        }
    }
}
