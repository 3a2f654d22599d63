//! Parses pods: services whose instances are several containers that launch together on one agent.
//! Source: Marathon.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use serde_json::{Map, Value, json};
use shoal_api::pod::{Container, Pod};
use shoal_api::reservation::{Accepts, Holding};
use shoal_api::service::{
    Backoff, Constraint, ServicePort, TaskTemplate, Unreachable, Upgrade, Victim,
};
use shoal_api::{Role, ServiceId, ServiceSpec};
use shoal_workload::compile::together;

use crate::app::{App, Reader, constraint, own_id};
use crate::container::{Around, Volume, name_of};
use crate::endpoints::has_twins;
use crate::enums::{OF_PODS, canonical};
use crate::fields::{Fields, Mistakes};
use crate::limits::{CONTAINERS, INSTANCES, VARIABLES_BYTES, VOLUMES};
use crate::persistent::Persistent;
use crate::policy::{into_labels, told};
use crate::problem::Problem;
use crate::secrets::Sources;

/// The resources of Marathon's executor. In Shoal the agent does that work, so a pod may set them
/// to 0.
const EXECUTOR: [(&str, f64, f64); 3] =
    [("cpus", 0.1, 0.0), ("mem", 32.0, 0.0), ("disk", 10.0, 0.0)];
/// The unsupported pod settings, each with its error message.
const REFUSED: [(&str, &str); 1] = [(
    "legacySharedCgroups",
    "is not supported: each container has its own cgroups",
)];

/// The placement, backoff and upgrade settings of a pod.
struct Scheduling {
    constraints: Vec<Constraint>,
    accepts: Accepts,
    backoff: Backoff,
    upgrade: Upgrade,
    unreachable: Unreachable,
    victim: Victim,
}

impl App {
    /// Parses a pod definition. `path` is its position in the document.
    ///
    /// # Errors
    /// All validation errors together.
    pub fn read_pod(id: ServiceId, given: &Map<String, Value>, path: &str) -> Result<App, Problem> {
        let mut mistakes = Mistakes::default();
        let given = canonical(into_labels(given), OF_PODS);
        let spec = Reader {
            id: &id,
            fields: Fields::new(&given, path),
            mistakes: &mut mistakes,
            out: Map::new(),
        }
        .pod();
        mistakes.finish()?;
        Ok(App { id, spec })
    }

    /// Parses a document that is one pod, including its id.
    ///
    /// # Errors
    /// As for [`App::read_pod`], or the id is missing or invalid.
    pub fn read_named_pod(given: &Map<String, Value>) -> Result<App, Problem> {
        App::read_pod(own_id(given)?, given, "")
    }
}

impl Reader<'_> {
    pub(crate) fn pod(mut self) -> ServiceSpec {
        self.refuse(&REFUSED);
        let networks = self.pod_networks();
        let instances = self.fixed_scaling();
        let labels = self.table("labels");
        let (kind, trial) = self.policy(&labels);
        let (priority, restarts) = (self.priority(&labels), self.restarts(&labels, &kind));
        let known = told(&labels);
        let user = self.fields.text("user", self.mistakes);
        if let Some(user) = user {
            self.put("user", json!(user));
        }
        let (sources, mut secrets) = (self.sources(), Vec::new());
        let environment = self.variables(&sources, &mut secrets);
        let (volumes, kept) = self.pod_volumes(&sources);
        let around = Around {
            user,
            environment: &environment,
            secrets: &secrets,
            sources: &sources,
            labels: &known,
            volumes: &volumes,
            networks: &networks,
            ipc: self.pod_ipc(),
        };
        let (containers, ports) = self.containers(&around);
        let overhead = self.part("executorResources", |own| own.resources(&EXECUTOR));
        self.put("role", json!("*"));
        let placement = self.fields.get("scheduling").map(|all| &all["placement"]);
        let accepted = placement.map(|all| &all["acceptedResourceRoles"]);
        let role = self.role(&kept, &kind, accepted);
        let scheduling = self.part("scheduling", |own| own.scheduling(&role, &kept));
        let together = together(&containers, user, &overhead);
        self.finish(ServiceSpec {
            instances: instances as u32,
            task: TaskTemplate {
                constraints: scheduling.constraints,
                ..together
            },
            ports,
            kind,
            health: Vec::new(),
            readiness: None,
            check: None,
            upgrade: scheduling.upgrade,
            trial,
            backoff: scheduling.backoff,
            unreachable: scheduling.unreachable,
            victim: scheduling.victim,
            dependencies: Vec::new(),
            config: 0,
            definition: Bytes::new(),
            decoded: Default::default(),
            pod: Some(Box::new(Pod {
                containers,
                overhead,
            })),
            networks,
            holding: Holding {
                role,
                accepts: scheduling.accepts,
                volumes: kept.into_iter().map(|one| one.volume).collect(),
            },
            demands: Vec::new(),
            priority,
            restarts,
        })
    }

    /// Parses the object `name` with a nested reader, and stores that reader's output under the
    /// same key.
    pub(crate) fn part<T>(&mut self, name: &str, read: impl FnOnce(&mut Reader<'_>) -> T) -> T {
        let nothing = Map::new();
        let given = self.fields.object(name, self.mistakes);
        let path = self.fields.at(name);
        let mut reader = Reader {
            id: self.id,
            fields: Fields::new(given.unwrap_or(&nothing), &path),
            mistakes: &mut *self.mistakes,
            out: Map::new(),
        };
        let part = read(&mut reader);
        let kept = reader.out;
        self.put(name, Value::Object(kept));
        part
    }

    /// Rejects each of these fields if it is set, so that none is silently ignored.
    pub(crate) fn refuse(&mut self, names: &[(&str, &str)]) {
        for (name, why) in names {
            if self
                .fields
                .get(name)
                .is_some_and(|value| !is_nothing(value))
            {
                self.mistakes.of_rule(&self.fields.at(name), *why);
            }
        }
    }

    /// Stores a field as it was written, unless it is empty.
    pub(crate) fn keep(&mut self, name: &str) {
        let given = self.fields.get(name);
        if let Some(value) = given.filter(|value| !is_nothing(value)) {
            self.put(name, value.clone());
        }
    }

    fn fixed_scaling(&mut self) -> u64 {
        let nothing = Map::new();
        let given = self.fields.object("scaling", self.mistakes);
        let path = self.fields.at("scaling");
        let fields = Fields::new(given.unwrap_or(&nothing), &path);
        let kind = fields.text("kind", self.mistakes);
        if kind.is_some_and(|kind| kind != "fixed") {
            self.mistakes
                .of_type(&fields.at("kind"), "error.unknown.enum.literal");
        }
        let instances = fields.whole("instances", INSTANCES, self.mistakes);
        instances.unwrap_or(1)
    }

    /// Parses a pod's volumes. Returns all of them by name, and the persistent ones.
    fn pod_volumes(&mut self, sources: &Sources) -> (BTreeMap<Arc<str>, Volume>, Vec<Persistent>) {
        let (mut volumes, mut kept) = (BTreeMap::new(), Vec::new());
        let containers = self.fields.get("containers").and_then(Value::as_array);
        let mounts = containers.into_iter().flatten();
        let mounts = mounts.filter_map(|one| one["volumeMounts"].as_array());
        let used = mounts.flatten().filter_map(|one| one["name"].as_str());
        let used: BTreeSet<&str> = used.collect();
        for (object, path) in self.fields.objects("volumes", self.mistakes) {
            let fields = Fields::new(object, &path);
            let name = name_of(fields, self.mistakes).unwrap_or_default();
            let kinds = ["persistent", "host", "secret"].into_iter();
            if kinds.filter(|kind| fields.get(kind).is_some()).count() > 1 {
                let why = "must have at most one of 'persistent', 'host' and 'secret'";
                self.mistakes.of_rule(&path, why);
            }
            kept.extend(self.persistent(fields, name));
            let secret = fields.get("secret");
            let secret = secret.and_then(|name| self.source(Some(name), sources, &path));
            let host = self.host_path(fields, "host");
            if !used.contains(name) {
                let why = "volume must be referenced by at least one container";
                self.mistakes.of_rule(&path, why);
            }
            let volume = match (host, secret) {
                (Some(host), _) => Volume::Host(host),
                (None, Some(secret)) => Volume::Secret(secret),
                (None, None) => Volume::Shared,
            };
            if volumes.insert(Arc::from(name), volume).is_some() {
                let why = "volume names must be unique";
                self.mistakes.of_rule(&self.fields.at("volumes"), why);
            }
        }
        if kept.len() > VOLUMES {
            let why = format!("must have at most {VOLUMES} persistent volumes");
            self.mistakes.of_rule(&self.fields.at("volumes"), why);
        }
        self.keep("volumes");
        (volumes, kept)
    }

    fn containers(&mut self, around: &Around<'_>) -> (Vec<Container>, Vec<ServicePort>) {
        let (mut all, mut ports, mut shown) = (Vec::new(), Vec::new(), Vec::new());
        let given = self.fields.objects("containers", self.mistakes);
        let mut bytes = 0;
        // Each container copies the pod's variables, so their total size is limited.
        for (object, path) in given.into_iter().take(CONTAINERS + 1) {
            if bytes > VARIABLES_BYTES {
                break;
            }
            let mut own = Reader {
                id: self.id,
                fields: Fields::new(object, &path),
                mistakes: &mut *self.mistakes,
                out: Map::new(),
            };
            let container = own.pod_container(around, &mut ports);
            let variables = container
                .task
                .environment
                .iter()
                .chain(&container.task.context);
            bytes += variables
                .map(|(name, value)| name.len() + value.len())
                .sum::<usize>();
            all.push(container);
            shown.push(Value::Object(own.out));
        }
        let (at, count) = (self.fields.at("containers"), all.len());
        if self.fields.get("containers").is_none() {
            self.mistakes.of_type(&at, "error.path.missing");
        } else if !(1..=CONTAINERS).contains(&count) {
            let why = format!("must have 1 to {CONTAINERS} elements");
            self.mistakes.of_rule(&at, why);
        }
        let names = all.iter().map(|one: &Container| &one.name);
        if has_twins(names) {
            let why = "container names must be unique";
            self.mistakes.of_rule(&at, why);
        }
        if bytes > VARIABLES_BYTES {
            let why =
                format!("all variables and labels together have more than {VARIABLES_BYTES} bytes");
            self.mistakes.of_rule(&self.fields.at("environment"), why);
        }
        self.check_endpoints(&ports);
        self.put("containers", Value::from(shown));
        (all, ports)
    }

    fn scheduling(&mut self, role: &Role, kept: &[Persistent]) -> Scheduling {
        let (constraints, accepts) = self.part("placement", |own| own.placement(role, kept));
        let (mut upgrade, mut unreachable) = (self.upgrade("upgrade"), self.unreachable());
        if !kept.is_empty() {
            (upgrade, unreachable) = self.of_residents("upgrade", upgrade, unreachable);
        }
        Scheduling {
            constraints,
            accepts,
            backoff: self.part("backoff", |own| own.backoff(["backoff", "maxLaunchDelay"])),
            upgrade,
            unreachable,
            victim: self.victim(),
        }
    }

    /// Parses the placement. Its constraints are objects, where an app has lists. Source: Marathon.
    fn placement(&mut self, role: &Role, kept: &[Persistent]) -> (Vec<Constraint>, Accepts) {
        let mut read = Vec::new();
        for (object, path) in self.fields.objects("constraints", self.mistakes) {
            let word = |name: &str| object.get(name).cloned().unwrap_or_default();
            let value = Some(word("value")).filter(|word| !word.is_null());
            // Convert it to an app's list form. Without a field name, the constraint is invalid.
            let words = [word("fieldName"), word("operator")].into_iter();
            let words: Vec<Value> = words.chain(value).collect();
            match constraint(&Value::from(words)) {
                Ok(constraint) => read.push(constraint),
                Err(why) => self.mistakes.of_rule(&path, why),
            }
        }
        self.keep("constraints");
        (read, self.accepts(role, kept))
    }
}

/// Whether a value is null, false or empty.
fn is_nothing(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Bool(true) | Value::Number(_) => false,
        Value::String(text) => text.is_empty() || text == "*",
        Value::Array(list) => list.is_empty(),
        Value::Object(object) => object.is_empty(),
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::Amount;
    use shoal_api::reservation::KeptVolume;
    use shoal_api::service::{ProbePort, ServiceProbe};
    use shoal_api::task::Demand;

    use super::*;
    use crate::app::stored;

    fn read(value: &Value) -> Result<App, Problem> {
        App::read_named_pod(value.as_object().unwrap())
    }

    fn pod() -> Value {
        json!({
            "id": "/shop/web",
            "labels": { "team": "a" },
            "user": "www",
            "environment": { "WHERE": "pod", "ALL": "1" },
            "volumes": [{ "name": "pages" }, { "name": "etc", "host": "/etc/shop" }],
            "scaling": { "kind": "fixed", "instances": 2 },
            "containers": [
                {
                    "name": "files",
                    "exec": { "command": { "shell": "make pages" } },
                    "resources": { "cpus": 0.1, "mem": 16 },
                    "environment": { "WHERE": "container" },
                    "volumeMounts": [{ "name": "pages", "mountPath": "out" }],
                    "user": "make",
                },
                {
                    "name": "server",
                    "exec": { "command": { "argv": ["serve", "pages"] } },
                    "resources": { "cpus": 0.5, "mem": 64, "disk": 5 },
                    "endpoints": [{ "name": "http" }, { "name": "admin", "hostPort": 8081 }],
                    "healthCheck": { "http": { "endpoint": "admin", "path": "/live" } },
                    "volumeMounts": [
                        { "name": "pages", "mountPath": "pages" },
                        { "name": "etc", "mountPath": "/etc/shop", "readOnly": true },
                    ],
                    "resourceLimits": { "cpus": "unlimited", "mem": 128 },
                    "lifecycle": { "killGracePeriodSeconds": 3 },
                },
            ],
            "scheduling": {
                "placement": { "constraints": [{ "fieldName": "hostname", "operator": "UNIQUE" }] },
                "upgrade": { "minimumHealthCapacity": 0.5 },
            },
        })
    }

    #[test]
    fn a_pod_is_one_service_with_several_tasks() {
        let app = read(&pod()).unwrap();
        let spec = &app.spec;
        assert_eq!((app.id.as_str(), spec.instances), ("/shop/web", 2));
        // The total includes Marathon's default resources for the executor.
        let all = "cpus:0.7; disk:15; mem:112";
        assert_eq!(spec.task.resources.to_string(), all);
        assert_eq!(spec.task.constraints.len(), 1);
        assert_eq!((spec.upgrade.minimum, spec.upgrade.surplus), (500, 1000));
        let [files, server] = spec.containers() else {
            panic!("{spec:?}");
        };
        assert_eq!((files.ports, server.ports), (0, 2));
        assert!(spec.ports[1].fixed && !spec.ports[0].fixed);
        let users: Vec<Option<&str>> = spec.users().collect();
        assert_eq!(users, [Some("make"), Some("www")]);
        let last = |name: &str| {
            let mut all = files.task.environment.iter().rev();
            all.find(|(own, _)| **own == *name)
                .map(|(_, value)| &**value)
        };
        assert_eq!((last("WHERE"), last("ALL")), (Some("container"), Some("1")));
        let port = ProbePort::Index(1);
        let path = Arc::from("/live");
        let probe = &server.health.as_ref().unwrap().probe;
        assert_eq!(*probe, ServiceProbe::Http { port, path });
        let has = |is: fn(&Demand) -> bool| server.demands.iter().any(is);
        assert!(has(
            |demand| matches!(demand, Demand::Shared(all) if all.len() == 1)
        ));
        assert!(has(
            |demand| matches!(demand, Demand::Mounts(all) if all[0].read_only)
        ));
        assert!(has(|demand| matches!(demand, Demand::ResourceLimits(_))));
    }

    #[test]
    fn what_is_kept_reads_as_the_same() {
        let app = read(&pod()).unwrap();
        let mut kept = stored(&app.spec);
        assert_eq!(kept["executorResources"]["mem"], 32);
        assert_eq!(kept["scheduling"]["backoff"]["maxLaunchDelay"], 300);
        assert_eq!(kept["containers"][1]["endpoints"][0]["hostPort"], 0);
        assert_eq!(kept["containers"][1]["healthCheck"]["timeoutSeconds"], 20);
        assert!(!kept.contains_key("scaling") && !kept.contains_key("id"));
        kept.insert("id".to_owned(), json!("/shop/web"));
        kept.insert("scaling".to_owned(), json!({ "instances": 2 }));
        assert_eq!(read(&Value::Object(kept)).unwrap(), app);
        let mut scaled = pod();
        scaled["scaling"]["instances"] = json!(5);
        assert_eq!(read(&scaled).unwrap().spec.config, app.spec.config);
    }

    #[test]
    fn what_is_shared_is_anywhere_in_an_image() {
        let mut pod = pod();
        let files = &mut pod["containers"][0];
        files["image"] = json!({ "kind": "DOCKER", "id": "make" });
        files["volumeMounts"][0]["mountPath"] = json!("/out");
        let app = read(&pod).unwrap();
        let mut demands = app.spec.containers()[0].demands.iter();
        let is_it =
            |demand: &Demand| matches!(demand, Demand::Shared(all) if &*all[0].at == "/out");
        assert!(demands.any(is_it));
    }

    #[test]
    fn a_pod_takes_what_its_role_may() {
        let mut pod = pod();
        assert_eq!(read(&pod).unwrap().spec.holding, Holding::default());
        pod["scheduling"]["placement"]["acceptedResourceRoles"] = json!(["shop"]);
        let spec = read(&pod).unwrap().spec;
        assert_eq!(spec.holding.role.as_str(), "shop");
        assert_eq!(spec.holding.accepts, Accepts::Reserved);
        let kept = stored(&spec);
        assert_eq!(kept["role"], "shop");
        let placement = &kept["scheduling"]["placement"];
        assert_eq!(placement["acceptedResourceRoles"], json!(["shop"]));
    }

    #[test]
    fn a_volume_that_is_kept_brings_its_rules_along() {
        let mut pod = pod();
        pod["volumes"][0]["persistent"] = json!({ "size": 64 });
        pod["scheduling"] = json!({});
        let app = read(&pod).unwrap();
        let spec = &app.spec;
        let volume = KeptVolume {
            path: Arc::from("pages"),
            size: Amount(64_000),
        };
        assert_eq!(spec.holding.volumes, [volume]);
        assert_eq!(spec.holding.role.as_str(), "marathon");
        assert_eq!((spec.upgrade.minimum, spec.upgrade.surplus), (500, 0));
        assert_eq!(spec.unreachable, Unreachable::Wait);
        // Each container mounts the volume at its own path.
        let places = spec.containers().iter().flat_map(|one| &one.demands);
        let places = places.filter_map(|demand| match demand {
            Demand::Shared(all) => Some((&*all[0].path, &*all[0].at)),
            _ => None,
        });
        let places: Vec<(&str, &str)> = places.collect();
        assert_eq!(places, [("pages", "out"), ("pages", "pages")]);
        let mut kept = stored(spec);
        assert_eq!(kept["scheduling"]["unreachableStrategy"], "disabled");
        kept.insert("id".to_owned(), json!("/shop/web"));
        kept.insert("scaling".to_owned(), json!({ "instances": 2 }));
        assert_eq!(read(&Value::Object(kept)).unwrap(), app);
    }

    /// Asserts that each change to a valid pod is rejected with its message.
    fn are_refused(changes: impl IntoIterator<Item = (&'static str, Value, &'static str)>) {
        for (place, value, told) in changes {
            let mut pod = pod();
            let (parent, key) = place.rsplit_once('/').unwrap();
            let parent = pod.pointer_mut(parent).unwrap();
            parent[key] = value;
            let why = read(&pod).unwrap_err().to_json().to_string();
            assert!(why.contains(told), "{place}: {why}");
        }
    }

    #[test]
    fn what_a_container_cannot_have_is_told_at_its_place() {
        are_refused([
            ("/containers/0/name", json!("a.b"), "/containers(0)/name"),
            (
                "/containers/0/name",
                json!("server"),
                "names must be unique",
            ),
            ("/containers/0/tty", json!("yes"), "/containers(0)/tty"),
            ("/containers/0/exec", Value::Null, "/containers(0)/exec"),
            (
                "/containers/1/endpoints/0/containerPort",
                json!(80),
                "host-mode",
            ),
            (
                "/containers/1/healthCheck/http/endpoint",
                json!("x"),
                "container endpoints",
            ),
            (
                "/containers/1/healthCheck/tcp",
                json!({ "endpoint": "http" }),
                "Only one",
            ),
            (
                "/containers/0/volumeMounts/0/name",
                json!("x"),
                "should exist",
            ),
            (
                "/containers/0/volumeMounts/0/mountPath",
                json!("/out"),
                "/containers(0)/volumeMounts(0)/mountPath",
            ),
            (
                "/containers/1/resourceLimits/mem",
                json!(1),
                "/containers(1)/resourceLimits/mem",
            ),
            ("/containers", json!([]), "/containers"),
        ]);
    }

    #[test]
    fn what_a_pod_cannot_have_is_told_at_its_place() {
        are_refused([
            (
                "/environment/1A",
                json!("x"),
                "must not begin with a number",
            ),
            ("/environment/A", json!({ "secret": "x" }), "secrets"),
            ("/environment/A", json!("x".repeat(3 << 20)), "together"),
            ("/secrets", json!({ "x": { "source": "" } }), "/secrets/x"),
            (
                "/volumes/0/persistent",
                json!({ "size": 0 }),
                "/volumes(0)/persistent/size",
            ),
            (
                "/volumes/0/persistent",
                json!({ "size": 1 }),
                "/scheduling/upgrade/maximumOverCapacity",
            ),
            (
                "/volumes/1/persistent",
                json!({ "size": 1 }),
                "at most one of",
            ),
            ("/networks", json!([{ "name": "x" }]), "is required when"),
            ("/role", json!("a b"), "is not a valid role"),
            (
                "/scheduling/placement/acceptedResourceRoles",
                json!(["one", "other"]),
                "/scheduling/placement/acceptedResourceRoles",
            ),
            ("/scaling/kind", json!("auto"), "/scaling/kind"),
            (
                "/scheduling/upgrade/minimumHealthCapacity",
                json!(2),
                "/scheduling/upgrade/minimumHealthCapacity",
            ),
            (
                "/scheduling/placement/constraints/0/operator",
                json!("NEAR"),
                "/scheduling/placement/constraints(0)",
            ),
            (
                "/scheduling/placement/constraints",
                json!([{ "operator": "IS", "value": "UNIQUE" }]),
                "/scheduling/placement/constraints(0)",
            ),
        ]);
    }
}
