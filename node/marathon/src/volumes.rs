//! What an app or a pod has beside its sandboxes and its resources: folders of its machine, volumes that outlive its
//! tasks, and a role. Source: 8.

use std::sync::Arc;
use std::time::Duration;

use serde_json::{Map, Value, json};
use shoal_api::holding::{Accepts, Holding, KeptVolume};
use shoal_api::isolation::{Mount, Mounted};
use shoal_api::secret::{Secret, SecretPlace};
use shoal_api::service::{ServiceKind, Unreachable, Upgrade};
use shoal_api::task::Demand;
use shoal_api::{Amount, Role};

use crate::app::Reader;
use crate::fields::Fields;
use crate::limits::{SIZE, VOLUMES};
use crate::secrets::Sources;

/// The role of those with persistent volumes that name none: nothing can be reserved for everybody. Ours.
const ROLE: &str = "marathon";

impl Reader<'_> {
    /// The volumes of its container: those that are kept, what of its machine it sees, and secrets.
    pub(crate) fn volumes(
        &mut self,
        sources: &Sources,
    ) -> (Vec<KeptVolume>, Vec<Mounted>, Vec<Secret>) {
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
            paths.push(at);
            let kinds = ["persistent", "hostPath", "secret"].into_iter();
            let kinds: Vec<&str> = kinds.filter(|kind| fields.get(kind).is_some()).collect();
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
                _ => {
                    let why = "must have one of 'persistent', 'hostPath' and 'secret': external volumes are not \
                               supported";
                    self.mistakes.of_rule(&path, why);
                }
            }
            shown.push(Value::Object(object.clone()));
        }
        paths.sort_unstable();
        if paths.windows(2).any(|pair| pair[0] == pair[1]) {
            let why = "must have another containerPath each";
            self.mistakes.of_rule(&outer.at("volumes"), why);
        }
        if !shown.is_empty() {
            self.show_container(&[("volumes", Value::from(shown))]);
        }
        (kept, mounted, secrets)
    }

    fn container_path<'a>(&mut self, fields: Fields<'a, '_>) -> Option<&'a str> {
        let Some(at) = fields.text("containerPath", self.mistakes) else {
            self.mistakes
                .of_type(&fields.at("containerPath"), "error.path.missing");
            return None;
        };
        let at = at.strip_suffix('/').unwrap_or(at);
        let inside = at.strip_prefix('/').unwrap_or(at);
        if inside
            .split('/')
            .any(|part| matches!(part, "" | "." | ".."))
        {
            let why = "must be a path without '.' and '..'";
            self.mistakes.of_rule(&fields.at("containerPath"), why);
            return None;
        }
        Some(at)
    }

    fn host_volume(&mut self, fields: Fields<'_, '_>, at: &str) -> Option<Mounted> {
        let host = fields.text("hostPath", self.mistakes)?;
        if !host.starts_with('/') {
            let why =
                "must be an absolute path: without a slash it would be a folder of the sandbox";
            self.mistakes.of_rule(&fields.at("hostPath"), why);
        }
        let mode = fields.text("mode", self.mistakes).unwrap_or("RW");
        if !["RW", "RO"].contains(&mode) {
            self.mistakes
                .of_type(&fields.at("mode"), "error.unknown.enum.literal");
        }
        Some(Mounted {
            at: Arc::from(at),
            read_only: mode == "RO",
            what: Mount::Host(Arc::from(host)),
        })
    }

    fn kept_volume(&mut self, outer: Fields<'_, '_>, at: &str) -> Option<KeptVolume> {
        if at.contains('/') {
            let why = "must not contain \"/\": a persistent volume is a folder in the sandbox";
            self.mistakes.of_rule(&outer.at("containerPath"), why);
        }
        if outer.text("mode", self.mistakes).unwrap_or("RW") != "RW" {
            let why = "must be RW for persistent volumes";
            self.mistakes.of_rule(&outer.at("mode"), why);
        }
        self.persistent(outer, at)
    }

    /// The volume that `persistent` of an object describes, which tasks find at this path.
    pub(crate) fn persistent(&mut self, outer: Fields<'_, '_>, at: &str) -> Option<KeptVolume> {
        let given = outer.object("persistent", self.mistakes)?;
        let path = outer.at("persistent");
        let fields = Fields::new(given, &path);
        if fields.text("type", self.mistakes).unwrap_or("root") != "root" {
            let why = "is not supported: volumes are on the disk of the agent's own (root)";
            self.mistakes.of_rule(&fields.at("type"), why);
        }
        for name in ["maxSize", "profileName", "constraints"] {
            let is_nothing = |value: &Value| *value == json!([]);
            if fields.get(name).is_some_and(|value| !is_nothing(value)) {
                let why = "is for disks other than the agent's own, which are not supported";
                self.mistakes.of_rule(&fields.at(name), why);
            }
        }
        let size = fields.whole("size", SIZE, self.mistakes).unwrap_or(0);
        if size == 0 {
            let why = "must be a number of MB, greater than 0";
            self.mistakes.of_rule(&fields.at("size"), why);
            return None;
        }
        Some(KeptVolume {
            path: Arc::from(at),
            size: Amount(size as i64 * 1000),
        })
    }

    /// On what terms its instances have what they use.
    pub(crate) fn holding(&mut self, volumes: Vec<KeptVolume>, kind: &ServiceKind) -> Holding {
        self.residency(!volumes.is_empty());
        let role = self.role(&volumes, kind);
        let accepts = self.accepts(&role, &volumes);
        Holding {
            role,
            accepts,
            volumes,
        }
    }

    /// In whose name its instances have what they use.
    pub(crate) fn role(&mut self, volumes: &[KeptVolume], kind: &ServiceKind) -> Role {
        let whole = self.fields.at("");
        let whole = whole.trim_end_matches('/');
        if !volumes.is_empty() && *kind == ServiceKind::Everywhere {
            let why = "a service that is on every agent cannot have persistent volumes";
            self.mistakes.of_rule(whole, why);
        }
        let named = self.fields.text("role", self.mistakes);
        let named = named.filter(|role| !role.is_empty());
        let name = match named.unwrap_or("*") {
            "*" if !volumes.is_empty() => ROLE,
            name => name,
        };
        let role = Role::new(name).unwrap_or_else(|why| {
            self.mistakes
                .of_rule(&self.fields.at("role"), format!("is no role: {why}"));
            Role::any()
        });
        if role != Role::any() {
            self.put("role", json!(role.as_str()));
        }
        role
    }

    /// Which resources it takes.
    pub(crate) fn accepts(&mut self, role: &Role, volumes: &[KeptVolume]) -> Accepts {
        let words = self.fields.texts("acceptedResourceRoles", self.mistakes);
        if words.is_empty() {
            return Accepts::Both;
        }
        self.put("acceptedResourceRoles", json!(words));
        let is_known = |word: &&str| *word == "*" || *word == role.as_str();
        if !words.iter().all(is_known) {
            let why = format!("must be \"*\", or its own role, which is \"{role}\"");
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
            let why = "must have \"*\" for persistent volumes: they are made of what is reserved for nobody";
            let at = self.fields.at("acceptedResourceRoles");
            self.mistakes.of_rule(&at, why);
        }
        accepts
    }

    /// Checks what is said of apps with persistent volumes.
    fn residency(&mut self, has_volumes: bool) {
        let given = self.fields.object("residency", self.mistakes);
        let path = self.fields.at("residency");
        if !has_volumes {
            if given.is_some_and(|given| !given.is_empty()) {
                let why = "is for apps with persistent volumes, and this one has none";
                self.mistakes.of_rule(&path, why);
            }
            return;
        }
        let nothing = Map::new();
        let fields = Fields::new(given.unwrap_or(&nothing), &path);
        let wait = fields.seconds("relaunchEscalationTimeoutSeconds", self.mistakes);
        let wait = wait.unwrap_or(Duration::from_secs(3600)).as_secs();
        let lost = fields.text("taskLostBehavior", self.mistakes);
        if lost.is_some_and(|lost| lost != "WAIT_FOREVER") {
            let why = "must be WAIT_FOREVER: an instance waits for its volumes. Kill it with wipe=true to have another \
                       one begin without them";
            self.mistakes.of_rule(&fields.at("taskLostBehavior"), why);
        }
        self.put(
            "residency",
            json!({ "relaunchEscalationTimeoutSeconds": wait, "taskLostBehavior": "WAIT_FOREVER" }),
        );
    }

    /// How instances with persistent volumes are updated, by the object of that name, and what becomes of those that
    /// cannot be reached.
    pub(crate) fn of_residents(
        &mut self,
        name: &str,
        mut upgrade: Upgrade,
        mut unreachable: Unreachable,
    ) -> (Upgrade, Unreachable) {
        // Of what is never there twice nothing is left to say.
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

/// What an app asks of its agent, so that it finds these.
pub(crate) fn mounts(mounted: Vec<Mounted>) -> Option<Demand> {
    (!mounted.is_empty()).then(|| Demand::Mounts(mounted))
}

#[cfg(test)]
mod tests {
    use shoal_api::ServiceSpec;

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
        // What is kept reads as the same.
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
                kept(json!({ "persistent": { "size": 1, "type": "mount" } })),
                "(root)",
            ),
            (kept(json!({ "hostPath": "/a" })), "must have one of"),
            (twice, "another containerPath"),
            (reserved, "reserved for nobody"),
            (everywhere, "on every agent"),
            (
                json!({ "residency": { "taskLostBehavior": "WAIT_FOREVER" } }),
                "has none",
            ),
            (json!({ "role": "a b" }), "is no role"),
            (
                json!({ "role": "a", "acceptedResourceRoles": ["b"] }),
                "own role",
            ),
        ] {
            let told = read(more).unwrap_err().to_json().to_string();
            assert!(told.contains(why), "{told}");
        }
    }
}
