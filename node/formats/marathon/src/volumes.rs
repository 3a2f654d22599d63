//! Parses the host volumes, the persistent volumes and the role of an app or a pod. Source:
//! Marathon.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Map, Value, json};
use shoal_api::Role;
use shoal_api::isolation::{Mount, Mounted};
use shoal_api::reservation::{Accepts, Holding};
use shoal_api::secret::{Secret, SecretPlace};
use shoal_api::service::{ServiceKind, Unreachable, Upgrade};
use shoal_api::task::Demand;
use shoal_workload::compile::{components, mount_point};

use crate::app::Reader;
use crate::fields::Fields;
use crate::limits::VOLUMES;
use crate::persistent::Persistent;
use crate::secrets::Sources;

/// The default role of a service with persistent volumes, because resources cannot be reserved for
/// `*`. Ours.
const ROLE: &str = shoal_workload::defaults::VOLUME_ROLE;

impl Reader<'_> {
    /// Parses `container.volumes` into persistent volumes, host mounts and secrets.
    pub(crate) fn volumes(
        &mut self,
        sources: &Sources,
    ) -> (Vec<Persistent>, Vec<Mounted>, Vec<Secret>) {
        let (mut kept, mut mounted) = (Vec::new(), Vec::new());
        let (mut secrets, mut shown, mut paths) = (Vec::new(), Vec::new(), Vec::new());
        let Some(container) = self.fields.object("container", self.mistakes) else {
            return (kept, mounted, secrets);
        };
        let path = self.fields.at("container");
        let outer = Fields::new(container, &path);
        let all = outer.objects("volumes", self.mistakes);
        if all.len() > VOLUMES {
            let why = format!("must have at most {VOLUMES} elements");
            self.mistakes.of_rule(&outer.at("volumes"), why);
        }
        for (object, path) in all.into_iter().take(VOLUMES) {
            let fields = Fields::new(object, &path);
            let Some(at) = self.container_path(fields) else {
                continue;
            };
            paths.push(at.clone());
            let at = at.as_str();
            let kinds = ["external", "persistent", "hostPath", "secret"].into_iter();
            let is_set = |value: &Value| value != "" && *value != json!({});
            let kinds: Vec<&str> = kinds
                .filter(|kind| fields.get(kind).is_some_and(is_set))
                .collect();
            match kinds[..] {
                ["persistent"] => kept.extend(self.kept_volume(fields, at)),
                ["hostPath"] => mounted.extend(self.host_volume(fields, at)),
                ["secret"] => {
                    let source = self.source(fields.get("secret"), sources, &path);
                    secrets.extend(source.map(|name| Secret {
                        name,
                        place: SecretPlace::File(Arc::from(at)),
                    }));
                }
                ["external", ..] => {
                    let why = "external volumes (DVDI, CSI) are not supported; use 'persistent', or mount the storage \
                               on the agents and use 'hostPath'";
                    self.mistakes.of_rule(&fields.at("external"), why);
                }
                _ => {
                    let why = "must have one of 'persistent', 'hostPath' and 'secret'";
                    self.mistakes.of_rule(&path, why);
                }
            }
            shown.push(Value::Object(object.clone()));
        }
        paths.sort_unstable();
        if paths.windows(2).any(|pair| pair[0] == pair[1]) {
            let why = "must each have a unique containerPath";
            self.mistakes.of_rule(&outer.at("volumes"), why);
        }
        if !shown.is_empty() {
            self.show_container(&[("volumes", Value::from(shown))]);
        }
        (kept, mounted, secrets)
    }

    fn container_path(&mut self, fields: Fields<'_, '_>) -> Option<String> {
        let Some(at) = fields.text("containerPath", self.mistakes) else {
            self.mistakes
                .of_type(&fields.at("containerPath"), "error.path.missing");
            return None;
        };
        let at =
            mount_point(at).map_err(|why| self.mistakes.of_rule(&fields.at("containerPath"), why));
        at.ok()
    }

    /// What a host volume mounts. As in Mesos, a relative path is resolved in the sandbox.
    pub(crate) fn host_path(&mut self, fields: Fields<'_, '_>, name: &str) -> Option<Mount> {
        let path = fields.text(name, self.mistakes)?;
        if path.starts_with('/') {
            return Some(Mount::Host(Arc::from(path)));
        }
        let parts = components(path).filter(|_| !path.is_empty());
        if parts.is_none() {
            let why = "must be an absolute path, or a path in the sandbox without '..'";
            self.mistakes.of_rule(&fields.at(name), why);
        }
        let path = parts.filter(|path| !path.is_empty());
        Some(Mount::Sandbox(Arc::from(path.as_deref().unwrap_or("."))))
    }

    fn host_volume(&mut self, fields: Fields<'_, '_>, at: &str) -> Option<Mounted> {
        let what = self.host_path(fields, "hostPath")?;
        let mode = fields.text("mode", self.mistakes).unwrap_or("RW");
        if !["RW", "RO"].contains(&mode) {
            self.mistakes
                .of_type(&fields.at("mode"), "error.unknown.enum.literal");
        }
        Some(Mounted {
            at: Arc::from(at),
            read_only: mode == "RO",
            what,
        })
    }

    fn kept_volume(&mut self, outer: Fields<'_, '_>, at: &str) -> Option<Persistent> {
        if at.contains('/') {
            let why = "must not contain \"/\": a persistent volume is a directory in the sandbox";
            self.mistakes.of_rule(&outer.at("containerPath"), why);
        }
        if outer.text("mode", self.mistakes).unwrap_or("RW") != "RW" {
            let why = "must be RW for persistent volumes";
            self.mistakes.of_rule(&outer.at("mode"), why);
        }
        self.persistent(outer, at)
    }

    /// Parses the role of the instances and the resources that they accept.
    pub(crate) fn holding(&mut self, volumes: Vec<Persistent>, kind: &ServiceKind) -> Holding {
        self.residency(!volumes.is_empty());
        let role = self.role(&volumes, kind, self.fields.get("acceptedResourceRoles"));
        let accepts = self.accepts(&role, &volumes);
        Holding {
            role,
            accepts,
            volumes: volumes.into_iter().map(|one| one.volume).collect(),
        }
    }

    /// The role of its instances. Without `role`, it is the one in `accepted`, the value of `acceptedResourceRoles`:
    /// definitions written before Marathon 1.9 rely on Marathon's own role being that one.
    pub(crate) fn role(
        &mut self,
        volumes: &[Persistent],
        kind: &ServiceKind,
        accepted: Option<&Value>,
    ) -> Role {
        let whole = self.fields.at("");
        let whole = whole.trim_end_matches('/');
        if !volumes.is_empty() && *kind == ServiceKind::Everywhere {
            let why = "a system service cannot have persistent volumes";
            self.mistakes.of_rule(whole, why);
        }
        let named = self.fields.text("role", self.mistakes);
        let accepted = accepted.and_then(Value::as_array).into_iter().flatten();
        let mut names = named.into_iter().chain(accepted.filter_map(Value::as_str));
        let named = names.find(|name| !matches!(*name, "" | "*"));
        let name = match named.unwrap_or("*") {
            "*" if !volumes.is_empty() => ROLE,
            name => name,
        };
        let role = Role::new(name).unwrap_or_else(|why| {
            self.mistakes.of_rule(
                &self.fields.at("role"),
                format!("is not a valid role: {why}"),
            );
            Role::any()
        });
        if role != Role::any() {
            self.put("role", json!(role.as_str()));
        }
        role
    }

    /// Parses which reservations and disks the service accepts.
    pub(crate) fn accepts(&mut self, role: &Role, volumes: &[Persistent]) -> Accepts {
        let accepts = self.accepted_roles(role, volumes);
        match volumes.iter().any(|one| one.disk.is_some()) {
            true => Accepts::Disks(volumes.iter().map(|one| one.disk.clone()).collect()),
            false => accepts,
        }
    }

    fn accepted_roles(&mut self, role: &Role, volumes: &[Persistent]) -> Accepts {
        let words = self.fields.texts("acceptedResourceRoles", self.mistakes);
        if words.is_empty() {
            return Accepts::Both;
        }
        self.put("acceptedResourceRoles", json!(words));
        let is_known = |word: &&str| *word == "*" || *word == role.as_str();
        if !words.iter().all(is_known) {
            let why = format!(
                "can only contain \"*\" and the service's own role, \"{role}\"; remove the others or change 'role'"
            );
            let at = self.fields.at("acceptedResourceRoles");
            self.mistakes.of_rule(&at, why);
        }
        let takes = |name: &str| words.contains(&name);
        let accepts = match (takes("*"), takes(role.as_str())) {
            (true, false) => Accepts::Unreserved,
            (false, true) => Accepts::Reserved,
            (true, true) | (false, false) => Accepts::Both,
        };
        if !volumes.is_empty() && accepts == Accepts::Reserved {
            let why = "must have \"*\" for persistent volumes: they are created from unreserved resources";
            let at = self.fields.at("acceptedResourceRoles");
            self.mistakes.of_rule(&at, why);
        }
        accepts
    }

    /// Validates `residency`, the setting for apps with persistent volumes.
    fn residency(&mut self, has_volumes: bool) {
        let given = self.fields.object("residency", self.mistakes);
        let path = self.fields.at("residency");
        if !has_volumes {
            return;
        }
        let nothing = Map::new();
        let fields = Fields::new(given.unwrap_or(&nothing), &path);
        let wait = fields.seconds("relaunchEscalationTimeoutSeconds", self.mistakes);
        let wait = wait.unwrap_or(Duration::from_secs(3600)).as_secs();
        let lost = fields.text("taskLostBehavior", self.mistakes);
        // Marathon accepts both values, and always waits.
        if !matches!(lost, None | Some("WAIT_FOREVER" | "RELAUNCH_AFTER_TIMEOUT")) {
            self.mistakes
                .of_type(&fields.at("taskLostBehavior"), "error.unknown.enum.literal");
        }
        self.put(
            "residency",
            json!({ "relaunchEscalationTimeoutSeconds": wait, "taskLostBehavior": "WAIT_FOREVER" }),
        );
    }

    /// Applies the defaults and the limits for persistent volumes to the upgrade strategy in the
    /// object `name`, and to the unreachable strategy.
    pub(crate) fn of_residents(
        &mut self,
        name: &str,
        mut upgrade: Upgrade,
        mut unreachable: Unreachable,
    ) -> (Upgrade, Unreachable) {
        // A strategy without surge, such as that of a single-instance app, needs no change.
        if self.fields.get(name).is_none() && upgrade.surplus != 0 {
            upgrade = Upgrade {
                minimum: 500,
                surplus: 0,
            };
            let shown = json!({ "minimumHealthCapacity": 0.5, "maximumOverCapacity": 0.0 });
            self.put(name, shown);
        }
        if upgrade.surplus != 0 {
            let at = format!("{}/maximumOverCapacity", self.fields.at(name));
            let why = "must be 0 with persistent volumes";
            self.mistakes.of_rule(&at, why);
        }
        if self.fields.get("unreachableStrategy").is_none() {
            unreachable = Unreachable::Wait;
            self.put("unreachableStrategy", json!("disabled"));
        }
        if unreachable != Unreachable::Wait {
            let why = "unreachableStrategy must be disabled for resident tasks";
            let at = self.fields.at("unreachableStrategy");
            self.mistakes.of_rule(&at, why);
        }
        (upgrade, unreachable)
    }
}

/// The demand for these mounts.
pub(crate) fn mounts(mounted: Vec<Mounted>) -> Option<Demand> {
    (!mounted.is_empty()).then(|| Demand::Mounts(mounted))
}

#[cfg(test)]
mod tests {
    use shoal_api::{Amount, ServiceSpec};

    use super::*;
    use crate::app::{merge, stored};
    use crate::{App, Problem};

    fn read(more: Value) -> Result<ServiceSpec, Problem> {
        let mut app = json!({ "id": "/db", "cmd": "x" });
        for (key, value) in more.as_object().unwrap() {
            app[key] = value.clone();
        }
        App::read_named(app.as_object().unwrap()).map(|app| app.spec)
    }

    fn kept(more: Value) -> Value {
        let mut volume =
            json!({ "containerPath": "data", "mode": "RW", "persistent": { "size": 64 } });
        for (key, value) in more.as_object().unwrap() {
            volume[key] = value.clone();
        }
        json!({ "container": { "type": "MESOS", "volumes": [volume] } })
    }

    #[test]
    fn volumes_that_are_kept_bring_their_rules_along() {
        let spec = read(kept(json!({}))).unwrap();
        assert!(spec.is_resident());
        assert_eq!(spec.holding.role.as_str(), "marathon");
        assert_eq!(spec.holding.volumes[0].size, Amount(64_000));
        assert_eq!((spec.upgrade.minimum, spec.upgrade.surplus), (500, 0));
        assert_eq!(spec.unreachable, Unreachable::Wait);
        let shown = stored(&spec);
        assert_eq!(shown["residency"]["taskLostBehavior"], "WAIT_FOREVER");
        assert_eq!(shown["container"]["volumes"][0]["containerPath"], "data");
        // The stored form parses to the same spec.
        let again = merge(&spec, json!({ "instances": 3 }).as_object().unwrap());
        let again = App::read(shoal_api::ServiceId::new("/db").unwrap(), &again, "").unwrap();
        assert_eq!(again.spec.config, spec.config);
        assert_eq!(again.spec.holding, spec.holding);
    }

    #[test]
    fn folders_of_the_machine_and_limits_are_asked_of_the_agent() {
        let volume = json!({ "containerPath": "/etc/shop", "hostPath": "/srv/shop", "mode": "RO" });
        let spec = read(json!({
            "container": { "volumes": [volume] }, "resourceLimits": { "cpus": "unlimited", "mem": 512 },
        }));
        let spec = spec.unwrap();
        let mounted = Mounted {
            at: Arc::from("/etc/shop"),
            read_only: true,
            what: Mount::Host(Arc::from("/srv/shop")),
        };
        assert!(spec.demands.contains(&Demand::Mounts(vec![mounted])));
        let limits = |demand: &Demand| matches!(demand, Demand::ResourceLimits(_));
        assert!(spec.demands.iter().any(limits));
        assert!(!spec.is_resident());
        assert_eq!(spec.holding, Holding::default());
    }

    #[test]
    fn an_app_takes_what_its_role_may() {
        let accepts = |more: Value| read(more).unwrap().holding.accepts;
        let both = json!({ "role": "shop", "acceptedResourceRoles": ["*", "shop"] });
        assert_eq!(accepts(both), Accepts::Both);
        let own = json!({ "role": "shop", "acceptedResourceRoles": ["shop"] });
        assert_eq!(accepts(own), Accepts::Reserved);
        let others = json!({ "role": "shop", "acceptedResourceRoles": ["*"] });
        assert_eq!(accepts(others), Accepts::Unreserved);
    }

    #[test]
    fn what_cannot_be_had_is_told() {
        let everywhere = json!({ "kind": "everywhere", "container": kept(json!({}))["container"] });
        let mut twice = kept(json!({}));
        let secret = json!({ "containerPath": "data/", "secret": "word" });
        let volumes = twice["container"]["volumes"].as_array_mut().unwrap();
        volumes.push(secret);
        twice["secrets"] = json!({ "word": { "source": "word" } });
        let mut reserved = kept(json!({ "containerPath": "data" }));
        reserved["role"] = json!("shop");
        reserved["acceptedResourceRoles"] = json!(["shop"]);
        for (more, why) in [
            (kept(json!({ "containerPath": "a/b" })), "must not contain"),
            (
                kept(json!({ "persistent": { "size": 0 } })),
                "greater than 0",
            ),
            (
                kept(json!({ "external": { "name": "a" } })),
                "external volumes",
            ),
            (kept(json!({ "containerPath": "./" })), "a path below"),
            (
                kept(json!({ "persistent": null, "hostPath": "a/../../b" })),
                "without '..'",
            ),
            (kept(json!({ "hostPath": "/a" })), "must have one of"),
            (twice, "unique containerPath"),
            (reserved, "unreserved"),
            (everywhere, "system service"),
            (json!({ "acceptedResourceRoles": ["a", "b"] }), "own role"),
            (json!({ "role": "a b" }), "not a valid role"),
            (
                json!({ "role": "a", "acceptedResourceRoles": ["b"] }),
                "own role",
            ),
        ] {
            let told = read(more).unwrap_err().to_json().to_string();
            assert!(told.contains(why), "{told}");
        }
    }

    #[test]
    fn an_accepted_role_becomes_the_role() {
        for (roles, accepts) in [
            (json!(["edge"]), Accepts::Reserved),
            (json!(["*", "edge"]), Accepts::Both),
        ] {
            let spec = read(json!({ "acceptedResourceRoles": roles })).unwrap();
            assert_eq!(
                (spec.holding.role.as_str(), &spec.holding.accepts),
                ("edge", &accepts)
            );
            assert_eq!(stored(&spec)["role"], "edge");
        }
    }

    #[test]
    fn a_relative_host_path_is_in_the_sandbox() {
        for (host, expected) in [
            ("data", "data"),
            ("./conf//a.yml", "conf/a.yml"),
            ("./", "."),
        ] {
            let volume = json!({ "containerPath": "/srv//./in/", "hostPath": host, "mode": "RO" });
            let spec = read(json!({ "container": { "volumes": [volume] } })).unwrap();
            let mounted = Mounted {
                at: Arc::from("/srv/in"),
                read_only: true,
                what: Mount::Sandbox(Arc::from(expected)),
            };
            assert_eq!(spec.demands, [Demand::Mounts(vec![mounted])]);
        }
    }

    #[test]
    fn residency_without_volumes_has_no_effect() {
        let residency = json!({ "residency": { "taskLostBehavior": "WAIT_FOREVER" } });
        assert_eq!(read(residency), read(json!({})));
    }
}
