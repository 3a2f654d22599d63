//! Gives the routes in `x-shoal.ports` the protections that Traefik's labels describe for their service, or closes them.
//!
//! It knows the labels of versions 1 to 3, and ignores `traefik.enable`. A protection covers all paths of a route.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};
use shoal_document::Node;
use shoal_document::warning::Code;

use super::labels::{self, Label, Section, local_name};
use super::middleware::{self, Effect};
use super::ports::Ports;
use crate::context::Context;
use crate::report::Report;
use crate::translate::names;
use crate::tree::{Tree, placed};

/// What a label restricts access with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Authentication,
    Allowlist,
    /// A plugin, or a middleware that the project does not define.
    Unknown,
}

impl Kind {
    /// Whether a port has a key that takes its place.
    fn is_set(self, port: &Node) -> bool {
        let keys: &[&str] = match self {
            Kind::Authentication => &["http.basic_auth", "http.forward_auth"],
            Kind::Allowlist => &["http.allow"],
            Kind::Unknown => &["http.basic_auth", "http.forward_auth", "http.allow"],
        };
        keys.iter().any(|key| port.has(key))
    }
}

/// The meaning of one label.
struct Meaning<'a> {
    label: Label<'a>,
    /// The router, the service or the middleware that it describes: its table and its name.
    section: (String, String),
    /// The rest of its name.
    key: String,
    kind: Option<Kind>,
    /// The middlewares that a router or a chain uses.
    uses: Vec<&'a str>,
}

impl<'a> Meaning<'a> {
    fn of(label: Label<'a>) -> Meaning<'a> {
        let (name, mut uses) = (label.name.to_ascii_lowercase(), Vec::new());
        // A list can also be written as one label for each element: `middlewares[0]`.
        let kind = match Vec::from_iter(name.split(['.', '[']))[1..] {
            ["http" | "tcp", "routers", _, "middlewares", ..]
            | ["http" | "tcp", "middlewares", _, "chain", ..] => {
                uses.extend(label.list());
                None
            }
            ["http" | "tcp", "routers", _, "rule"] => {
                let rule = label.text().to_ascii_lowercase();
                rule.contains("clientip(").then_some(Kind::Allowlist)
            }
            ["http" | "tcp", "middlewares", _, kind, ..] => match kind {
                "basicauth" | "digestauth" | "forwardauth" => Some(Kind::Authentication),
                "ipallowlist" | "ipwhitelist" => Some(Kind::Allowlist),
                "plugin" => Some(Kind::Unknown),
                _ => None,
            },
            ["frontend", key, ..] | [_, "frontend", key, ..] => match key {
                "auth" => Some(Kind::Authentication),
                "whitelist" | "whitelistsourcerange" => Some(Kind::Allowlist),
                _ => None,
            },
            _ => None,
        };
        let parts = Vec::from_iter(name.splitn(5, '.'));
        let part = |at: usize| parts.get(at).copied().unwrap_or_default().to_owned();
        Meaning {
            label,
            section: (part(2), part(3)),
            key: part(4),
            kind,
            uses,
        }
    }

    fn is_in(&self, table: &str) -> bool {
        self.section.0 == table
    }
}

/// A protection, with the label that defines it or that names an unknown middleware.
type Found<'a, 'b> = (Kind, &'b Meaning<'a>);

/// The labels of a project, by section.
struct Sections<'a>(BTreeMap<(String, String), Vec<Meaning<'a>>>);

impl<'a> Sections<'a> {
    fn all(&self) -> impl Iterator<Item = &Meaning<'a>> {
        self.0.values().flatten()
    }

    fn named(&self, table: &str, reference: &str) -> &[Meaning<'a>] {
        let key = local_name(reference).map(|name| (table.to_owned(), name));
        key.and_then(|it| self.0.get(&it))
            .map_or(&[][..], Vec::as_slice)
    }

    /// The labels that apply to the requests for these Compose services. A middleware that nothing uses counts for a
    /// service without routers.
    fn applied(&self, owners: &BTreeSet<&str>) -> Vec<&Meaning<'a>> {
        let is_own = |it: &Meaning<'_>| owners.contains(it.label.owner);
        let has_routers = self.all().any(|it| it.is_in("routers") && is_own(it));
        let used = self.all().flat_map(|it| &it.uses);
        let used = BTreeSet::from_iter(used.filter_map(|it| local_name(it)));
        let mut found = Vec::new();
        for ((table, name), section) in &self.0 {
            let leads_here = section.iter().any(|it| {
                let targets = self.named("services", it.label.text());
                table == "routers" && it.key == "service" && targets.iter().any(is_own)
            });
            if table != "middlewares" || !has_routers && !used.contains(name) {
                found.extend(section.iter().filter(|it| leads_here || is_own(it)));
            }
        }
        found
    }

    /// The protections of these labels, and of the middlewares that they lead to.
    fn resolve<'b>(&'b self, mut next: Vec<&'b Meaning<'a>>) -> Vec<Found<'a, 'b>> {
        let (mut found, mut seen) = (Vec::new(), BTreeSet::new());
        while let Some(own) = next.pop() {
            found.extend(own.kind.map(|kind| (kind, own)));
            for name in own.uses.iter().filter(|it| seen.insert(**it)) {
                match self.named("middlewares", name) {
                    [] => found.push((Kind::Unknown, own)),
                    labels => next.extend(labels),
                }
            }
        }
        found
    }

    /// The keys of `http` for a protection. The error says why the route must be closed.
    fn keys(
        &self,
        (kind, own): Found<'a, '_>,
        ports: &mut Ports<'_, '_>,
        secrets: &mut BTreeMap<String, Vec<u8>>,
    ) -> Result<Map<String, Value>, String> {
        let (first, name) = (own.label, &own.section.1);
        if kind == Kind::Unknown && !own.uses.is_empty() {
            return Err(first.fault("names a middleware that no label of this project defines"));
        }
        if !own.is_in("middlewares") {
            return Err(first.unsupported());
        }
        let mut keys = BTreeMap::new();
        for it in self.0.get(&own.section).into_iter().flatten() {
            let replaced = keys.insert(it.key.clone(), it.label);
            if replaced.is_some_and(|old| old.text() != it.label.text()) {
                return Err(it.label.fault("has several values"));
            }
        }
        let translated = middleware::translate(name, &Section { first, keys }, ports);
        secrets.extend(translated.secret.map(|it| (it.0, it.1.into_bytes())));
        match translated.effects.into_iter().next() {
            Some(Effect::Keys(keys) | Effect::Authentication(keys)) => Ok(keys),
            Some(Effect::Closed(why)) => Err(why),
            Some(
                Effect::Chain(_)
                | Effect::ToHttps
                | Effect::Rewrite(_)
                | Effect::ResponseHeaders(_)
                | Effect::Hsts(_),
            )
            | None => Err(first.unsupported()),
        }
    }

    /// The keys of `http` for all protections of a route of the native service `id`.
    fn http(
        &self,
        (id, found): (&str, &[Found<'a, '_>]),
        ports: &mut Ports<'_, '_>,
        secrets: &mut BTreeMap<String, Vec<u8>>,
    ) -> Result<Map<String, Value>, String> {
        let (mut chosen, mut seen) = (Vec::<(Kind, Map<String, Value>)>::new(), BTreeSet::new());
        for &(kind, own) in found {
            if own.uses.is_empty() && !seen.insert(&own.section) {
                continue;
            }
            let keys = self.keys((kind, own), ports, secrets)?;
            // A service that approves requests cannot approve its own login page.
            if keys
                .get("forward_auth")
                .is_some_and(|it| it["service"] == id)
            {
                continue;
            }
            if chosen.iter().any(|it| it.0 == kind && it.1 != keys) {
                let why = "is one of two protections of the same kind for this service";
                return Err(own.label.fault(why));
            }
            chosen.push((kind, keys));
        }
        Ok(chosen.into_iter().flat_map(|it| it.1).collect())
    }
}

/// The names of the ports that serve a route, by Compose service.
pub(super) fn routes<'a>(services: &BTreeMap<&'a str, Node>) -> BTreeMap<&'a str, Vec<String>> {
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for (owner, service) in services {
        for (name, port) in service.entries("ports") {
            if port.has("hostnames") && !port.has("http.redirect") && !port.has("http.closed") {
                all.entry(*owner).or_default().push(name.clone());
            }
        }
    }
    all
}

/// The TCP ports of these containers that an entry publishes, or gives a host port.
fn direct_sockets<'a>(containers: impl Iterator<Item = &'a Node>) -> BTreeSet<String> {
    let entries = containers.flat_map(|it| it.entries("ports").map(|it| it.1));
    let direct = entries.filter(|it| {
        let is_direct = it.has("publish") || it.has("host") && it.str("host") != "false";
        is_direct && it.has("container") && it.str("protocol") != "udp"
    });
    direct.map(|it| it.str("container").to_owned()).collect()
}

/// Protects or closes the `written` routes.
pub(super) fn protect(
    written: &BTreeMap<&str, Vec<String>>,
    context: &Context,
    ports: &mut Ports<'_, '_>,
    secrets: &mut BTreeMap<String, Vec<u8>>,
    report: &mut Report,
) {
    let (project, mut sections) = (ports.project, Sections(BTreeMap::new()));
    for own in labels::all(project, report).into_iter().map(Meaning::of) {
        sections.0.entry(own.section.clone()).or_default().push(own);
    }
    let routed = routes(ports.services);
    for (&owner, own_ports) in written {
        // A container without routes can have the labels for another container of its pod.
        let main = names::main(project, owner);
        let mut pod = BTreeSet::from_iter(ports.services.keys().copied());
        pod.retain(|it| names::main(project, it) == main);
        let direct = direct_sockets(pod.iter().map(|it| &ports.services[it]));
        pod.retain(|it| *it == owner || !routed.contains_key(it));
        let (id, all) = (
            names::service(project, main),
            sections.resolve(sections.applied(&pod)),
        );
        for name in own_ports {
            let port = ports.services[owner]
                .at("ports")
                .and_then(|it| it.get(name));
            let mut found = all.clone();
            found.retain(|it| port.is_some_and(|port| !it.0.is_set(port)));
            let Some(label) = found.first().map(|it| it.1.label) else {
                continue;
            };
            // A protection of a socket that the host exposes is refused, and an unchanged apply must not be.
            let is_direct = port.is_some_and(|it| direct.contains(it.str("container")));
            if is_direct && context.keeps_exposure(owner) {
                let why = "protects nothing until the next update of the service, because its host also exposes that port; remove it from `ports`";
                label.warn_as(Code::ProtectionBypassed, report, why);
                continue;
            }
            let http = sections.http((&id, &found), ports, secrets);
            let http = http.unwrap_or_else(|why| {
                label.warn_as(Code::RouteUnavailable, report, &format!("the route of port `{name}` is closed, because {why}; set `basic_auth`, `allow` or `forward_auth` in `x-shoal.ports.{name}.http`"));
                Map::from_iter([("closed".to_owned(), json!(why))])
            });
            let service = ports.services.get_mut(owner);
            if let Some(port) = service.and_then(|it| it.make("ports").map().get_mut(name)) {
                for (key, value) in http {
                    port.set(&format!("http.{key}"), placed(value, label.value.position));
                }
            }
        }
    }
}
