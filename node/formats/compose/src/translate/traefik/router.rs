//! Translates one router, with its middlewares and its service.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::labels::{Label, Labels, Section, local_name, named};
use super::middleware::{Effect, Middleware};
use super::ports::lowest;
use crate::context::TraefikContext;
use crate::limits::ROUTER_MIDDLEWARES;
use crate::load::Project;

/// The customary names of the entry points at ports 80 and 443. Traefik's own configuration defines them.
const PLAIN: [&str; 2] = ["web", "http"];
const SECURE: [&str; 4] = ["websecure", "web-secure", "https", "secure"];

/// What a router does with its requests.
#[derive(Debug, PartialEq)]
pub(super) enum Action<'a> {
    ToHttps,
    Serve {
        /// The Compose service, and its port if that is known.
        target: (&'a str, Option<u16>),
        priority: u32,
        /// The `http` table, without the priority.
        http: Map<String, Value>,
    },
}

/// What the routers of a project can refer to.
pub(super) struct Scope<'a, 'b> {
    pub labels: &'b Labels<'a>,
    pub middlewares: &'b BTreeMap<(String, &'a str), Middleware>,
    pub project: &'b Project,
    pub cluster: &'b TraefikContext,
}

/// Whether a router serves HTTPS. Without a `tls` label, an entry point called `websecure` usually turns it on.
pub(super) fn is_secure(router: &Section<'_>) -> bool {
    let mut entry_points = router
        .keys
        .get("entrypoints")
        .into_iter()
        .flat_map(|it| it.list());
    let has_tls = match router.keys.get("tls") {
        Some(label) => label.flag() != Ok(false),
        None => router.keys.keys().any(|it| it.starts_with("tls.")),
    };
    has_tls || entry_points.any(|it| SECURE.contains(&it))
}

fn check_keys(router: &Section<'_>) -> Result<(), String> {
    for (key, label) in &router.keys {
        let is_public = |it: &str| PLAIN.contains(&it) || SECURE.contains(&it);
        match Vec::from_iter(key.split(['.', '[']))[..] {
            // Another entry point may listen only on a private address.
            ["entrypoints"] if !label.list().any(is_public) => {
                return Err(label.fault(
                    "names neither `web` nor `websecure`, which stand for the ports of the ingress",
                ));
            }
            [
                "entrypoints" | "middlewares" | "priority" | "rule" | "rulesyntax" | "service"
                | "tls",
            ]
            | ["observability", ..]
            | ["tls", "certresolver" | "domains", ..] => {}
            ["tls", "options"] if label.text() == "default" => {}
            _ => return Err(label.unsupported()),
        }
    }
    Ok(())
}

impl<'a> Scope<'a, '_> {
    /// # Errors
    /// Why the router's host names must answer 503.
    pub fn translate(&self, router: &Section<'a>, rule: Label<'a>) -> Result<Action<'a>, String> {
        if let Some(label) = self.labels.unknown.get(rule.owner) {
            return Err(label.fault("is not a label of Traefik"));
        }
        check_keys(router)?;
        let mut http = Map::new();
        if let Some(label) = router.keys.get("middlewares")
            && self.add_middlewares(*label, is_secure(router), &mut http)?
        {
            return Ok(Action::ToHttps);
        }
        // Traefik cleans the path before it routes a request.
        let before = http.entry("before_auth").or_insert(json!([]));
        before
            .as_array_mut()
            .into_iter()
            .for_each(|it| it.insert(0, json!({ "clean_path": true })));
        let priority = match router.keys.get("priority").filter(|it| it.text() != "0") {
            Some(label) => label
                .text()
                .parse()
                .map_err(|_| label.fault("must be a number from 1 to 4294967295"))?,
            None => u32::try_from(rule.value.text().unwrap_or_default().len()).unwrap_or(u32::MAX),
        };
        let target = self.add_service(router, rule, &mut http)?;
        Ok(Action::Serve {
            target,
            priority,
            http,
        })
    }

    /// Returns true if the router redirects all its requests to HTTPS.
    fn add_middlewares(
        &self,
        label: Label<'_>,
        is_secure: bool,
        http: &mut Map<String, Value>,
    ) -> Result<bool, String> {
        let mut pending = vec![Effect::Chain(label.list().map(str::to_owned).collect())];
        let (mut count, mut rewrites) = (0, "before_auth");
        let (mut headers, mut borrowed) = (BTreeMap::new(), json!({}));
        while let Some(effect) = pending.pop() {
            match effect {
                Effect::Closed(why) => return Err(why),
                Effect::ToHttps if is_secure => {}
                Effect::ToHttps => return Ok(true),
                Effect::Chain(references) => {
                    count += references.len();
                    if count > ROUTER_MIDDLEWARES {
                        return Err(label.fault(&format!(
                            "leads to more than {ROUTER_MIDDLEWARES} middlewares"
                        )));
                    }
                    for reference in references.iter().rev() {
                        pending.extend(
                            self.find(label, reference, &mut borrowed)?
                                .into_iter()
                                .rev(),
                        );
                    }
                }
                Effect::Authentication(keys) if rewrites == "before_auth" => {
                    rewrites = "after_auth";
                    http.extend(keys);
                }
                Effect::Authentication(_) => {
                    return Err(label.fault("leads to two middlewares that authenticate"));
                }
                Effect::Keys(keys) => {
                    if keys
                        .iter()
                        .any(|(key, it)| http.get(key).is_some_and(|old| old != it))
                    {
                        return Err(label.fault("leads to two middlewares of one kind"));
                    }
                    http.extend(keys);
                }
                Effect::Rewrite(rewrite) => {
                    let list = http.entry(rewrites).or_insert(json!([]));
                    list.as_array_mut()
                        .into_iter()
                        .for_each(|it| it.push(rewrite.clone()));
                }
                // The first middleware is the last to change a response.
                Effect::ResponseHeaders(all) => headers = all.into_iter().chain(headers).collect(),
                Effect::Hsts(value) if is_secure => {
                    headers
                        .entry("strict-transport-security".to_owned())
                        .or_insert(value);
                }
                Effect::Hsts(_) => {}
            }
        }
        http.insert("response_headers".to_owned(), json!(headers));
        http.insert("middlewares".to_owned(), borrowed);
        Ok(false)
    }

    /// The middleware of this project, or else of another, which is then noted in `borrowed`.
    fn find(
        &self,
        label: Label<'_>,
        reference: &str,
        borrowed: &mut Value,
    ) -> Result<Vec<Effect>, String> {
        let fault = |why: &str| {
            label.fault(&format!(
                "leads to the middleware `{reference:.64}`, which {why}"
            ))
        };
        let name = local_name(reference).ok_or_else(|| fault("is not defined by labels"))?;
        let mut own = named(self.middlewares, &name).into_iter();
        if let Some(first) = own.next() {
            let is_unique = own.all(|it| it == first);
            return is_unique
                .then(|| first.effects.clone())
                .ok_or_else(|| fault("has several definitions"));
        }
        let mut others = self.cluster.middlewares.get(&name).into_iter().flatten();
        let missing = "neither this project nor a deployed one within the token's prefix defines";
        let (service, definition) = others.next().ok_or_else(|| fault(missing))?;
        if others.any(|it| it.1 != definition) {
            return Err(fault("has several definitions in other projects"));
        }
        borrowed[service][&name] = json!(definition);
        serde_json::from_str(definition).map_err(|_| fault("a later release has translated"))
    }

    fn add_service(
        &self,
        router: &Section<'a>,
        rule: Label<'a>,
        http: &mut Map<String, Value>,
    ) -> Result<(&'a str, Option<u16>), String> {
        let (all, reference) = (&self.labels.services, router.keys.get("service").copied());
        let found = match reference {
            Some(label) => named(all, &local_name(label.text()).unwrap_or_default()),
            None => Vec::from_iter(all.values().filter(|it| it.first.owner == rule.owner)),
        };
        let section = match (&found[..], reference) {
            ([], None) => None,
            ([only], _) => Some(*only),
            ([], Some(label)) => {
                return Err(label.fault("names no service that a label of this project defines"));
            }
            (_, _) => return Err(reference.unwrap_or(rule).fault("leads to several services")),
        };
        let (owner, mut port) = (section.map_or(rule.owner, |it| it.first.owner), None);
        for (key, label) in section.iter().flat_map(|it| &it.keys) {
            match (&Vec::from_iter(key.split('.'))[..], label.text()) {
                (["loadbalancer", "server", "port"], text) => {
                    let number = text.parse().ok().filter(|it| *it != 0);
                    port = Some(number.ok_or_else(|| label.fault("must be the number of a port"))?);
                }
                (["loadbalancer", "server", "scheme"], "h2c") => {
                    _ = http.insert("protocol".to_owned(), json!("grpc"))
                }
                (["loadbalancer", "sticky"] | ["loadbalancer", "sticky", "cookie"], "false") => {}
                (["loadbalancer", "sticky", ..], _) => {
                    _ = http.insert("sticky".to_owned(), json!(true))
                }
                (["loadbalancer", "passhostheader"], _) if label.flag()? => {}
                (["loadbalancer", "server", "scheme"], "http")
                | (["loadbalancer", "healthcheck" | "responseforwarding", ..], _) => {}
                _ => return Err(label.unsupported()),
            }
        }
        Ok((owner, port.or(lowest(self.project, self.cluster, owner))))
    }
}
