//! Warns of Traefik's labels that restrict access and are not translated.
//!
//! It knows the labels of versions 1 to 3, whose keys ignore case. It quotes no value but the name of a middleware.

use std::collections::{BTreeMap, BTreeSet};

use shoal_document::Node;
use shoal_document::warning::Code;

use crate::limits::NAMED_PROTECTIONS;
use crate::load::Project;
use crate::translate::Service;
use crate::tree::Tree;

/// What a label restricts access with.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Protection {
    Password,
    Allowlist,
    ForwardAuth,
    /// A middleware that is a plugin, or that the project does not define.
    Unknown(String),
}

impl Protection {
    /// The keys of a port's `http` table that replace it.
    fn keys(&self) -> &'static [&'static str] {
        match self {
            Protection::Password => &["basic_auth"],
            Protection::Allowlist => &["allow"],
            Protection::ForwardAuth => &["forward_auth"],
            Protection::Unknown(_) => &["basic_auth", "allow", "forward_auth"],
        }
    }

    fn describe(&self) -> String {
        match self {
            Protection::Password => "a password".to_owned(),
            Protection::Allowlist => "an allowlist".to_owned(),
            Protection::ForwardAuth => "forward authentication".to_owned(),
            Protection::Unknown(name) => format!("the middleware `{name:.64}`"),
        }
    }
}

/// The meaning of one label.
#[derive(Default)]
struct Label<'a> {
    /// The middleware that it defines.
    middleware: Option<String>,
    protection: Option<Protection>,
    /// The middlewares that a router or a chain uses.
    uses: Vec<&'a str>,
}

impl<'a> Label<'a> {
    fn read(name: &str, value: &'a Node) -> Label<'a> {
        let (name, mut label) = (name.to_ascii_lowercase(), Label::default());
        let names = value.str("").split(',').map(str::trim);
        let names = names.filter(|it| !it.is_empty());
        // A list can also be written as one label for each element: `middlewares[0]`.
        let parts = name.split(['.', '[']);
        match Vec::from_iter(parts)[..] {
            ["traefik", "http" | "tcp", "routers", _, "middlewares", ..] => {
                label.uses.extend(names)
            }
            ["traefik", "http" | "tcp", "middlewares", own, kind, ..] => {
                label.middleware = Some(own.to_owned());
                label.uses.extend(names.filter(|_| kind == "chain"));
                label.protection = match kind {
                    "basicauth" | "digestauth" => Some(Protection::Password),
                    "ipallowlist" | "ipwhitelist" => Some(Protection::Allowlist),
                    "forwardauth" => Some(Protection::ForwardAuth),
                    "plugin" => Some(Protection::Unknown(own.to_owned())),
                    _ => None,
                };
            }
            ["traefik", "frontend", ref rest @ ..] | ["traefik", _, "frontend", ref rest @ ..] => {
                label.protection = match rest {
                    ["auth", "basic" | "digest", ..] => Some(Protection::Password),
                    ["auth", "forward", ..] => Some(Protection::ForwardAuth),
                    ["whitelist" | "whitelistsourcerange", ..] => Some(Protection::Allowlist),
                    _ => None,
                };
            }
            _ => {}
        }
        label
    }
}

/// The labels of a service, each with its key in the service and its value.
fn labels(service: &Node) -> impl Iterator<Item = (&'static str, &Node, Label<'_>)> {
    ["labels", "deploy.labels"].into_iter().flat_map(|key| {
        let all = service.entries(key);
        all.map(move |(name, value)| (key, value, Label::read(name, value)))
    })
}

/// The labels that define each middleware of a project. A router may use that of another service.
pub(in crate::translate) struct Middlewares<'a>(BTreeMap<String, Vec<Label<'a>>>);

impl<'a> Middlewares<'a> {
    pub fn of(project: &'a Project) -> Middlewares<'a> {
        let mut all = BTreeMap::<_, Vec<_>>::new();
        let services = project.root.entries("services");
        for (.., mut label) in services.flat_map(|it| labels(it.1)) {
            if let Some(name) = label.middleware.take() {
                all.entry(name).or_default().push(label);
            }
        }
        Middlewares(all)
    }

    /// The protections of a label and of the middlewares that it leads to, apart from those in `seen`.
    fn resolve(&self, label: &Label<'_>, seen: &mut BTreeSet<String>) -> Vec<Protection> {
        let (mut found, mut next) = (Vec::new(), vec![label]);
        while let Some(label) = next.pop() {
            found.extend(label.protection.clone());
            for name in label.uses.iter().map(|it| it.to_ascii_lowercase()) {
                let own = match name.split_once('@') {
                    Some((own, "docker" | "swarm")) => own,
                    Some(_) | None => &name,
                };
                match self.0.get(own) {
                    _ if !seen.insert(own.to_owned()) => {}
                    Some(labels) => next.extend(labels),
                    None => found.push(Protection::Unknown(name)),
                }
            }
        }
        found
    }

    /// Warns once if the labels of a translated service describe a protection that one of its routes lacks.
    pub fn check(&self, service: &mut Service<'_>) {
        let routes = service
            .native
            .entries("ports")
            .filter(|(_, port)| port.has("hostnames") && !port.has("http.redirect"));
        let routes = Vec::from_iter(routes);
        if service.context.traefik.is_some() && routes.is_empty() {
            return;
        }
        let open = |protection: &Protection| {
            let has = |port: &Node, key| port.has(&format!("http.{key}"));
            let mut all = routes.iter();
            let open = all.find(|it| !protection.keys().iter().any(|key| has(it.1, key)));
            open.map(|it| it.0.as_str())
                .or(routes.is_empty().then_some("http"))
        };
        let (mut missing, mut seen, mut first) = (BTreeSet::new(), BTreeSet::new(), None);
        for (key, value, label) in labels(service.written) {
            for protection in self.resolve(&label, &mut seen) {
                if let Some(port) = open(&protection) {
                    first.get_or_insert((key, value, port.to_owned()));
                    missing.insert(protection);
                }
            }
        }
        let Some((key, at, port)) = first else { return };
        let what = Vec::from_iter(
            missing
                .iter()
                .take(NAMED_PROTECTIONS)
                .map(Protection::describe),
        );
        // Suggest the keys of known protections. Unknown middlewares have no single key.
        let known = missing.iter().filter_map(|it| match it.keys() {
            [key] => Some(format!("`{key}`")),
            _ => None,
        });
        let keys = Some(Vec::from_iter(known).join(" and ")).filter(|it| !it.is_empty());
        let why = format!(
            "Traefik's labels for {} protect nothing in Shoal's ingress; set {} in `x-shoal.ports.{port}.http`",
            what.join(" and "),
            keys.as_deref()
                .unwrap_or("`basic_auth`, `allow` or `forward_auth`"),
        );
        service.warn_as(Code::LabelsUnenforced, at, key, &why);
    }
}
