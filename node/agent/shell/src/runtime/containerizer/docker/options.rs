//! The arguments and the environment file of `docker create`.
//!
//! An option and its value form one argument, so a value is never mistaken for an option. The caller checks whether
//! the task is allowed to have them.

use std::fmt::Display;
use std::path::Path;

use rustix::process::Resource;
use shoal_api::image::DaemonOptions;
use shoal_api::isolation::{CapabilitySet, Ceiling, ResourceLimits, SystemCalls};
use shoal_api::linux::Ipc;
use shoal_api::{Amount, Command, Image, Resources, TaskSpec};
use shoal_keeper::protocol::{Fixture, Identity, Limit};

use crate::limits;
use crate::runtime::cgroups::controllers::{MEBIBYTE, PERIOD, thousandths};
use crate::runtime::containerizer::oci::image::SANDBOX;

/// The hint for features that only containers of type MESOS support.
pub const USE_MESOS: &str = "use the container type MESOS, which the agent runs itself";
/// Parameters that would take a container out of the agent's control.
const RESERVED: [&str; 4] = ["cidfile", "name", "restart", "rm"];
/// Docker's names for rlimits.
const LIMITS: [(Resource, &str); 15] = [
    (Resource::Core, "core"),
    (Resource::Cpu, "cpu"),
    (Resource::Data, "data"),
    (Resource::Fsize, "fsize"),
    (Resource::Locks, "locks"),
    (Resource::Memlock, "memlock"),
    (Resource::Msgqueue, "msgqueue"),
    (Resource::Nice, "nice"),
    (Resource::Nofile, "nofile"),
    (Resource::Nproc, "nproc"),
    (Resource::Rss, "rss"),
    (Resource::Rtprio, "rtprio"),
    (Resource::Rttime, "rttime"),
    (Resource::Sigpending, "sigpending"),
    (Resource::Stack, "stack"),
];

/// Arguments of the form `--name=value`.
#[derive(Debug, Default)]
pub struct Options(Vec<String>);

impl Options {
    /// For most options, the last occurrence wins.
    pub fn add(&mut self, name: &str, value: impl Display) {
        self.0.push(format!("--{name}={value}"));
    }

    /// Adds the CPU and memory limits. Source: Mesos' Docker containerizer.
    pub fn resources(&mut self, resources: &Resources, limits: ResourceLimits, has_quota: bool) {
        let (cpus, mem) = (resources.scalar("cpus"), resources.scalar("mem"));
        self.add("cpu-shares", (thousandths(cpus) * 1024 / 1000).max(2));
        let own = has_quota.then_some(Ceiling::Amount(cpus));
        if let Some(Ceiling::Amount(most)) = limits.cpus.or(own) {
            self.add("cpu-period", PERIOD);
            let quota = thousandths(most).saturating_mul(PERIOD) / 1000;
            self.add("cpu-quota", quota.max(1000));
        }
        if limits.mem.is_some() {
            self.add("memory-reservation", bytes(mem));
        }
        if let Some(most) = memory(resources, limits) {
            self.add("memory", most);
        }
    }

    /// Adds the rlimits.
    ///
    /// # Errors
    /// Docker does not support one of them.
    pub fn limits(&mut self, all: &[Limit]) -> Result<(), String> {
        let number = |limit: u64| match limit {
            u64::MAX => "-1".to_owned(),
            limit => limit.to_string(),
        };
        for limit in all {
            let known = LIMITS.iter();
            let mut known = known.filter(|(resource, _)| *resource as u32 == limit.resource);
            let (_, name) = known
                .next()
                .ok_or_else(|| format!("Docker cannot limit the address space: {USE_MESOS}"))?;
            let (soft, hard) = (number(limit.soft), number(limit.hard));
            self.add("ulimit", format!("{name}={soft}:{hard}"));
        }
        Ok(())
    }

    /// Selects the network, or disables networking if `has_none`.
    ///
    /// # Errors
    /// The task has several networks, a private one or an invalid name.
    pub fn network(&mut self, spec: &TaskSpec, has_none: bool) -> Result<(), String> {
        if spec.private_networks().is_some() {
            return Err(format!("the task requests a private network: {USE_MESOS}"));
        }
        let network = match spec.networks() {
            _ if has_none => {
                self.add("network", "none");
                return Ok(());
            }
            [] => {
                self.add("network", "host");
                return Ok(());
            }
            [one] => one,
            [_, _, ..] => {
                return Err(format!("the task requests several networks: {USE_MESOS}"));
            }
        };
        let name = network.name.as_deref().unwrap_or("bridge");
        // Docker would read other characters as options, or as another container's network.
        let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
        if name.is_empty() || !name.chars().all(plain) {
            return Err(format!(
                "'{}' is not a valid network name",
                name.escape_debug()
            ));
        }
        self.add("network", name);
        for port in &network.ports {
            let (host, container, by) = (port.host, port.container, port.transport.as_str());
            self.add("publish", format!("{host}:{container}/{by}"));
        }
        if let Some(name) = spec.hostname() {
            self.add("hostname", name);
        }
        Ok(())
    }

    /// Sets the user and the capabilities. The defaults are those of the image and of Docker.
    pub fn privileges(
        &mut self,
        spec: &TaskSpec,
        identity: Option<&Identity>,
        capabilities: Option<CapabilitySet>,
        no_new_privileges: bool,
    ) {
        if let Some(Identity { uid, gid, groups }) = identity {
            self.add("user", format!("{uid}:{gid}"));
            let others = groups.iter().filter(|other| *other != gid);
            others.for_each(|group| self.add("group-add", group));
        } else if let Some(name) = spec.settings().image_user.filter(|it| !it.is_empty()) {
            self.add("user", name);
        }
        // An image may have setuid programs that the host's operator has not chosen.
        if identity.is_some() || no_new_privileges || spec.settings().no_new_privileges {
            self.add("security-opt", "no-new-privileges");
        }
        if let Some(set) = capabilities {
            self.add("cap-drop", "ALL");
            set.names().for_each(|name| self.add("cap-add", name));
        }
        if spec.system_calls() == Some(SystemCalls::All) {
            self.add("security-opt", "seccomp=unconfined");
        }
    }

    /// The container settings that Docker takes unchanged.
    pub fn settings(&mut self, spec: &TaskSpec) {
        let settings = spec.settings();
        if let Some(name) = spec.hostname().filter(|_| spec.networks().is_empty()) {
            self.add("hostname", name);
        }
        if let Some(platform) = settings.platform {
            self.add("platform", platform);
        }
        if let Some(path) = settings.working_dir {
            self.add("workdir", path);
        }
        for (option, values) in [
            ("dns", &settings.name_servers),
            ("dns-search", &settings.dns_search),
            ("dns-option", &settings.dns_options),
        ] {
            values.iter().for_each(|it| self.add(option, it));
        }
        for (name, address) in settings.extra_hosts {
            self.add("add-host", format!("{name}:{address}"));
        }
        for name in settings.groups {
            self.add("group-add", name);
        }
        if settings.init {
            self.add("init", true);
        }
        if settings.host_pid {
            self.add("pid", "host");
        }
        if settings.read_only {
            self.add("read-only", true);
        }
        if let Some(number) = settings.stop_signal {
            self.add("stop-signal", number);
        }
    }

    /// Its terminal, IPC namespace and `/dev/shm`.
    pub fn terminal_and_ipc(&mut self, spec: &TaskSpec) {
        if spec.terminal().is_some() {
            self.add("tty", true);
        }
        match spec.ipc() {
            Some(Ipc::Host) => self.add("ipc", "host"),
            // The daemon runs no container of a pod.
            Some(Ipc::Private(size) | Ipc::Pod(size)) => {
                self.add("ipc", "private");
                if let Some(size) = size {
                    self.add("shm-size", format!("{size}m"));
                }
            }
            None => {}
        }
    }

    /// Adds a mount or a sysctl. A target in the sandbox is translated to the container's sandbox path.
    ///
    /// # Errors
    /// Docker does not support the mount.
    pub fn mount(&mut self, fixture: &Fixture, sandbox: &Path) -> Result<(), String> {
        let seen = |target: &str| match Path::new(target).strip_prefix(sandbox) {
            Ok(inside) if inside.as_os_str().is_empty() => SANDBOX.to_owned(),
            Ok(inside) => format!("{SANDBOX}/{}", inside.display()),
            Err(_) => target.to_owned(),
        };
        match fixture {
            Fixture::Bind {
                source,
                target,
                read_only,
            } => {
                let (source, target) = (field("source", source), field("target", &seen(target)));
                let rest = if *read_only { ",readonly" } else { "" };
                self.add("mount", format!("type=bind,{source},{target}{rest}"));
                Ok(())
            }
            Fixture::Memory { target, options } => {
                let target = seen(target);
                if target.contains(':') {
                    return Err(format!(
                        "Docker cannot mount an in-memory volume at '{target}': {USE_MESOS}"
                    ));
                }
                let options = options
                    .iter()
                    .map(|(name, value)| format!("{name}={value}"));
                let options: Vec<String> = options.collect();
                self.add("tmpfs", format!("{target}:{}", options.join(",")));
                Ok(())
            }
            Fixture::Sysctl { name, value } => {
                self.add("sysctl", format!("{name}={value}"));
                Ok(())
            }
            Fixture::File { .. } | Fixture::FileWithMode { .. } => {
                Err(format!("the task requests a secret as a file: {USE_MESOS}"))
            }
        }
    }

    /// Adds the task's own Docker parameters.
    ///
    /// # Errors
    /// A parameter is malformed or reserved.
    pub fn parameters(&mut self, asked: &DaemonOptions) -> Result<(), String> {
        if asked.is_privileged {
            self.add("privileged", true);
        }
        let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        for (name, value) in &asked.parameters {
            if name.is_empty() || name.starts_with('-') || !name.chars().all(plain) {
                let name = name.escape_debug();
                return Err(format!(
                    "parameter '{name}' is not an option of `docker run`"
                ));
            }
            if RESERVED.contains(&&**name) {
                return Err(format!("parameter '{name}' is reserved for the agent"));
            }
            self.add(name, value);
        }
        Ok(())
    }

    /// The complete argument list. As in Mesos, a shell command replaces the image's entrypoint.
    pub fn finish(self, image: &Image, command: &Command) -> Vec<String> {
        let (program, arguments): (Option<&str>, Vec<&str>) = match command {
            Command::Shell(line) => (Some("/bin/sh"), vec!["-c", &**line]),
            Command::Exec { program, arguments } => {
                let rest = arguments.iter().skip(1).map(|word| &**word);
                (Some(&**program), rest.collect())
            }
            Command::Image { arguments } => (None, arguments.iter().map(|word| &**word).collect()),
        };
        let mut words = vec!["create".to_owned()];
        words.extend(program.map(|program| format!("--entrypoint={program}")));
        words.extend(self.0);
        words.push(image.name.to_string());
        words.extend(arguments.into_iter().map(str::to_owned));
        words
    }
}

/// A CSV field of `--mount`, quoted if necessary.
pub(super) fn field(name: &str, value: &str) -> String {
    match value.contains(['"', ',', '\n', '\r']) {
        true => format!("\"{name}={}\"", value.replace('"', "\"\"")),
        false => format!("{name}={value}"),
    }
}

/// Returns the contents for `--env-file`. A variable that the format cannot hold becomes an option, which all users
/// of the host can read while `docker create` runs.
///
/// # Errors
/// A secret does not fit.
pub fn variables(
    options: &mut Options,
    variables: &[(String, String)],
    secrets: &[(String, String)],
) -> Result<String, String> {
    let mut file = String::new();
    let is_secret = |name: &String| secrets.iter().any(|(secret, _)| secret == name);
    let plain = variables.iter().filter(|(name, _)| !is_secret(name));
    for (name, value) in plain.chain(secrets) {
        if is_line(name, value) {
            file.push_str(&format!("{name}={value}\n"));
        } else if is_secret(name) {
            return Err(format!(
                "secret variable {name} has several lines or is too long for Docker: {USE_MESOS}"
            ));
        } else {
            options.add("env", format!("{name}={value}"));
        }
    }
    Ok(file)
}

/// Whether a variable survives the file format unchanged. Source: Docker, `--env-file`.
fn is_line(name: &str, value: &str) -> bool {
    !name.is_empty()
        && !name.starts_with('#')
        && !name.contains(char::is_whitespace)
        && !value.contains('\n')
        && !value.ends_with('\r')
        && name.len() + value.len() < limits::CONTAINER_VARIABLE
}

/// A container's memory limit in bytes.
pub fn memory(resources: &Resources, limits: ResourceLimits) -> Option<u64> {
    match limits.mem {
        None => Some(bytes(resources.scalar("mem"))),
        Some(Ceiling::Amount(most)) => Some(bytes(most)),
        Some(Ceiling::Infinite) => None,
    }
}

fn bytes(mem: Amount) -> u64 {
    let bytes = thousandths(mem).saturating_mul(MEBIBYTE) / 1000;
    bytes.max(limits::TASK_MEMORY_LEAST)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use shoal_api::network::{Network, PortMapping, Transport};
    use shoal_api::task::Demand;

    use super::*;
    use crate::runtime::sample;

    fn render(build: impl FnOnce(&mut Options) -> Result<(), String>) -> Result<String, String> {
        let mut options = Options::default();
        build(&mut options).map(|()| options.0.join(" "))
    }

    fn spec(demands: Vec<Demand>) -> TaskSpec {
        let spec = TaskSpec::clone(&sample::assignment(None, &[]).spec);
        TaskSpec {
            demands: demands.into(),
            ..spec
        }
    }

    #[test]
    fn container_settings_become_options() {
        use shoal_api::container::Setting::{ExtraHost, ReadOnly, StopSignal, WorkingDir};
        let all = vec![
            WorkingDir("/w".into()),
            ExtraHost("db".into(), "::1".into()),
            ReadOnly,
            StopSignal(3),
        ];
        let mut options = Options::default();
        options.settings(&spec(vec![
            Demand::Hostname("h".into()),
            Demand::Container(all),
        ]));
        assert_eq!(
            options.0.join(" "),
            "--hostname=h --workdir=/w --add-host=db:::1 --read-only=true --stop-signal=3"
        );
    }

    #[test]
    fn resource_options_match_mesos() {
        let args = |resources: &str, limits, has_quota| {
            let resources = Resources::parse(resources).unwrap();
            render(|options| {
                options.resources(&resources, limits, has_quota);
                Ok(())
            })
            .unwrap()
        };
        let none = ResourceLimits::default();
        assert_eq!(
            args("cpus:0.5;mem:64", none, false),
            "--cpu-shares=512 --memory=67108864"
        );
        assert_eq!(
            args("cpus:0.5;mem:1", none, true),
            "--cpu-shares=512 --cpu-period=100000 --cpu-quota=50000 --memory=33554432"
        );
        let limits = ResourceLimits {
            cpus: Some(Ceiling::Amount(Amount(2000))),
            mem: Some(Ceiling::Infinite),
        };
        assert_eq!(
            args("cpus:1;mem:64", limits, true),
            "--cpu-shares=1024 --cpu-period=100000 --cpu-quota=200000 --memory-reservation=67108864"
        );
    }

    #[test]
    fn a_terminal_and_shared_memory_are_passed_on() {
        let terminal = Demand::Terminal(shoal_api::linux::Terminal::default());
        let spec = spec(vec![terminal, Demand::Ipc(Ipc::Private(Some(16)))]);
        let mut options = Options::default();
        options.terminal_and_ipc(&spec);
        assert_eq!(options.0, ["--tty=true", "--ipc=private", "--shm-size=16m"]);
    }

    #[test]
    fn networks_become_options() {
        let port = PortMapping {
            host: 31000,
            container: 80,
            transport: Transport::Tcp,
        };
        let network = |name: Option<&str>| Network {
            name: name.map(Arc::from),
            ports: vec![port],
            labels: Vec::new(),
        };
        let args = |networks: Vec<Network>, has_none| {
            let hostname = Demand::Hostname(Arc::from("h"));
            let spec = spec(vec![Demand::Networks(networks), hostname]);
            render(|options| options.network(&spec, has_none))
        };
        assert_eq!(args(Vec::new(), false).unwrap(), "--network=host");
        assert_eq!(args(Vec::new(), true).unwrap(), "--network=none");
        assert_eq!(
            args(vec![network(None)], false).unwrap(),
            "--network=bridge --publish=31000:80/tcp --hostname=h"
        );
        let named = args(vec![network(Some("web"))], false).unwrap();
        assert!(named.starts_with("--network=web "), "{named}");
        let two = vec![network(Some("a")), network(Some("b"))];
        assert!(args(two, false).unwrap_err().contains("several"));
        for bad in ["container:x", "name=x,ip=1", ""] {
            assert!(args(vec![network(Some(bad))], false).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_non_root_user_gets_no_new_privileges() {
        let user = Identity {
            uid: 5,
            gid: 6,
            groups: vec![6, 7],
        };
        let args = |demands, identity, capabilities, no_new_privileges| {
            let spec = spec(demands);
            let args = render(|options| {
                options.privileges(&spec, identity, capabilities, no_new_privileges);
                Ok(())
            });
            args.unwrap()
        };
        assert_eq!(args(Vec::new(), None, None, false), "");
        assert_eq!(
            args(Vec::new(), Some(&user), None, false),
            "--user=5:6 --group-add=7 --security-opt=no-new-privileges"
        );
        let (all, some) = (
            vec![Demand::SystemCalls(SystemCalls::All)],
            CapabilitySet::named("NET_RAW"),
        );
        assert_eq!(
            args(all, None, some, true),
            "--security-opt=no-new-privileges --cap-drop=ALL --cap-add=NET_RAW \
             --security-opt=seccomp=unconfined"
        );
    }

    #[test]
    fn limits_have_docker_s_names() {
        let limit = |resource: Resource| Limit {
            resource: resource as u32,
            soft: 7,
            hard: u64::MAX,
        };
        let args = |resource| render(|options| options.limits(&[limit(resource)]));
        let files = args(Resource::Nofile);
        assert_eq!(files.unwrap(), "--ulimit=nofile=7:-1");
        assert!(args(Resource::As).is_err());
    }

    #[test]
    fn sandbox_targets_are_translated() {
        let args = |fixture: &Fixture| render(|options| options.mount(fixture, Path::new("/s/1")));
        let bind = |source: &str, target: &str, read_only| {
            args(&Fixture::Bind {
                source: source.to_owned(),
                target: target.to_owned(),
                read_only,
            })
        };
        assert_eq!(
            bind("/s/1", "/s/1", false).unwrap(),
            "--mount=type=bind,source=/s/1,target=/mnt/mesos/sandbox"
        );
        assert_eq!(
            bind("/a,readonly=false", "/s/1/d", true).unwrap(),
            "--mount=type=bind,\"source=/a,readonly=false\",target=/mnt/mesos/sandbox/d,readonly"
        );
        let memory = |target: &str| {
            args(&Fixture::Memory {
                target: target.to_owned(),
                options: vec![("size".to_owned(), "5".to_owned())],
            })
        };
        assert_eq!(memory("/m").unwrap(), "--tmpfs=/m:size=5");
        assert!(memory("/m:exec").is_err());
    }

    #[test]
    fn reserved_and_malformed_parameters_are_rejected() {
        let args = |name: &str, value: &str| {
            let asked = DaemonOptions {
                is_privileged: true,
                parameters: vec![(Arc::from(name), Arc::from(value))],
            };
            render(|options| options.parameters(&asked))
        };
        let good = args("shm-size", "1g --rm=false").unwrap();
        assert_eq!(good, "--privileged=true --shm-size=1g --rm=false");
        for bad in ["name", "rm", "", "-", "--privileged", "a=b", "a b"] {
            assert!(args(bad, "x").is_err(), "{bad}");
        }
    }

    #[test]
    fn a_command_overrides_the_entrypoint() {
        let words = |command: &Command| {
            let mut options = Options::default();
            options.add("rm", true);
            options.finish(&Image::named("a:1"), command).join(" ")
        };
        assert_eq!(
            words(&Command::Shell(Arc::from("x y"))),
            "create --entrypoint=/bin/sh --rm=true a:1 -c x y"
        );
        let arguments = vec![Arc::from("x"), Arc::from("--rm")];
        assert_eq!(
            words(&Command::Exec {
                program: Arc::from("/bin/x"),
                arguments: arguments.clone(),
            }),
            "create --entrypoint=/bin/x --rm=true a:1 --rm"
        );
        assert_eq!(
            words(&Command::Image { arguments }),
            "create --rm=true a:1 x --rm"
        );
    }

    #[test]
    fn secrets_are_never_on_the_command_line() {
        let owned = |all: &[(&str, &str)]| -> Vec<(String, String)> {
            let all = all.iter();
            all.map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect()
        };
        let mut options = Options::default();
        let plain = owned(&[("A", "1 = \"x\" "), ("B", "two\nlines"), ("C", "open")]);
        let file = variables(&mut options, &plain, &owned(&[("C", "s3cret")])).unwrap();
        assert_eq!(file, "A=1 = \"x\" \nC=s3cret\n");
        assert_eq!(options.0, ["--env=B=two\nlines"]);
        let why = variables(&mut options, &plain, &owned(&[("C", "s3cret\nx")])).unwrap_err();
        assert!(
            why.contains("variable C") && !why.contains("s3cret"),
            "{why}"
        );
    }
}
