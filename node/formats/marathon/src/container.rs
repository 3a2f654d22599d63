//! Parses one container of a pod, with the settings that it inherits from the pod. Source:
//! Marathon.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use serde_json::{Map, Value, json};
use shoal_api::image::Rules;
use shoal_api::isolation::{Ceiling, Mount, Mounted, ResourceLimits};
use shoal_api::linux::Ipc;
use shoal_api::network::Network;
use shoal_api::pod::Container;
use shoal_api::secret::{Secret, SecretPlace};
use shoal_api::service::{
    ProbePort, ServiceCheck, ServiceHealth, ServicePort, ServiceProbe, TaskTemplate,
};
use shoal_api::task::{Demand, SharedFolder};
use shoal_api::{Amount, Command, Image, InstanceId, Resources};
use shoal_workload::compile::{context, mount_point};

use crate::app::{Reader, TASK};
use crate::checks::{by_http, seconds};
use crate::fields::{Fields, Mistakes};
use crate::secrets::{Sources, demand};

/// The settings that a container inherits from its pod.
pub(crate) struct Around<'a> {
    /// The default user.
    pub(crate) user: Option<&'a str>,
    /// The pod's variables. The container's own override them.
    pub(crate) environment: &'a [(Arc<str>, Arc<str>)],
    /// The pod's secret variables. The container's own override them.
    pub(crate) secrets: &'a [Secret],
    /// The sources of the pod's secrets.
    pub(crate) sources: &'a Sources,
    /// The pod's labels. The container's own override them.
    pub(crate) labels: &'a [(Arc<str>, Arc<str>)],
    /// The pod's volumes, by name.
    pub(crate) volumes: &'a BTreeMap<Arc<str>, Volume>,
    /// The networks of all containers. Empty for the host network.
    pub(crate) networks: &'a [Network],
    /// The pod's IPC mode.
    pub(crate) ipc: Option<Ipc>,
}

/// A volume of a pod.
pub(crate) enum Volume {
    /// A directory that the containers share. It is deleted with them, unless it is persistent.
    Shared,
    /// A path on the host, or in the sandbox of the container.
    Host(Mount),
    /// A secret with this source.
    Secret(Arc<str>),
}

impl Reader<'_> {
    /// Parses one container, and appends its ports to those of the earlier containers.
    pub(crate) fn pod_container(
        &mut self,
        around: &Around<'_>,
        ports: &mut Vec<ServicePort>,
    ) -> Container {
        let name = self.container_name();
        let image = self.pod_image();
        let has_image = image.is_some();
        let command = self.container_command(has_image);
        let resources = self.part("resources", |own| own.resources(&TASK));
        let first = ports.len();
        self.endpoints(around.networks, ports);
        let (health, check) = (
            self.container_health(first, ports),
            self.container_check(first, ports),
        );
        let mut demands = self.container_mounts(around, has_image);
        demands.extend(self.container_limits(&resources));
        demands.extend(self.kept_uris());
        demands.extend(self.container_linux(around.ipc));
        let own = self.table("labels");
        let said: BTreeSet<&str> = own.iter().map(|(name, _)| &**name).collect();
        let labels = around.labels.iter();
        let labels = labels.filter(|(name, _)| !said.contains(&**name));
        let labels: Vec<(Arc<str>, Arc<str>)> = labels.chain(&own).cloned().collect();
        let mut environment = around.environment.to_vec();
        let mut secrets = Vec::from_iter(self.pull_config("image", around.sources));
        let variables = self.variables(around.sources, &mut secrets);
        demands.extend(demand(inherited(around.secrets, &variables, secrets)));
        environment.extend(variables);
        let own = self.fields.text("user", self.mistakes);
        if let Some(user) = own {
            self.put("user", json!(user));
        }
        let task = TaskTemplate {
            command,
            context: context::of_container(self.id, &name, &resources, &labels),
            environment,
            user: own.or(around.user).map(Arc::from),
            resources,
            uris: self.uris("artifacts"),
            constraints: Vec::new(),
            kill_grace: self.container_grace(),
            image,
        };
        Container {
            name,
            task,
            ports: (ports.len() - first) as u16,
            health,
            check,
            demands,
        }
    }

    fn container_name(&mut self) -> Arc<str> {
        // Published definitions use upper-case letters here, which a task id can hold.
        let given = self.fields.get("name").and_then(Value::as_str);
        let given = given.filter(|name| is_name(&name.to_ascii_lowercase()));
        let name = given.or_else(|| name_of(self.fields, self.mistakes));
        let name = name.unwrap_or_default();
        let any = InstanceId {
            service: 0,
            number: 0,
        };
        if let Err(why) = any.container_task(self.id, name) {
            let why = format!("is too long in combination with the pod's id: {why}");
            self.mistakes.of_rule(&self.fields.at("name"), why);
        }
        self.put("name", json!(name));
        Arc::from(name)
    }

    fn pod_image(&mut self) -> Option<Image> {
        let given = self.fields.object("image", self.mistakes)?;
        let path = self.fields.at("image");
        let fields = Fields::new(given, &path);
        if fields.text("kind", self.mistakes) != Some("DOCKER") {
            self.mistakes
                .of_type(&fields.at("kind"), "error.unknown.enum.literal");
        }
        let Some(name) = fields.text("id", self.mistakes) else {
            self.mistakes
                .of_type(&fields.at("id"), "error.path.missing");
            return None;
        };
        let fresh = fields.flag("forcePull", self.mistakes).unwrap_or(false);
        self.keep("image");
        Some(Image {
            fresh,
            rules: Rules::Mesos,
            ..Image::named(name)
        })
    }

    /// Parses the command, which is optional if the container has an image.
    fn container_command(&mut self, has_image: bool) -> Command {
        let given = self.fields.object("exec", self.mistakes);
        let path = self.fields.at("exec");
        let Some(given) = given else {
            if !has_image {
                let why = "is missing: without an image a container needs a command";
                self.mistakes.of_rule(&path, why);
            }
            return Command::Image {
                arguments: Vec::new(),
            };
        };
        let fields = Fields::new(given, &path);
        let replaces = fields.flag("overrideEntrypoint", self.mistakes);
        let command = self.words(fields);
        self.keep("exec");
        match command {
            Some(Command::Exec { arguments, .. }) if has_image && replaces != Some(true) => {
                Command::Image { arguments }
            }
            Some(command) => command,
            // The error has been recorded already.
            None => Command::Shell(Arc::from("")),
        }
    }

    /// Parses a check of the container. Its endpoints start at index `first` of `ports`.
    fn container_probe(
        &mut self,
        (given, path): (&Map<String, Value>, &str),
        first: usize,
        ports: &[ServicePort],
    ) -> Option<ServiceProbe> {
        let fields = Fields::new(given, path);
        let kinds = ["http", "tcp", "exec"].into_iter();
        let kinds: Vec<&str> = kinds.filter(|kind| fields.get(kind).is_some()).collect();
        let [kind] = kinds[..] else {
            let why = "Only one of http, tcp, or command may be specified";
            self.mistakes.of_rule(path, why);
            return None;
        };
        let (object, inner) = (fields.object(kind, self.mistakes)?, fields.at(kind));
        let how = Fields::new(object, &inner);
        if kind == "exec" {
            return self.words(how).map(ServiceProbe::Command);
        }
        let name = how.text("endpoint", self.mistakes).unwrap_or_default();
        let mut own = ports[first..].iter();
        let Some(at) = own.position(|port| port.name.as_deref() == Some(name)) else {
            let why = "must be contained in the container endpoints";
            self.mistakes.of_rule(&how.at("endpoint"), why);
            return None;
        };
        let port = ProbePort::Index((first + at) as u16);
        if kind == "tcp" {
            return Some(ServiceProbe::Tcp { port });
        }
        let scheme = how.text("scheme", self.mistakes).unwrap_or("HTTP");
        if !["HTTP", "HTTPS"].contains(&scheme) {
            self.mistakes
                .of_type(&how.at("scheme"), "error.unknown.enum.literal");
        }
        let path = how.text("path", self.mistakes).unwrap_or("/");
        Some(by_http(scheme, port, path))
    }

    fn container_health(&mut self, first: usize, ports: &[ServicePort]) -> Option<ServiceHealth> {
        let given = self.fields.object("healthCheck", self.mistakes)?;
        let path = self.fields.at("healthCheck");
        let probe = self.container_probe((given, &path), first, ports)?;
        let fields = Fields::new(given, &path);
        let pace = self.pace(fields, (15, 60, 20));
        if pace.timeout >= pace.interval {
            let (got, most) = (pace.timeout.as_secs_f64(), pace.interval.as_secs_f64());
            let why = format!("got {got}, expected less than {most}");
            self.mistakes.of_rule(&fields.at("timeoutSeconds"), why);
        }
        let grace = fields.seconds("gracePeriodSeconds", self.mistakes);
        let grace = grace.unwrap_or(Duration::from_secs(300));
        let failures = fields.whole("maxConsecutiveFailures", u32::MAX.into(), self.mistakes);
        let failures = failures.unwrap_or(3) as u32;
        let mut shown = Value::Object(given.clone());
        for (name, time) in [
            ("gracePeriodSeconds", grace),
            ("delaySeconds", pace.delay),
            ("intervalSeconds", pace.interval),
            ("timeoutSeconds", pace.timeout),
        ] {
            shown[name] = seconds(time);
        }
        shown["maxConsecutiveFailures"] = json!(failures);
        self.put("healthCheck", shown);
        Some(ServiceHealth {
            probe,
            host: Ipv4Addr::LOCALHOST.into(),
            pace,
            grace,
            failures,
        })
    }

    fn container_check(&mut self, first: usize, ports: &[ServicePort]) -> Option<ServiceCheck> {
        let given = self.fields.object("check", self.mistakes)?;
        let path = self.fields.at("check");
        let probe = self.container_probe((given, &path), first, ports)?;
        let pace = self.pace(Fields::new(given, &path), (15, 60, 20));
        self.keep("check");
        Some(ServiceCheck { probe, pace })
    }

    /// Parses the container's volume mounts.
    fn container_mounts(&mut self, around: &Around<'_>, has_image: bool) -> Vec<Demand> {
        let (mut shared, mut mounted, mut secrets) = (Vec::new(), Vec::new(), Vec::new());
        for (object, path) in self.fields.objects("volumeMounts", self.mistakes) {
            let fields = Fields::new(object, &path);
            let name = name_of(fields, self.mistakes).unwrap_or_default();
            let Some((name, volume)) = around.volumes.get_key_value(name) else {
                let why = "Referenced Volume in VolumeMount should exist";
                self.mistakes.of_rule(&fields.at("name"), why);
                continue;
            };
            let at = fields.text("mountPath", self.mistakes).unwrap_or_default();
            let read_only = fields.flag("readOnly", self.mistakes).unwrap_or(false);
            let at = match mount_point(at) {
                Ok(at) => at,
                Err(why) => {
                    self.mistakes.of_rule(&fields.at("mountPath"), why);
                    continue;
                }
            };
            let why = match volume {
                Volume::Shared if at.starts_with('/') && !has_image => {
                    "must be relative without an image: a shared volume is a directory in each container's sandbox"
                }
                Volume::Shared if read_only => {
                    "cannot be read only: every container can write to a shared volume"
                }
                Volume::Shared => {
                    let (path, at) = (Arc::clone(name), Arc::from(at));
                    shared.push(SharedFolder { path, at });
                    continue;
                }
                Volume::Secret(source) => {
                    secrets.push(Secret {
                        name: Arc::clone(source),
                        place: SecretPlace::File(Arc::from(at)),
                    });
                    continue;
                }
                Volume::Host(what) => {
                    mounted.push(Mounted {
                        at: Arc::from(at),
                        read_only,
                        what: what.clone(),
                    });
                    continue;
                }
            };
            self.mistakes.of_rule(&fields.at("mountPath"), why);
        }
        self.keep("volumeMounts");
        let shared = (!shared.is_empty()).then(|| Demand::Shared(shared));
        let mounted = (!mounted.is_empty()).then(|| Demand::Mounts(mounted));
        let demands = [shared, mounted, demand(secrets)];
        demands.into_iter().flatten().collect()
    }

    /// Parses the resource limits, which can exceed the requests.
    pub(crate) fn container_limits(&mut self, resources: &Resources) -> Option<Demand> {
        let given = self.fields.object("resourceLimits", self.mistakes)?;
        let path = self.fields.at("resourceLimits");
        let mut of = |name: &str| {
            let value = given.get(name).filter(|value| !value.is_null())?;
            let asked = resources.scalar(name);
            let number = value.as_f64().and_then(Amount::from_f64);
            let why = match (value.as_str(), number) {
                (Some("unlimited"), _) => return Some(Ceiling::Infinite),
                (_, Some(most)) if most >= asked => return Some(Ceiling::Amount(most)),
                (_, Some(_)) => format!(
                    "resource limit must be greater than or equal to requested resource ({asked})"
                ),
                (_, None) => "must be 'unlimited' or a number".to_owned(),
            };
            self.mistakes.of_rule(&format!("{path}/{name}"), why);
            None
        };
        let limits = ResourceLimits {
            cpus: of("cpus"),
            mem: of("mem"),
        };
        self.keep("resourceLimits");
        Some(Demand::ResourceLimits(limits))
    }

    /// The downloads that the agent may cache.
    fn kept_uris(&mut self) -> Option<Demand> {
        let artifacts = self.fields.get("artifacts").and_then(Value::as_array);
        let kept = artifacts.into_iter().flatten();
        let kept = kept.filter(|one| one["cache"] == json!(true));
        let kept: Vec<Arc<str>> = kept
            .filter_map(|one| one["uri"].as_str())
            .map(Arc::from)
            .collect();
        (!kept.is_empty()).then(|| Demand::Kept(kept))
    }

    fn container_grace(&mut self) -> Option<Duration> {
        let given = self.fields.object("lifecycle", self.mistakes)?;
        let path = self.fields.at("lifecycle");
        let fields = Fields::new(given, &path);
        self.keep("lifecycle");
        fields.seconds("killGracePeriodSeconds", self.mistakes)
    }

    /// Parses the variables of a pod or a container.
    pub(crate) fn variables(
        &mut self,
        sources: &Sources,
        secrets: &mut Vec<Secret>,
    ) -> Vec<(Arc<str>, Arc<str>)> {
        const NAMES: &str = "must contain only alphanumeric chars or underscore, must not begin with a number, and \
             must be 254 chars or less";
        let given = self.fields.get("environment").and_then(Value::as_object);
        for (name, _) in given.into_iter().flatten() {
            if !is_variable(name) {
                let at = format!("{}/{name}", self.fields.at("environment"));
                self.mistakes.of_rule(&at, NAMES);
            }
        }
        self.environment("environment", sources, secrets)
    }
}

/// The pod's secrets that a container inherits: all whose variables it does not set itself.
fn inherited(all: &[Secret], variables: &[(Arc<str>, Arc<str>)], own: Vec<Secret>) -> Vec<Secret> {
    let is_said = |secret: &Secret| {
        let mut said = variables.iter().map(|(name, _)| name);
        let is_other = own.iter().any(|one| one.place == secret.place);
        is_other || said.any(|name| secret.place == SecretPlace::Variable(Arc::clone(name)))
    };
    let mut inherited: Vec<Secret> = all.iter().filter(|one| !is_said(one)).cloned().collect();
    inherited.extend(own);
    inherited
}

/// Parses the `name` of an object in a pod, and records an error if it is invalid.
pub(crate) fn name_of<'a>(fields: Fields<'a, '_>, mistakes: &mut Mistakes) -> Option<&'a str> {
    let at = fields.at("name");
    if fields.get("name").is_none() {
        mistakes.of_type(&at, "error.path.missing");
    }
    let name = fields.text("name", mistakes)?;
    if !is_name(name) {
        let why = "must fully match regular expression '^[a-z0-9]([-a-z0-9]*[a-z0-9])?$', with at most 63 characters";
        mistakes.of_rule(&at, why);
    }
    Some(name)
}

fn is_name(name: &str) -> bool {
    let plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    (1..=63).contains(&name.len())
        && name.chars().all(plain)
        && !name.starts_with('-')
        && !name.ends_with('-')
}

fn is_variable(name: &str) -> bool {
    let plain = |c: char| c.is_ascii_alphanumeric() || c == '_';
    (1..=254).contains(&name.len())
        && name.chars().all(plain)
        && !name.starts_with(|c: char| c.is_ascii_digit())
}
