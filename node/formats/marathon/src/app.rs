//! Parses and validates app definitions, and adds Marathon's defaults. The JSON is stored beside
//! the spec that the scheduler uses. Source: Marathon.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde_json::{Map, Value, json};
use shoal_api::matcher::Pattern;
use shoal_api::network::Network;
use shoal_api::service::{
    Backoff, Constraint, Field, Rule, ServicePort, TaskTemplate, Unreachable, Upgrade, Victim,
};
use shoal_api::task::{Demand, Uri};
use shoal_api::{Amount, Resources, ServiceId, ServiceSpec};
use shoal_workload::compile::CompiledService;
use shoal_workload::compile::context;
use shoal_workload::model::Service;

use crate::enums::{OF_APPS, OF_PODS, canonical};
use crate::extension::strip_routing;
use crate::fields::{Fields, Mistakes, number};
use crate::limits::{INSTANCES, PORTS, URIS};
use crate::mappings::leave_networks;
use crate::policy::{into_labels, replaces_instances, told};
use crate::problem::{Detail, Problem};
use crate::secrets::demand;
use crate::volumes::mounts;

/// The names that an app cannot have, because they are routes below an app. Source: Marathon.
const RESERVED: [&str; 3] = ["restart", "tasks", "versions"];
/// The name, the default and the minimum of each task resource.
pub(crate) const TASK: [(&str, f64, f64); 4] = [
    ("cpus", 1.0, 0.001),
    ("mem", 128.0, 0.0),
    ("disk", 0.0, 0.0),
    ("gpus", 0.0, 0.0),
];

/// A validated app or pod definition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct App {
    /// Its path.
    pub id: ServiceId,
    /// The parsed definition.
    pub spec: ServiceSpec,
}

impl From<CompiledService> for App {
    fn from(CompiledService { id, spec }: CompiledService) -> App {
        App { id, spec }
    }
}

/// Applies a partial update to a stored app: each given field replaces the stored one.
pub fn merge(old: &ServiceSpec, given: &Map<String, Value>) -> Map<String, Value> {
    let mut merged = stored(old);
    merged.insert("instances".to_owned(), json!(old.instances));
    leave_networks(&mut merged, given);
    let given = given.iter().filter(|(_, value)| !value.is_null());
    // A field replaces its stored alternative. Alternatives that are sent together are validated together.
    for (key, value) in given.clone() {
        let is_empty = value == "" || *value == json!([]);
        match key.as_str() {
            "cmd" if !is_empty => drop(merged.remove("args")),
            "args" if !is_empty => drop(merged.remove("cmd")),
            "uris" => drop(merged.remove("fetch")),
            "ports" => drop(merged.remove("portDefinitions")),
            _ => {}
        }
    }
    merged.extend(given.map(|(key, value)| (key.clone(), value.clone())));
    merged
}

/// The definition in Marathon's format, without id, version and the number of instances.
pub fn stored(spec: &ServiceSpec) -> Map<String, Value> {
    let Some(service) = Service::stored(&spec.definition) else {
        return serde_json::from_slice(&spec.definition).unwrap_or_default();
    };
    // The reader adds Marathon's defaults. A rendering has no relative paths, so any id gives the same result.
    let id = ServiceId::new("/a").expect("it is a path");
    stored(&App::read_leniently(&id, &crate::render("", &service)).0)
}

/// Resolves a path that may be relative to a group.
///
/// # Errors
/// Marathon's message for an invalid path.
pub fn resolve(base: &str, id: &str) -> Result<ServiceId, String> {
    const SEGMENT: &str = r"^(([a-z0-9]|[a-z0-9][a-z0-9\-]*[a-z0-9])\.)*([a-z0-9]|[a-z0-9][a-z0-9\-]*[a-z0-9])|(\.|\.\.)$";
    let path = absolute(base, id);
    ServiceId::new(&path).map_err(|why| match path.as_str() {
        "/" if id.is_empty() => "Path must contain at least one path element".to_owned(),
        "/" => "must not be root".to_owned(),
        path if path.len() > ServiceId::BYTES => why,
        _ => format!("must fully match regular expression '{SEGMENT}'"),
    })
}

/// Resolves the path of a dependency: an app, or a group, which may be the root.
///
/// # Errors
/// The path is invalid.
pub(crate) fn needed(base: &str, id: &str) -> Result<String, String> {
    match absolute(base, id) {
        path if path == "/" => Ok(path),
        path => resolve("", &path).map(|id| id.to_string()),
    }
}

/// The absolute path, with `..` resolved.
pub fn absolute(base: &str, id: &str) -> String {
    let whole = match id.starts_with('/') {
        true => id.to_owned(),
        false => format!("{base}/{id}"),
    };
    let mut parts: Vec<&str> = Vec::new();
    for part in whole.split('/').filter(|part| !part.is_empty()) {
        match part {
            ".." => drop(parts.pop()),
            "." => {}
            part => parts.push(part),
        }
    }
    format!("/{}", parts.join("/"))
}

impl App {
    /// Parses an app definition. `path` is its position in the document.
    ///
    /// # Errors
    /// All validation errors together.
    pub fn read(id: ServiceId, given: &Map<String, Value>, path: &str) -> Result<App, Problem> {
        let mut mistakes = Mistakes::default();
        let given = canonical(into_labels(given), OF_APPS);
        let fields = Fields::new(&given, path);
        let last = id.as_str().rsplit('/').next().unwrap_or_default();
        if RESERVED.contains(&last) {
            let why = "must not end with any of the following reserved keywords: restart, tasks, versions, ., ..";
            mistakes.of_rule(&fields.at("id"), why);
        }
        let spec = Reader {
            id: &id,
            fields,
            mistakes: &mut mistakes,
            out: Map::new(),
        }
        .read();
        mistakes.finish()?;
        Ok(App { id, spec })
    }

    /// Reads an app or a pod as far as possible, and reports its problems separately.
    pub fn read_leniently(
        id: &ServiceId,
        given: &Map<String, Value>,
    ) -> (ServiceSpec, Result<(), Problem>) {
        let (is_pod, mut mistakes) = (given.contains_key("containers"), Mistakes::default());
        let given = canonical(into_labels(given), if is_pod { OF_PODS } else { OF_APPS });
        let reader = Reader {
            id,
            fields: Fields::new(&given, ""),
            mistakes: &mut mistakes,
            out: Map::new(),
        };
        let spec = if is_pod { reader.pod() } else { reader.read() };
        (spec, mistakes.finish())
    }

    /// Parses a document that is one app, including its id.
    ///
    /// # Errors
    /// As for [`App::read`], or the id is missing or invalid.
    pub fn read_named(given: &Map<String, Value>) -> Result<App, Problem> {
        App::read(own_id(given)?, given, "")
    }
}

/// The `id` of a document.
pub(crate) fn own_id(given: &Map<String, Value>) -> Result<ServiceId, Problem> {
    let detail = |error| Detail {
        path: "/id".to_owned(),
        error,
    };
    match given.get("id") {
        Some(Value::String(id)) => {
            let id = resolve("", id);
            id.map_err(|why| Problem::Rules(vec![detail(why)]))
        }
        Some(_) | None => {
            let why = "error.path.missing".to_owned();
            Err(Problem::Types(vec![detail(why)]))
        }
    }
}

/// Parses one definition, and builds its stored form.
pub(crate) struct Reader<'a> {
    pub(crate) id: &'a ServiceId,
    pub(crate) fields: Fields<'a, 'a>,
    pub(crate) mistakes: &'a mut Mistakes,
    pub(crate) out: Map<String, Value>,
}

impl Reader<'_> {
    fn read(mut self) -> ServiceSpec {
        self.refuse_unsupported();
        self.container();
        let sources = self.sources();
        let (volumes, mounted, mut secrets) = self.volumes(&sources);
        let networks = self.networks();
        let instances = self.fields.whole("instances", INSTANCES, self.mistakes);
        let image = self.image();
        secrets.extend(self.pull_config("container/docker", &sources));
        let command = self.command(image.as_ref());
        let resources = self.resources(&TASK);
        let environment = self.environment("env", &sources, &mut secrets);
        let labels = self.table("labels");
        let (kind, trial) = self.policy(&labels);
        let (priority, restarts) = (self.priority(&labels), self.restarts(&labels, &kind));
        let holding = self.holding(volumes, &kind);
        let (limits, linux) = (self.container_limits(&resources), self.app_linux());
        let context = context::of_service(self.id, &resources, &told(&labels));
        let ports = self.ports_in(&networks);
        let health = self.health(ports.len());
        let readiness = self.readiness(&ports);
        let check = self.check(ports.len());
        let (constraints, uris) = (self.constraints(), self.uris("fetch"));
        let upgrade = self.upgrade("upgradeStrategy");
        let mut upgrade = self.single(&labels, instances.unwrap_or(1), upgrade);
        let backoff = self.backoff(["backoffSeconds", "maxLaunchDelaySeconds"]);
        let mut unreachable = self.unreachable();
        if !holding.volumes.is_empty() {
            (upgrade, unreachable) = self.of_residents("upgradeStrategy", upgrade, unreachable);
        }
        let victim = self.victim();
        let (grace, user) = (self.kill_grace(), self.user());
        let dependencies = self.dependencies();
        self.put("executor", json!(""));
        self.finish(ServiceSpec {
            instances: instances.unwrap_or(1) as u32,
            task: TaskTemplate {
                command,
                context,
                environment,
                user,
                resources,
                uris,
                constraints,
                kill_grace: grace,
                image,
            },
            kind,
            ports,
            health,
            readiness,
            check,
            upgrade,
            trial,
            backoff,
            unreachable,
            victim,
            dependencies,
            config: 0,
            definition: Bytes::new(),
            decoded: Default::default(),
            pod: None,
            networks,
            holding,
            demands: [all([mounts(mounted), limits, demand(secrets)]), linux].concat(),
            priority,
            restarts,
        })
    }

    fn kill_grace(&mut self) -> Option<Duration> {
        const NAME: &str = "taskKillGracePeriodSeconds";
        let grace = self.fields.seconds(NAME, self.mistakes)?;
        self.put(NAME, json!(grace.as_secs_f64()));
        Some(grace)
    }

    fn user(&mut self) -> Option<Arc<str>> {
        let user = self.fields.text("user", self.mistakes)?;
        self.put("user", json!(user));
        Some(Arc::from(user))
    }

    pub(crate) fn put(&mut self, name: &str, value: Value) {
        self.out.insert(name.to_owned(), value);
    }

    /// Rejects unsupported fields, so that none is silently ignored.
    fn refuse_unsupported(&mut self) {
        let is_plain = |name: &str, value: &Value| {
            let is_command = value == "" || value == "//cmd";
            name == "executor" && is_command
        };
        let names = [("executor", "only the command executor is supported")];
        for (name, why) in names {
            if let Some(value) = self.fields.get(name)
                && !is_plain(name, value)
            {
                self.mistakes.of_rule(&self.fields.at(name), why);
            }
        }
    }

    /// Parses the resources in `wanted`, which has the name, the default and the minimum of each.
    pub(crate) fn resources(&mut self, wanted: &[(&str, f64, f64)]) -> Resources {
        let mut all = Resources::new();
        for (name, default, least) in wanted.iter().copied() {
            let value = self.fields.number(name, self.mistakes).unwrap_or(default);
            let amount = Amount::from_f64(value).filter(|_| value >= least && value < 1e12);
            let Some(amount) = amount else {
                let why = format!("got {value}, expected {least} or more");
                self.mistakes.of_rule(&self.fields.at(name), why);
                continue;
            };
            self.put(name, number(value));
            // The names are distinct, so this cannot fail.
            let _ = all.add(&Resources::scalar_of(name, amount));
        }
        all
    }

    pub(crate) fn table(&mut self, name: &str) -> Vec<(Arc<str>, Arc<str>)> {
        let rows = self.fields.table(name, self.mistakes);
        if !rows.is_empty() {
            let object = rows
                .iter()
                .map(|(key, value)| ((*key).to_owned(), json!(value)));
            self.put(name, Value::Object(object.collect()));
        }
        let shared = rows
            .iter()
            .map(|(key, value)| (Arc::from(*key), Arc::from(*value)));
        shared.collect()
    }

    fn ports_in(&mut self, networks: &[Network]) -> Vec<ServicePort> {
        self.check_legacy_ports(networks);
        match networks {
            [] => self.ports(),
            own => self.mappings(own),
        }
    }

    fn ports(&mut self) -> Vec<ServicePort> {
        let fixed = self
            .fields
            .flag("requirePorts", self.mistakes)
            .unwrap_or(false);
        self.put("requirePorts", json!(fixed));
        let given = self.fields.get("portDefinitions");
        let (mut ports, mut shown) = (Vec::new(), Vec::new());
        let mut push = |port: u64, name: Option<&str>, protocol: &str, labels: Value| {
            ports.push(ServicePort {
                port: port as u16,
                name: name.map(Arc::from),
                fixed: fixed && port != 0,
                mapping: None,
            });
            let mut one = json!({ "port": port, "protocol": protocol });
            if let Some(name) = name {
                one["name"] = json!(name);
            }
            if labels != json!({}) && !labels.is_null() {
                one["labels"] = labels;
            }
            shown.push(one);
        };
        if given.is_some() {
            let list = self.fields.objects("portDefinitions", self.mistakes);
            for (object, path) in list.into_iter().take(PORTS + 1) {
                let fields = Fields::new(object, &path);
                let port = fields.whole("port", u16::MAX.into(), self.mistakes);
                let protocol = fields.text("protocol", self.mistakes).unwrap_or("tcp");
                if !["tcp", "udp", "udp,tcp"].contains(&protocol) {
                    let at = fields.at("protocol");
                    self.mistakes.of_type(&at, "error.unknown.enum.literal");
                }
                let labels = fields.object("labels", self.mistakes).cloned();
                let labels = Value::Object(labels.unwrap_or_default());
                let name = fields.text("name", self.mistakes);
                push(port.unwrap_or(0), name, protocol, labels);
            }
        } else if self.fields.get("ports").is_some() {
            let list = self.fields.list("ports", self.mistakes);
            for value in list.iter().take(PORTS + 1) {
                let port = value.as_u64().filter(|port| *port <= u16::MAX.into());
                if port.is_none() {
                    let at = self.fields.at("ports");
                    self.mistakes.of_type(&at, "error.expected.jsnumber");
                }
                push(port.unwrap_or(0), None, "tcp", Value::Null);
            }
        } else {
            push(0, Some("default"), "tcp", Value::Null);
        }
        self.check_ports(&ports);
        self.put("portDefinitions", Value::from(shown));
        ports
    }

    fn check_ports(&mut self, ports: &[ServicePort]) {
        let at = self.fields.at("portDefinitions");
        let is_twice = |mut all: Vec<&str>| {
            all.sort_unstable();
            all.windows(2).any(|pair| pair[0] == pair[1])
        };
        if is_twice(
            ports
                .iter()
                .filter_map(|port| port.name.as_deref())
                .collect(),
        ) {
            self.mistakes.of_rule(&at, "Port names must be unique.");
        }
        let numbers = ports.iter().filter(|port| port.port != 0);
        let numbers: Vec<String> = numbers.map(|port| port.port.to_string()).collect();
        if is_twice(numbers.iter().map(String::as_str).collect()) {
            self.mistakes.of_rule(&at, "Ports must be unique.");
        }
        if ports.len() > PORTS {
            self.mistakes
                .of_rule(&at, format!("must have at most {PORTS} elements"));
        }
    }

    /// Parses `constraints`. Source: Marathon.
    fn constraints(&mut self) -> Vec<Constraint> {
        let mut read = Vec::new();
        let list = self.fields.list("constraints", self.mistakes);
        for (at, value) in list.iter().enumerate() {
            let path = format!("{}({at})", self.fields.at("constraints"));
            match constraint(value) {
                Ok(constraint) => read.push(constraint),
                Err(why) => self.mistakes.of_rule(&path, why),
            }
        }
        if !list.is_empty() {
            self.put("constraints", json!(list));
        }
        read
    }

    /// Parses the downloads in the list `name`, or in the legacy `uris`.
    pub(crate) fn uris(&mut self, name: &str) -> Vec<Uri> {
        let (mut uris, mut shown) = (Vec::new(), Vec::new());
        let legacy = self.fields.texts("uris", self.mistakes);
        if !legacy.is_empty() && self.fields.get(name).is_some_and(|all| *all != json!([])) {
            let why = "cannot specify both uris and fetch fields";
            self.mistakes.of_rule(&self.fields.at("uris"), why);
        }
        if legacy.len() > URIS {
            let why = format!("must have at most {URIS} elements");
            self.mistakes.of_rule(&self.fields.at("uris"), why);
            return Vec::new();
        }
        for uri in legacy {
            shown.push(json!({ "uri": uri, "extract": is_archive(uri), "executable": false }));
            uris.push((uri, None, is_archive(uri), false));
        }
        for (object, path) in self.fields.objects(name, self.mistakes) {
            let fields = Fields::new(object, &path);
            let Some(uri) = fields.text("uri", self.mistakes) else {
                self.mistakes
                    .of_type(&fields.at("uri"), "error.path.missing");
                continue;
            };
            let extract = fields.flag("extract", self.mistakes).unwrap_or(true);
            let executable = fields.flag("executable", self.mistakes).unwrap_or(false);
            uris.push((
                uri,
                fields.text("destPath", self.mistakes),
                extract,
                executable,
            ));
            shown.push(Value::Object(object.clone()));
        }
        if !shown.is_empty() {
            self.put(name, Value::from(shown));
        }
        let uris = uris.into_iter().map(|(uri, file, extract, executable)| {
            let plain = uri.split(['?', '#']).next().unwrap_or_default();
            let last = plain.rsplit('/').next().unwrap_or_default();
            Uri {
                value: Arc::from(uri),
                file: Arc::from(file.unwrap_or(last)),
                executable,
                extract: extract && !executable,
            }
        });
        uris.collect()
    }

    /// Parses the upgrade strategy in the object `name`.
    pub(crate) fn upgrade(&mut self, name: &str) -> Upgrade {
        let given = self.fields.object(name, self.mistakes);
        let given = given.cloned().unwrap_or_default();
        let path = self.fields.at(name);
        let fields = Fields::new(&given, &path);
        let mut part = |name: &str| {
            let share = fields.number(name, self.mistakes).unwrap_or(1.0);
            if !(0.0..=1.0).contains(&share) {
                let why = format!("got {share}, expected between 0.0 and 1.0");
                self.mistakes.of_rule(&fields.at(name), why);
            }
            share.clamp(0.0, 1.0)
        };
        let (minimum, surplus) = (part("minimumHealthCapacity"), part("maximumOverCapacity"));
        self.put(
            name,
            json!({ "minimumHealthCapacity": minimum, "maximumOverCapacity": surplus }),
        );
        Upgrade {
            minimum: (minimum * 1000.0).round() as u16,
            surplus: (surplus * 1000.0).round() as u16,
        }
    }

    /// Parses the launch backoff. `names` are the keys of the initial and the maximum delay.
    /// Source: Marathon.
    pub(crate) fn backoff(&mut self, names: [&str; 2]) -> Backoff {
        let mut of = |name, default| {
            let given = self.fields.seconds(name, self.mistakes);
            given.unwrap_or(Duration::from_secs(default))
        };
        let (first, most) = (of(names[0], 1), of(names[1], 300));
        let factor = self.fields.number("backoffFactor", self.mistakes);
        let factor = factor.unwrap_or(1.15);
        if !(1.0..=1000.0).contains(&factor) {
            let why = format!("got {factor}, expected 1.0 or more");
            self.mistakes.of_rule(&self.fields.at("backoffFactor"), why);
        }
        self.put(names[0], number(first.as_secs_f64()));
        self.put("backoffFactor", json!(factor));
        self.put(names[1], number(most.as_secs_f64()));
        Backoff {
            first,
            factor: (factor.clamp(1.0, 1000.0) * 1000.0).round() as u32,
            most,
        }
    }

    /// Parses `unreachableStrategy`. Source: Marathon.
    pub(crate) fn unreachable(&mut self) -> Unreachable {
        if self.fields.get("unreachableStrategy") == Some(&json!("disabled")) {
            self.put("unreachableStrategy", json!("disabled"));
            return Unreachable::Wait;
        }
        let given = self.fields.object("unreachableStrategy", self.mistakes);
        let given = given.cloned().unwrap_or_default();
        let path = self.fields.at("unreachableStrategy");
        let fields = Fields::new(&given, &path);
        let inactive = fields.seconds("inactiveAfterSeconds", self.mistakes);
        let expunge = fields.seconds("expungeAfterSeconds", self.mistakes);
        let (inactive, expunge) = (inactive.unwrap_or_default(), expunge.unwrap_or_default());
        if inactive > expunge {
            let why = "inactiveAfterSeconds must be less or equal to expungeAfterSeconds";
            self.mistakes.of_rule(&path, why);
        }
        let (first, last) = (inactive.as_secs_f64(), expunge.as_secs_f64());
        self.put(
            "unreachableStrategy",
            json!({ "inactiveAfterSeconds": first, "expungeAfterSeconds": last }),
        );
        Unreachable::Replace { inactive, expunge }
    }

    pub(crate) fn victim(&mut self) -> Victim {
        let name = self.fields.text("killSelection", self.mistakes);
        let name = name.unwrap_or("YOUNGEST_FIRST");
        self.put("killSelection", json!(name));
        match name {
            "YOUNGEST_FIRST" => Victim::Youngest,
            "OLDEST_FIRST" => Victim::Oldest,
            _ => {
                let at = self.fields.at("killSelection");
                self.mistakes.of_type(&at, "error.unknown.enum.literal");
                Victim::Youngest
            }
        }
    }

    fn dependencies(&mut self) -> Vec<Arc<str>> {
        let given = self.fields.texts("dependencies", self.mistakes);
        let group = self
            .id
            .as_str()
            .rsplit_once('/')
            .map_or("", |(group, _)| group);
        let mut paths = Vec::new();
        for (at, path) in given.iter().enumerate() {
            match needed(group, path) {
                Ok(path) => paths.push(path),
                Err(why) => {
                    let place = format!("{}({at})", self.fields.at("dependencies"));
                    self.mistakes.of_rule(&place, why);
                }
            }
        }
        if !paths.is_empty() {
            self.put("dependencies", json!(paths));
        }
        paths.into_iter().map(Arc::from).collect()
    }
}

fn all(demands: [Option<Demand>; 3]) -> Vec<Demand> {
    demands.into_iter().flatten().collect()
}

/// A hash of the fields whose change replaces the instances.
pub(crate) fn config_of(definition: &Map<String, Value>) -> u64 {
    let mut config = definition.clone();
    if let Some(labels) = config.get_mut("labels").and_then(Value::as_object_mut) {
        labels.retain(|name, _| replaces_instances(name));
        if labels.is_empty() {
            config.remove("labels");
        }
    }
    strip_routing(&mut config);
    xxhash_rust::xxh3::xxh3_64(Value::Object(config).to_string().as_bytes())
}

/// Whether Marathon extracts this URI by default.
fn is_archive(uri: &str) -> bool {
    let ends = [
        ".tgz", ".tar.gz", ".tbz2", ".tar.bz2", ".txz", ".tar.xz", ".zip",
    ];
    ends.iter().any(|end| uri.ends_with(end))
}

/// Parses a constraint such as `["rack", "IS", "r1"]`.
///
/// # Errors
/// Marathon's message for an invalid one.
pub fn constraint(value: &Value) -> Result<Constraint, String> {
    const FIELDS: &str = "Each constraint must have either 2 or 3 fields";
    let list = value.as_array().ok_or(FIELDS)?;
    let words = list.iter().map(|word| word.as_str().ok_or(FIELDS));
    let words: Vec<&str> = words.collect::<Result<_, _>>()?;
    let (field, operator, value) = match words[..] {
        [field, operator] => (field, operator, None),
        [field, operator, value] => (field, operator, Some(value)),
        _ => return Err(FIELDS.to_owned()),
    };
    let number = |why: &str| {
        value
            .and_then(|text| text.parse().ok())
            .ok_or(why.to_owned())
    };
    let pattern = || {
        let text = value.filter(|text| !text.is_empty());
        let text = text.ok_or("LIKE and UNLIKE require a non-empty, regular expression value")?;
        match Pattern::new(text) {
            Ok(_) => Ok(Arc::from(text)),
            Err(_) => Err(format!("'{text}' is not a valid regular expression")),
        }
    };
    let rule = match operator.to_ascii_uppercase().as_str() {
        "UNIQUE" if value.is_some() => return Err("UNIQUE does not accept a value".to_owned()),
        "UNIQUE" => Rule::Unique,
        "CLUSTER" => Rule::Cluster(value.filter(|text| !text.is_empty()).map(Arc::from)),
        "GROUP_BY" => match value {
            None | Some("" | "inf") => Rule::GroupBy(1),
            Some(_) => Rule::GroupBy(number(
                "GROUP BY must define an integer value or else no value at all",
            )?),
        },
        "LIKE" => Rule::Like(pattern()?),
        "UNLIKE" => Rule::Unlike(pattern()?),
        "MAX_PER" => Rule::MaxPer(number("MAX_PER requires an integer value")?),
        "IS" => Rule::Is(Arc::from(value.ok_or("IS requires a value")?)),
        _ => {
            let why = "Constraint operator must be one of the following UNIQUE, CLUSTER, GROUP_BY, LIKE, MAX_PER, UNLIKE or IS";
            return Err(why.to_owned());
        }
    };
    let field = Field::named(field);
    Ok(Constraint { field, rule })
}

#[cfg(test)]
mod tests {
    use shoal_api::Command;

    use super::*;

    fn read(value: Value) -> Result<App, Problem> {
        App::read_named(value.as_object().unwrap())
    }

    fn errors(value: Value) -> Vec<String> {
        match read(value) {
            Err(Problem::Types(details) | Problem::Rules(details)) => {
                let told = details.into_iter();
                told.map(|detail| format!("{}: {}", detail.path, detail.error))
                    .collect()
            }
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn defaults_are_those_of_marathon() {
        let app = read(json!({ "id": "web", "cmd": "sleep 1" })).unwrap();
        assert_eq!(app.id.as_str(), "/web");
        assert_eq!(app.spec.instances, 1);
        assert_eq!(app.spec.task.resources.to_string(), "cpus:1; mem:128");
        assert_eq!(app.spec.ports.len(), 1);
        let kept = stored(&app.spec);
        assert_eq!(kept["upgradeStrategy"]["minimumHealthCapacity"], 1.0);
        assert_eq!(kept["backoffFactor"], 1.15);
        assert!(!kept.contains_key("instances") && !kept.contains_key("labels"));
        let again = App::read(app.id.clone(), &merge(&app.spec, &Map::new()), "").unwrap();
        assert_eq!(again, app, "what is kept reads as the same");
    }

    #[test]
    fn a_change_of_instances_alone_restarts_nothing() {
        let app = read(json!({ "id": "/web", "cmd": "a", "labels": { "a b": "c" } })).unwrap();
        let with = |given: Value| {
            let merged = merge(&app.spec, given.as_object().unwrap());
            App::read(app.id.clone(), &merged, "").unwrap().spec
        };
        let scaled = with(json!({ "instances": 5 }));
        assert_eq!((scaled.instances, scaled.config), (5, app.spec.config));
        let other = with(json!({ "args": ["sleep", "1"], "cmd": null }));
        assert_ne!(other.config, app.spec.config);
        assert!(matches!(other.task.command, Command::Exec { .. }));
        let label = app
            .spec
            .task
            .context
            .iter()
            .find(|(key, _)| &**key == "MARATHON_APP_LABEL_A_B");
        assert_eq!(label.unwrap().1.as_ref(), "c");
    }

    #[test]
    fn everything_that_is_wrong_is_told_at_its_place() {
        let told = errors(json!({
            "id": "/web", "cmd": "a", "cpus": "x", "instances": 1.5, "env": { "A": 1 },
        }));
        assert_eq!(
            told,
            [
                "/instances: error.expected.jsnumber",
                "/cpus: error.expected.jsnumber",
                "/env/A: error.expected.jsstring",
            ]
        );
        let told = errors(json!({
            "id": "/web", "instances": -1, "container": { "volumes": [{ "containerPath": "x" }] },
            "constraints": [["a", "UNIQUE", "b"], ["a"]], "upgradeStrategy": { "minimumHealthCapacity": 2 },
            "healthChecks": [{ "protocol": "TCP", "portIndex": 3 }],
        }));
        let paths: Vec<&str> = told
            .iter()
            .filter_map(|text| text.split(':').next())
            .collect();
        assert_eq!(
            paths,
            [
                "/container/volumes(0)",
                "/instances",
                "/",
                "/healthChecks(0)",
                "/constraints(0)",
                "/constraints(1)",
                "/upgradeStrategy/minimumHealthCapacity",
            ]
        );
        assert!(errors(json!({ "id": "/a/tasks", "cmd": "a" }))[0].contains("reserved"));
        let (id, given) = (ServiceId::new("/a/tasks").unwrap(), json!({ "cmd": "a" }));
        let told = App::read(id, given.as_object().unwrap(), "/apps(0)").unwrap_err();
        assert_eq!(told.to_json()["details"][0]["path"], "/apps(0)/id");
        assert!(errors(json!({ "cmd": "a" }))[0].contains("error.path.missing"));
    }

    #[test]
    fn what_could_never_run_is_refused() {
        let port = json!([{ "port": 0, "name": "http-api" }]);
        let slow = json!([{ "intervalSeconds": 5, "timeoutSeconds": 5 }]);
        let both = json!([{ "protocol": "MESOS_TCP" }, { "protocol": "MESOS_HTTP" }]);
        for (more, place) in [
            (json!({ "id": "A_" }), "/id: must fully match"),
            (json!({ "id": "/" }), "/id: must not be root"),
            (json!({ "cmd": "a\0b" }), "/cmd: must not contain a NUL"),
            (json!({ "env": { "A": "\0" } }), "/env/A: must not"),
            (json!({ "labels": { "\0": "a" } }), "/labels/\0: must not"),
            (
                json!({ "dependencies": ["/a", "A_"] }),
                "/dependencies(1): must fully match",
            ),
            (
                json!({ "portDefinitions": port, "readinessChecks": slow }),
                "/readinessChecks(0)/timeoutSeconds: got 5, expected less than 5",
            ),
            (json!({ "healthChecks": both }), "/: AppDefinition can"),
        ] {
            let mut app = json!({ "id": "/web", "cmd": "a" });
            for (key, value) in more.as_object().unwrap() {
                app[key] = value.clone();
            }
            let told = errors(app);
            assert!(told.len() == 1 && told[0].starts_with(place), "{told:?}");
        }
    }

    #[test]
    fn relative_paths_are_resolved() {
        assert_eq!(absolute("/a/b", "c"), "/a/b/c");
        assert_eq!(absolute("/a/b", "../c"), "/a/c");
        assert_eq!(absolute("", "/x//y/"), "/x/y");
        assert_eq!(absolute("/a", "../../.."), "/");
    }

    #[test]
    fn an_update_loses_no_field_to_its_alternative() {
        let (ports, fetch) = (
            json!([{ "port": 7001, "protocol": "udp" }]),
            json!([{ "uri": "/a" }]),
        );
        let app =
            read(json!({ "id": "/web", "cmd": "a", "portDefinitions": ports, "fetch": fetch }));
        let app = app.unwrap();
        let update = |given: Value| {
            let merged = merge(&app.spec, given.as_object().unwrap());
            App::read(app.id.clone(), &merged, "").map_err(|problem| problem.to_json().to_string())
        };
        for unchanged in [
            json!({ "ports": [7001], "portDefinitions": ports }),
            json!({ "uris": [], "fetch": fetch }),
            json!({ "args": [] }),
            json!({ "networks": [{ "mode": "HOST" }], "ipAddress": {} }),
        ] {
            assert_eq!(update(unchanged.clone()).as_ref(), Ok(&app), "{unchanged}");
        }
        let args = update(json!({ "cmd": "", "args": ["b"] })).unwrap();
        assert_eq!(stored(&args.spec)["args"], json!(["b"]));
        assert_eq!(
            update(json!({ "ports": [7002] })).unwrap().spec.ports[0].port,
            7002
        );
        let legacy = update(json!({ "uris": ["/b"], "fetch": [] })).unwrap();
        assert_eq!(&*legacy.spec.task.uris[0].value, "/b");
        for (given, why) in [
            (
                json!({ "ports": [], "portDefinitions": ports }),
                "both ports",
            ),
            (
                json!({ "ports": [7002], "portDefinitions": ports }),
                "both ports",
            ),
            (json!({ "uris": ["/b"], "fetch": fetch }), "both uris"),
            (
                json!({ "cmd": "a", "args": ["b"] }),
                "one of 'cmd' or 'args'",
            ),
        ] {
            let refusal = update(given).unwrap_err();
            assert!(refusal.contains(why), "{refusal}");
        }
    }
}
