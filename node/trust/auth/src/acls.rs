//! Parses and evaluates access control lists (ACLs) in the format of Mesos' `--acls`.
//!
//! Each list governs one action. Its rules are evaluated in order, and the first that matches the
//! caller and the object decides. If none matches, `permissive` decides. This module does not map
//! requests to actions.
//!
//! Source: Mesos, authorization.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Deserialize;
use serde::de::{Deserializer, Error as _, MapAccess, Visitor};
use shoal_api::Principal;

use crate::limits::{ACL_RULES, ACLS_BYTES};

/// The kind of objects that a list governs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// Any names.
    Names,
    /// Roles; `PARENT/%` is all roles below a parent.
    Roles,
    /// One unnamed object: a rule allows all or nothing.
    Whole,
    /// Some of these names.
    Among(&'static [&'static str]),
}

/// The schema of one list.
#[derive(Clone, Copy, Debug)]
struct Form {
    name: &'static str,
    /// The key for the objects in its rules, next to `principals`.
    objects: &'static str,
    kind: Kind,
}

/// Paths that Mesos lets a list name.
const PATHS: &[&str] = &[
    "/containers",
    "/files/debug",
    "/files/debug.json",
    "/logging/toggle",
    "/metrics/snapshot",
    "/monitor/statistics",
    "/monitor/statistics.json",
];

/// The operator-only parts of a cluster, for which Mesos has no list.
const PARTS: &[&str] = &["quorum", "keyring", "members", "events", "backup"];

macro_rules! lists {
    ($($list:ident: $name:literal, $objects:literal, $kind:expr, $deed:literal;)*) => {
        /// An ACL that Shoal enforces.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum List {
            $(#[doc = concat!("Who may ", $deed, ".")] $list,)*
        }

        impl List {
            /// All lists.
            pub const ALL: &'static [List] = &[$(List::$list),*];

            fn form(self) -> Form {
                match self {
                    $(List::$list => Form { name: $name, objects: $objects, kind: $kind },)*
                }
            }

            /// The action that it governs, for messages.
            fn deed(self) -> &'static str {
                match self {
                    $(List::$list => $deed,)*
                }
            }
        }
    };
}

lists! {
    RegisterFrameworks: "register_frameworks", "roles", Kind::Roles, "register frameworks";
    RunTasks: "run_tasks", "users", Kind::Names, "run or kill tasks";
    TeardownFrameworks: "teardown_frameworks", "framework_principals", Kind::Names, "remove frameworks";
    ReserveResources: "reserve_resources", "roles", Kind::Roles, "reserve resources";
    UnreserveResources: "unreserve_resources", "reserver_principals", Kind::Names, "unreserve resources";
    CreateVolumes: "create_volumes", "roles", Kind::Roles, "create volumes";
    DestroyVolumes: "destroy_volumes", "creator_principals", Kind::Names, "destroy volumes";
    ResizeVolumes: "resize_volumes", "roles", Kind::Roles, "resize volumes";
    GetQuotas: "get_quotas", "roles", Kind::Roles, "view quotas";
    UpdateQuotas: "update_quotas", "roles", Kind::Roles, "change quotas";
    UpdateWeights: "update_weights", "roles", Kind::Roles, "change weights";
    ViewRoles: "view_roles", "roles", Kind::Roles, "view roles";
    GetEndpoints: "get_endpoints", "paths", Kind::Among(PATHS), "read endpoints";
    ViewFrameworks: "view_frameworks", "users", Kind::Names, "view frameworks";
    ViewTasks: "view_tasks", "users", Kind::Names, "view tasks";
    ViewExecutors: "view_executors", "users", Kind::Names, "view executors";
    ViewContainers: "view_containers", "users", Kind::Names, "view containers";
    AccessSandboxes: "access_sandboxes", "users", Kind::Names, "read task logs and sandboxes";
    EnterTasks: "launch_nested_container_sessions_under_parent_with_user", "users", Kind::Names, "run commands in tasks";
    EnterTasksAs: "launch_nested_container_sessions_as_user", "users", Kind::Names, "run commands in tasks as users";
    ContainersIn: "launch_nested_containers_under_parent_with_user", "users", Kind::Names, "start containers in tasks";
    ContainersAs: "launch_nested_containers_as_user", "users", Kind::Names, "start containers in tasks as users";
    SpeakToContainers: "attach_containers_input", "users", Kind::Names, "attach to the input of containers in tasks";
    HearContainers: "attach_containers_output", "users", Kind::Names, "attach to the output of containers in tasks";
    KillContainers: "kill_nested_containers", "users", Kind::Names, "kill containers in tasks";
    WaitForContainers: "wait_nested_containers", "users", Kind::Names, "wait for containers in tasks";
    RemoveContainers: "remove_nested_containers", "users", Kind::Names, "remove containers in tasks";
    AccessMesosLogs: "access_mesos_logs", "logs", Kind::Whole, "read node logs";
    ViewFlags: "view_flags", "flags", Kind::Whole, "view node flags";
    SetLogLevel: "set_log_level", "level", Kind::Whole, "change the log level";
    RegisterAgents: "register_agents", "agents", Kind::Whole, "register agents";
    DrainAgents: "drain_agents", "agents", Kind::Whole, "drain agents";
    DeactivateAgents: "deactivate_agents", "agents", Kind::Whole, "deactivate agents";
    ReactivateAgents: "reactivate_agents", "agents", Kind::Whole, "reactivate agents";
    MarkAgentsGone: "mark_agents_gone", "agents", Kind::Whole, "mark agents as gone";
    UpdateMaintenanceSchedules: "update_maintenance_schedules", "machines", Kind::Whole, "schedule maintenance";
    GetMaintenanceSchedules: "get_maintenance_schedules", "machines", Kind::Whole, "view the maintenance schedule";
    GetMaintenanceStatuses: "get_maintenance_statuses", "machines", Kind::Whole, "view the maintenance status";
    StartMaintenances: "start_maintenances", "machines", Kind::Whole, "start maintenance";
    StopMaintenances: "stop_maintenances", "machines", Kind::Whole, "end maintenance";
    PruneImages: "prune_images", "images", Kind::Whole, "remove images";
    AdministerCluster: "administer_cluster", "parts", Kind::Among(PARTS), "administer the cluster";
}

/// Mesos' lists that have no effect, because Shoal lacks their features.
const IDLE: &[(&str, &str, Kind)] = &[
    ("create_block_disks", "roles", Kind::Roles),
    ("destroy_block_disks", "roles", Kind::Roles),
    ("create_mount_disks", "roles", Kind::Roles),
    ("destroy_mount_disks", "roles", Kind::Roles),
    ("destroy_raw_disks", "roles", Kind::Roles),
    ("launch_standalone_containers", "users", Kind::Whole),
    ("kill_standalone_containers", "users", Kind::Whole),
    ("wait_standalone_containers", "users", Kind::Whole),
    ("remove_standalone_containers", "users", Kind::Whole),
    ("view_standalone_containers", "users", Kind::Whole),
    (
        "modify_resource_provider_configs",
        "resource_providers",
        Kind::Whole,
    ),
    (
        "mark_resource_providers_gone",
        "resource_providers",
        Kind::Whole,
    ),
    ("view_resource_providers", "resource_providers", Kind::Whole),
];

impl List {
    /// Its name in a document.
    pub fn name(self) -> &'static str {
        self.form().name
    }

    /// The key for the objects in its rules, next to `principals`.
    pub fn objects(self) -> &'static str {
        self.form().objects
    }

    /// Describes the action on `object`, for messages.
    pub fn describe(self, object: Object<'_>) -> String {
        match object {
            Object::Named(name) => format!("{} ({}: '{name}')", self.deed(), self.form().objects),
            Object::Something | Object::Everything => self.deed().to_owned(),
        }
    }
}

/// The object of an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Object<'a> {
    /// An object that is not known yet. A caller passes if it may act on any object, and is checked
    /// again once the object is known.
    Something,
    /// All objects, or an object without a name.
    Everything,
    /// The object with this name.
    Named(&'a str),
}

/// The principals or the objects of a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Entity {
    /// Matches everything.
    Any,
    /// Matches everything, and denies it.
    None,
    /// Matches these names, and all names with one of these prefixes.
    Some(BTreeSet<String>, Vec<String>),
}

impl Entity {
    /// Whether it matches a name. `None` is an anonymous caller or an unnamed object.
    fn is_about(&self, name: Option<&str>) -> bool {
        match (self, name) {
            (Entity::Any | Entity::None, _) => true,
            (Entity::Some(..), None) => false,
            (Entity::Some(names, below), Some(name)) => {
                names.contains(name) || below.iter().any(|parent| name.starts_with(parent))
            }
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Rule {
    principals: Entity,
    objects: Entity,
}

/// All lists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Acls {
    permissive: bool,
    rules: BTreeMap<List, Vec<Rule>>,
}

impl Acls {
    /// Parses an ACL document. One without effective rules is rejected, because it would allow
    /// everything.
    ///
    /// # Errors
    /// The message names the problem and its location.
    pub fn parse(text: &str) -> Result<Acls, String> {
        if text.len() > ACLS_BYTES {
            return Err(format!("the ACLs exceed {ACLS_BYTES} bytes"));
        }
        let document: Document = serde_json::from_str(text)
            .map_err(|error| format!("not in the Mesos ACL format: {error}"))?;
        if document.rules == 0 && document.acls.permissive {
            return Err(
                "the ACLs have no rules, so they would allow everything: add rules, set \
                 \"permissive\": false, or omit acls"
                    .to_owned(),
            );
        }
        if document.rules > ACL_RULES {
            return Err(format!("more than {ACL_RULES} rules"));
        }
        Ok(document.acls)
    }

    /// Whether a caller may act on `object`. A caller without a principal matches no rule that
    /// lists names.
    pub fn allow(&self, list: List, principal: Option<&Principal>, object: Object<'_>) -> bool {
        // Only an agent knows which user a uid stands for, so `0` must not get past a rule that refuses `root`.
        if let Object::Named(user) = object
            && list.form().objects == "users"
            && (user.contains(':') || user.parse::<u32>().is_ok())
            && !self.lists(list, principal, user)
            && !self.allow(list, principal, Object::Named("root"))
        {
            return false;
        }
        let principal = principal.map(Principal::as_str);
        let rules = self.rules.get(&list).map_or(&[][..], Vec::as_slice);
        for rule in rules
            .iter()
            .filter(|rule| rule.principals.is_about(principal))
        {
            let is_refused = rule.principals == Entity::None || rule.objects == Entity::None;
            let decides = match object {
                Object::Named(name) => rule.objects.is_about(Some(name)),
                Object::Everything => rule.objects.is_about(None),
                // A rule that denies some names may leave others allowed.
                Object::Something => !is_refused || rule.objects.is_about(None),
            };
            if decides {
                return !is_refused;
            }
        }
        self.permissive
    }

    /// Whether a rule for the principal lists exactly this name.
    fn lists(&self, list: List, principal: Option<&Principal>, name: &str) -> bool {
        let principal = principal.map(Principal::as_str);
        let mut rules = self.rules.get(&list).into_iter().flatten();
        rules.any(|rule| {
            let is_named = rule.objects.is_about(Some(name)) && !rule.objects.is_about(None);
            is_named && rule.principals.is_about(principal)
        })
    }
}

/// A document, with its rules counted.
struct Document {
    acls: Acls,
    rules: usize,
}

impl<'de> Deserialize<'de> for Document {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Document, D::Error> {
        deserializer.deserialize_map(Lists)
    }
}

/// Deserializes the lists. It rejects a duplicate name, because only one of the two lists would
/// apply.
struct Lists;

impl<'de> Visitor<'de> for Lists {
    type Value = Document;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(r#"an object such as {"run_tasks": [{"principals": …, "users": …}]}"#)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Document, A::Error> {
        let mut permissive = None;
        let mut seen = BTreeSet::new();
        let (mut rules, mut count) = (BTreeMap::new(), 0);
        while let Some(key) = map.next_key::<String>()? {
            if !seen.insert(key.clone()) {
                return Err(A::Error::custom(format!("'{key}' appears twice")));
            }
            if key == "permissive" {
                permissive = Some(map.next_value()?);
                continue;
            }
            let known = List::ALL.iter().find(|list| list.name() == key);
            let idle = IDLE.iter().find(|(name, ..)| *name == key);
            let form = match (known, idle) {
                (Some(list), _) => list.form(),
                (None, Some((name, objects, kind))) => Form {
                    name,
                    objects,
                    kind: *kind,
                },
                (None, None) => {
                    let key: String = key.chars().take(100).collect();
                    return Err(A::Error::custom(format!("unknown ACL '{key}'")));
                }
            };
            let written: Vec<Sides> = map.next_value()?;
            let read = written.into_iter().map(|sides| sides.rule(form));
            let read: Vec<Rule> = read
                .collect::<Result<_, String>>()
                .map_err(|why| A::Error::custom(format!("a rule of '{key}' {why}")))?;
            count += read.len();
            if let Some(list) = known {
                rules.insert(*list, read);
            }
        }
        let acls = Acls {
            permissive: permissive.unwrap_or(true),
            rules,
        };
        Ok(Document { acls, rules: count })
    }
}

/// A rule as it is written: its entities by key.
#[derive(Deserialize)]
#[serde(transparent)]
struct Sides(#[serde(deserialize_with = "once")] BTreeMap<String, Written>);

/// An entity as it is written.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Written {
    #[serde(default, rename = "type")]
    kind: WrittenKind,
    #[serde(default)]
    values: Vec<String>,
}

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
enum WrittenKind {
    #[default]
    Some,
    Any,
    None,
}

/// Deserializes an object, and rejects duplicate keys.
fn once<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<String, Written>, D::Error> {
    struct Once;

    impl<'de> Visitor<'de> for Once {
        type Value = BTreeMap<String, Written>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str(
                r#"a rule such as {"principals": {"values": ["ops"]}, "users": {"type": "ANY"}}"#,
            )
        }

        fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
            let mut read = BTreeMap::new();
            while let Some((key, value)) = map.next_entry::<String, Written>()? {
                if read.contains_key(&key) {
                    return Err(A::Error::custom(format!("'{key}' appears twice")));
                }
                read.insert(key, value);
            }
            Ok(read)
        }
    }

    deserializer.deserialize_map(Once)
}

impl Sides {
    /// Converts it to a rule of a list with this schema.
    fn rule(mut self, form: Form) -> Result<Rule, String> {
        let mut side = |name: &str, kind| {
            let written = self.0.remove(name);
            let written = written.ok_or_else(|| format!("has no '{name}'"))?;
            written
                .entity(kind)
                .map_err(|why| format!("has '{name}' {why}"))
        };
        let rule = Rule {
            principals: side("principals", Kind::Names)?,
            objects: side(form.objects, form.kind)?,
        };
        match self.0.keys().next() {
            None => Ok(rule),
            Some(more) => {
                let objects = form.objects;
                Err(format!(
                    "has the unknown key '{more}'; expected 'principals' and '{objects}'"
                ))
            }
        }
    }
}

impl Written {
    fn entity(self, kind: Kind) -> Result<Entity, String> {
        match self.kind {
            WrittenKind::Any => return Ok(Entity::Any),
            WrittenKind::None => return Ok(Entity::None),
            WrittenKind::Some if kind == Kind::Whole => {
                return Err("with names, but only the types ANY and NONE are allowed".to_owned());
            }
            WrittenKind::Some if self.values.is_empty() => {
                return Err("without a type or values, so the rule would match nothing".to_owned());
            }
            WrittenKind::Some => {}
        }
        if let Kind::Among(known) = kind
            && let Some(other) = self
                .values
                .iter()
                .find(|name| !known.contains(&name.as_str()))
        {
            return Err(format!(
                "with '{other}', which is not one of {}",
                known.join(", ")
            ));
        }
        let is_parent = |name: &String| kind == Kind::Roles && name.ends_with("/%");
        let (parents, names): (Vec<String>, Vec<String>) =
            self.values.into_iter().partition(is_parent);
        let below = parents
            .iter()
            .map(|name| name.trim_end_matches('%').to_owned());
        Ok(Entity::Some(names.into_iter().collect(), below.collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn acls(text: &str) -> Acls {
        Acls::parse(text).unwrap_or_else(|why| panic!("{text}: {why}"))
    }

    fn ask(acls: &Acls, list: List, who: &str, object: Object<'_>) -> bool {
        let principal = (!who.is_empty()).then(|| Principal::new(who).unwrap());
        acls.allow(list, principal.as_ref(), object)
    }

    #[test]
    fn a_document_that_lets_everybody_in_by_mistake_is_refused() {
        let rule = r#"{"principals": {"type": "ANY"}, "users": {"type": "ANY"}}"#;
        for (text, why) in [
            (String::new(), "not in the Mesos ACL format"),
            ("[]".to_owned(), "an object such as"),
            ("{}".to_owned(), "have no rules"),
            (r#"{"permissive": true, "run_tasks": []}"#.to_owned(), "have no rules"),
            (r#"{"permissive": "no"}"#.to_owned(), "expected a boolean"),
            (format!(r#"{{"run_task": [{rule}]}}"#), "unknown ACL 'run_task'"),
            (format!(r#"{{"run_tasks": [{rule}], "run_tasks": []}}"#), "'run_tasks' appears twice"),
            (format!(r#"{{"view_roles": [{rule}]}}"#), "has no 'roles'"),
            (format!(r#"{{"run_tasks": {rule}}}"#), "expected a sequence"),
            (r#"{"run_tasks": [{"principals": {"type": "ANY"}}]}"#.to_owned(), "has no 'users'"),
            (
                r#"{"run_tasks": [{"principals": {}, "users": {"type": "ANY"}}]}"#.to_owned(),
                "without a type or values",
            ),
            (
                r#"{"run_tasks": [{"principals": {"type": "ALL"}, "users": {"type": "ANY"}}]}"#.to_owned(),
                "unknown variant `ALL`",
            ),
            (
                r#"{"run_tasks": [{"principals": {"value": ["a"]}, "users": {"type": "ANY"}}]}"#.to_owned(),
                "unknown field `value`",
            ),
            (
                r#"{"view_flags": [{"principals": {"type": "ANY"}, "flags": {"values": ["x"]}}]}"#.to_owned(),
                "only the types ANY and NONE",
            ),
            (
                r#"{"get_endpoints": [{"principals": {"type": "ANY"}, "paths": {"values": ["/state"]}}]}"#
                    .to_owned(),
                "'/state', which is not one of /containers",
            ),
        ] {
            let told = Acls::parse(&text).unwrap_err();
            assert!(told.contains(why), "{text}: {told}");
        }
    }

    #[test]
    fn every_list_of_mesos_is_read() {
        let all = List::ALL.iter().map(|list| list.form());
        let idle = IDLE.iter().map(|(name, objects, kind)| Form {
            name,
            objects,
            kind: *kind,
        });
        for Form { name, objects, .. } in all.chain(idle) {
            let text = format!(
                r#"{{"{name}": [{{"principals": {{"values": ["ops"]}}, "{objects}": {{"type": "NONE"}}}}]}}"#
            );
            acls(&text);
        }
    }

    #[test]
    fn the_documentation_names_every_list() {
        let page = include_str!("../../../../docs/how-to/authorization.md");
        let idle = IDLE.iter().map(|(name, ..)| *name);
        for name in List::ALL.iter().map(|list| list.name()).chain(idle) {
            assert!(page.contains(&format!("`{name}`")), "{name}");
        }
    }

    #[test]
    fn the_first_rule_that_is_about_both_decides() {
        use Object::{Everything, Named, Something};

        let acls = acls(
            r#"{"run_tasks": [
                {"principals": {"values": ["web", "db"]}, "users": {"values": ["www", "nobody"]}},
                {"principals": {"values": ["web"]}, "users": {"type": "NONE"}},
                {"principals": {"values": ["ops"]}, "users": {"type": "ANY"}},
                {"principals": {"type": "NONE"}, "users": {"values": ["root"]}}
            ]}"#,
        );
        for (who, object, expected) in [
            ("web", Named("www"), true),
            ("web", Named("root"), false),
            ("web", Named(""), false),
            ("web", Everything, false),
            ("web", Something, true),
            ("db", Named("nobody"), true),
            ("db", Named("root"), false),
            // No rule matches these.
            ("db", Named("postgres"), true),
            ("db", Everything, true),
            ("ops", Named("root"), true),
            ("ops", Everything, true),
            ("else", Named("root"), false),
            ("else", Something, true),
            ("", Named("root"), false),
            ("", Named("www"), true),
        ] {
            assert_eq!(
                ask(&acls, List::RunTasks, who, object),
                expected,
                "{who} {object:?}"
            );
        }
        assert!(ask(&acls, List::DrainAgents, "web", Everything));
    }

    #[test]
    fn a_numeric_user_needs_its_own_rule_or_the_right_to_be_root() {
        let acls = acls(
            r#"{"run_tasks": [
                {"principals": {"values": ["ops"]}, "users": {"type": "ANY"}},
                {"principals": {"values": ["web"]}, "users": {"values": ["33:33"]}},
                {"principals": {"type": "NONE"}, "users": {"values": ["root"]}}
            ]}"#,
        );
        for (who, user, expected) in [
            ("web", "www", true),
            ("web", "33:33", true),
            ("web", "0", false),
            ("web", "root:root", false),
            ("web", "www:0", false),
            ("db", "33:33", false),
            ("ops", "0", true),
        ] {
            let allowed = ask(&acls, List::RunTasks, who, Object::Named(user));
            assert_eq!(allowed, expected, "{who} {user}");
        }
    }

    #[test]
    fn what_no_rule_is_about_is_refused_unless_permissive() {
        let acls = acls(
            r#"{"permissive": false, "register_frameworks": [
                {"principals": {"values": ["web"]}, "roles": {"values": ["eng", "eng/%", "ops/a/%"]}}
            ]}"#,
        );
        for (role, expected) in [
            ("eng", true),
            ("eng/web", true),
            ("eng/web/a", true),
            ("engine", false),
            ("ops", false),
            ("ops/a", false),
            ("ops/a/b", true),
            ("*", false),
        ] {
            let list = List::RegisterFrameworks;
            assert_eq!(
                ask(&acls, list, "web", Object::Named(role)),
                expected,
                "{role}"
            );
            assert!(!ask(&acls, list, "", Object::Named(role)), "{role}");
        }
        for list in List::ALL {
            let passes = *list == List::RegisterFrameworks;
            assert_eq!(
                ask(&acls, *list, "web", Object::Something),
                passes,
                "{list:?}"
            );
            assert!(!ask(&acls, *list, "web", Object::Everything), "{list:?}");
        }
    }

    /// While the object is unknown, a caller passes if it may act on any object.
    #[test]
    fn a_door_refuses_nobody_who_is_allowed_later() {
        const SIDES: [&str; 5] = [
            r#"{"type": "ANY"}"#,
            r#"{"type": "NONE"}"#,
            r#"{"values": ["a"]}"#,
            r#"{"values": ["b"]}"#,
            r#"{"values": ["a", "b"]}"#,
        ];
        let rules = || SIDES.iter().flat_map(|p| SIDES.iter().map(move |u| (p, u)));
        for (one, two) in rules().flat_map(|one| rules().map(move |two| (one, two))) {
            for permissive in [true, false] {
                let rule =
                    |(p, u): (&&str, &&str)| format!(r#"{{"principals": {p}, "users": {u}}}"#);
                let text = format!(
                    r#"{{"permissive": {permissive}, "run_tasks": [{}, {}]}}"#,
                    rule(one),
                    rule(two)
                );
                let acls = acls(&text);
                for who in ["a", "b", "c", ""] {
                    let may = |object| ask(&acls, List::RunTasks, who, object);
                    let any = ["a", "b", "c"].iter().any(|user| may(Object::Named(user)));
                    assert!(may(Object::Something) || !any, "{who}: {text}");
                }
            }
        }
    }
}
