//! The values that apply after defaults, and those that follow from several keys.

use super::Protocol;
use super::{
    Check, Command, Container, Duration, EnvValue, HostPort, Image, Instances, Job, Lane, Network,
    Percent, Port, PortMapping, PortRef, Service, Short, Volume,
};
use crate::defaults::{
    CHECK_INTERVAL, NO_NETWORK, SINGLE_INSTANCE, check_delay, check_timeout, port_variable,
    volume_name,
};

/// The kind of network that a task is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NetworkMode {
    /// The agent's own network.
    Host,
    /// The agent's bridge.
    Bridge,
    /// Only a loopback interface.
    None,
    /// One or more CNI networks.
    Cni,
}

impl NetworkMode {
    /// The mode that the key `network` selects.
    pub fn of(networks: &[Short<Network>]) -> NetworkMode {
        networks.last().map_or(NetworkMode::Host, |it| it.0.mode())
    }

    /// Whether host ports are forwarded into the task's network.
    pub fn is_mapped(self) -> bool {
        matches!(self, NetworkMode::Bridge | NetworkMode::Cni)
    }
}

impl Network {
    pub(crate) fn mode(&self) -> NetworkMode {
        match self.built_in() {
            Some("host") => NetworkMode::Host,
            Some("bridge") => NetworkMode::Bridge,
            Some(_) => NetworkMode::None,
            None => NetworkMode::Cni,
        }
    }
}

impl Service {
    /// Whether each instance is a group of containers.
    pub fn is_pod(&self) -> bool {
        self.pod.is_some() || !self.sidecars.is_empty()
    }

    /// Whether any of its containers has a sized or a named volume.
    pub fn is_persistent(&self) -> bool {
        let of_sidecars = self.sidecars.values().flat_map(|one| &one.volumes);
        let mut volumes = self.volumes.iter().chain(of_sidecars);
        volumes.any(|volume| volume.size.is_some() || volume.source.is_some() && !volume.on_write)
    }

    /// Whether any of its containers has a volume with `on_write`.
    pub(crate) fn awaits_write(&self) -> bool {
        let of_sidecars = self.sidecars.values().flat_map(|one| &one.volumes);
        let mut volumes = self.volumes.iter().chain(of_sidecars);
        volumes.any(|volume| volume.on_write)
    }

    /// Whether any of its containers can write to an NFS volume.
    pub(crate) fn writes_nfs(&self) -> bool {
        let of_sidecars = self.sidecars.values().flat_map(|one| &one.volumes);
        let mut volumes = self.volumes.iter().chain(of_sidecars);
        volumes.any(|volume| volume.nfs.is_some() && !volume.read_only)
    }

    pub(crate) fn is_single(&self) -> bool {
        !self.is_pod()
            && self
                .labels
                .get(SINGLE_INSTANCE)
                .is_some_and(|it| it == "true")
    }

    /// The number of instances with which it starts.
    pub fn count(&self) -> u32 {
        match self.instances {
            Some(Instances::Count(count)) => count,
            Some(Instances::All) => 1,
            None => self.autoscale.as_ref().and_then(|it| it.min).unwrap_or(1),
        }
    }

    /// The duration of its lease, if masters grant it.
    pub(crate) fn master_lease(&self) -> Option<std::time::Duration> {
        let given = self.takeover_after.map(|it| it.to_std());
        (self.fails_over() && self.site.is_none())
            .then(|| given.unwrap_or(shoal_builtin::limits::TAKEOVER_AFTER))
    }

    /// `snapshots.failover`.
    pub fn fails_over(&self) -> bool {
        self.snapshots.as_ref().is_some_and(|it| it.failover)
    }

    /// Whether it runs only under the lease of its site.
    pub fn is_exclusive(&self) -> bool {
        self.exclusive || self.fails_over()
    }

    /// The defaults of `update.min_healthy` and `update.surge`.
    pub fn default_capacities(&self) -> (Percent, Percent) {
        if self.is_single() || self.is_exclusive() {
            (Percent(0.0), Percent(0.0))
        } else if self.is_persistent() || self.writes_nfs() {
            (Percent(50.0), Percent(0.0))
        } else {
            (Percent(100.0), Percent(100.0))
        }
    }

    /// `update.min_healthy` and `update.surge`.
    pub fn capacities(&self) -> (Percent, Percent) {
        let (min_healthy, surge) = self.default_capacities();
        (
            self.update.min_healthy.unwrap_or(min_healthy),
            self.update.surge.unwrap_or(surge),
        )
    }

    /// Its own container, with the settings that its other keys imply. The labels belong to the service.
    pub fn main_container(&self) -> Container {
        let mut own = self.container();
        own.labels.clear();
        if self.is_pod() {
            return own;
        }
        let mut imply = |name, value| _ = own.env.entry(name).or_insert(EnvValue::Text(value));
        // By default `PORT_NAME` is the host port, but a task must listen on the container port.
        for (name, port) in &self.ports {
            if let Some(number) = port.container.filter(|number| *number != 0) {
                imply(port_variable(name), number.to_string());
            }
        }
        if NetworkMode::of(&self.network.0) == NetworkMode::None {
            imply(NO_NETWORK.0.to_owned(), NO_NETWORK.1.to_owned());
        }
        for command in own.health.0.iter_mut().filter_map(|it| it.command.as_mut()) {
            if let Command::Exec(words) = command
                && words.first().is_some_and(|it| !it.is_empty())
            {
                let quoted = Vec::from_iter(words.iter().map(|word| word.replace('\'', r"'\''")));
                *command = Command::Shell(format!("exec '{}'", quoted.join("' '")));
            }
        }
        own
    }
}

impl Lane {
    /// A job with the same task.
    pub fn as_job(&self) -> Job {
        let mut job = Job {
            constraints: self.constraints.clone(),
            network: self.network.clone(),
            ..Job::from(self.container())
        };
        if job.image.is_none() {
            // Every caller replaces it.
            job.command
                .get_or_insert(Command::Exec(vec!["true".to_owned()]));
        }
        job
    }
}

impl Container {
    /// `command` and `args` as one command. It is an empty list if only the image says what to run.
    pub fn command_line(&self) -> Command {
        match &self.command {
            None => Command::Exec(self.args.clone()),
            Some(Command::Exec(words)) => Command::Exec([&words[..], &self.args].concat()),
            Some(shell @ Command::Shell(_)) => shell.clone(),
        }
    }

    /// The ports in the order of `$PORT0`, `$PORT1` and so on.
    pub fn ordered_ports(&self) -> Vec<(&str, &Port)> {
        let mut all = Vec::from_iter(self.ports.iter().map(|(name, port)| (&**name, port)));
        all.sort_by_key(|(_, port)| port.index.map_or(u32::MAX, u32::from));
        all
    }

    /// The position and the name of the port that a check connects to, unless the check gives a number.
    pub fn checked_port(&self, check: &Check) -> Option<(usize, &str)> {
        let names = self.ordered_ports().into_iter().map(|(name, _)| name);
        names.enumerate().find(|(_, own)| match &check.port {
            Some(PortRef::Name(name)) => name == own,
            Some(PortRef::Number(_)) => false,
            None => self.ports.len() == 1,
        })
    }

    /// The secrets that its variables, volumes and image refer to, without a leading slash.
    pub fn secrets(&self) -> impl Iterator<Item = &str> {
        let variables = self.env.values().filter_map(|value| match value {
            EnvValue::Secret(from) => Some(&from.secret),
            EnvValue::Text(_) => None,
        });
        let files = self.volumes.iter().flat_map(|it| &it.secret);
        let auth = self.image.iter().flat_map(|it| &it.0.auth_secret);
        variables
            .chain(files)
            .chain(auth)
            .map(|it| it.trim_start_matches('/'))
    }
}

impl Check {
    /// The time between two checks.
    pub fn interval(&self) -> Duration {
        self.interval.unwrap_or(CHECK_INTERVAL)
    }

    /// How long one check may take.
    pub fn timeout(&self) -> Duration {
        self.timeout.unwrap_or(check_timeout(self.interval()))
    }

    /// The time before the first check.
    pub fn delay(&self) -> Duration {
        self.delay.unwrap_or(check_delay(self.interval()))
    }
}

impl Image {
    /// Each of the `docker_options`, with one value.
    pub fn options(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = self.docker_options.iter();
        all.flat_map(|(key, values)| values.0.iter().map(move |it| (key.as_str(), it.as_str())))
    }
}

impl Port {
    /// The protocol that `publish` opens. `protocol = "both"` alone publishes only TCP, as in release 0.2.0.
    pub fn published_protocol(&self) -> Protocol {
        let single = self.protocol.filter(|it| *it != Protocol::Both);
        self.publish_protocol.or(single).unwrap_or(Protocol::Tcp)
    }

    /// The port on the agent, where 0 is any free port.
    pub fn host_port(&self) -> Option<u16> {
        match self.host {
            None => Some(0),
            Some(HostPort::Number(number)) => Some(number),
            Some(HostPort::None) => None,
        }
    }
}

impl PortMapping {
    /// The position of the network that it leads to.
    pub fn position(&self, networks: &[Short<Network>]) -> Option<usize> {
        (networks.iter()).position(|it| self.network.as_ref().is_none_or(|name| *name == it.0.name))
    }
}

impl Volume {
    /// The name that identifies it.
    pub fn name(&self) -> String {
        self.name.clone().unwrap_or_else(|| volume_name(&self.path))
    }

    /// Whether `path` is the volume's own directory in the sandbox, so that it needs no mount.
    pub fn is_direct(&self) -> bool {
        !self.path.contains('/') && self.name.as_ref().is_none_or(|name| *name == self.path)
    }
}
