//! Translates the labels of Traefik 2 and 3 to routes, so that no request that Traefik would protect is served unprotected.
//!
//! Each router becomes a port. If a router cannot be translated exactly, all its host names are closed. If it can match
//! other host names than those that it lists, the project is refused.

mod guards;
mod labels;
mod middleware;
mod ports;
mod router;
mod rule;

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;
use shoal_document::Node;

use self::labels::{Label, Labels};
use self::middleware::Middleware;
use self::ports::Ports;
use self::router::{Action, Scope};
use self::rule::Paths;
use crate::context::{Context, TraefikContext};
use crate::limits::PROJECT_TERMS;
use crate::load::Project;
use crate::report::Report;
use crate::tree::{Tree, placed};

/// Starts the native label that stores a middleware. The masters know it as `MIDDLEWARE_LABEL`.
const STORED: &str = "shoal.middleware.";

struct Router<'a> {
    name: &'a str,
    rule: Label<'a>,
    is_secure: bool,
    /// Its host names, each with some of its paths.
    terms: Vec<(String, Option<Paths>)>,
    /// What the router does, or why its host names must answer 503.
    action: Result<Action<'a>, String>,
}

/// Protects the routes of the translated `services`. If the cluster has the setting, it also adds those of the routers.
pub(super) fn translate(
    project: &Project,
    context: &Context,
    services: &mut BTreeMap<&str, Node>,
    secrets: &mut BTreeMap<String, Vec<u8>>,
    report: &mut Report,
) {
    let written = guards::routes(services);
    if let Some(cluster) = &context.traefik {
        add_routes(project, cluster, services, secrets, report);
    }
    if !written.is_empty() {
        let mut ports = Ports { project, services };
        guards::protect(&written, context, &mut ports, secrets, report);
    }
}

/// Adds the routes, and moves password hashes from the labels to `secrets`.
fn add_routes(
    project: &Project,
    cluster: &TraefikContext,
    services: &mut BTreeMap<&str, Node>,
    secrets: &mut BTreeMap<String, Vec<u8>>,
    report: &mut Report,
) {
    let labels = Labels::of(project, report);
    let mut ports = Ports { project, services };
    let native = native_hosts(ports.services);
    let middlewares = store_middlewares(&labels, &mut ports, secrets);
    let scope = Scope {
        labels: &labels,
        middlewares: &middlewares,
        project,
        cluster,
    };
    let routers = read_routers(&labels, &scope, report);
    if let Some(first) = routers.first() {
        check_entry_points(project, report);
        if routers.iter().map(|it| it.terms.len()).sum::<usize>() > PROJECT_TERMS {
            let why = format!(
                "the project's rules have more than {PROJECT_TERMS} host names and paths; split it"
            );
            return first.rule.refuse(report, &why);
        }
    }
    let mut hosts = BTreeMap::<&str, BTreeSet<usize>>::new();
    for (at, router) in routers.iter().enumerate() {
        for (host, _) in router.terms.iter().filter(|it| !native.contains(&it.0)) {
            hosts.entry(host).or_default().insert(at);
        }
    }
    // The entries of `hostnames` by router, and by the reason if they are closed.
    let mut entries = BTreeMap::<(usize, Option<String>), BTreeSet<String>>::new();
    for (host, own) in hosts {
        let all = match route_host(host, &routers, own, report) {
            Ok(all) => Vec::from_iter(all.into_iter().map(|(at, entry)| ((at, None), entry))),
            Err((at, why)) => vec![((at, Some(why)), host.to_owned())],
        };
        all.into_iter()
            .for_each(|(key, entry)| _ = entries.entry(key).or_default().insert(entry));
    }
    for ((at, closed), hostnames) in entries {
        add_port(&mut ports, &routers[at], &hostnames, closed, report);
    }
}

fn add_port(
    ports: &mut Ports<'_, '_>,
    router: &Router<'_>,
    hostnames: &BTreeSet<String>,
    closed: Option<String>,
    report: &mut Report,
) {
    let (target, http) = match (&router.action, closed) {
        (
            Ok(Action::Serve {
                target,
                priority,
                http,
            }),
            None,
        ) => {
            // Refuse the project. Closing the route would break it if the image is only briefly
            // unavailable.
            if target.1.is_none() {
                router.rule.refuse(report, "the service's port is unknown; set the label `traefik.http.services.NAME.loadbalancer.server.port`");
            }
            let mut http = json!(http);
            http["priority"] = json!(priority);
            (*target, http)
        }
        (_, why) => ((router.rule.owner, None), json!({ "closed": why })),
    };
    let keys = json!({ "hostnames": hostnames, "tls": router.is_secure, "http": http });
    if !ports.route(target, router.name, keys, router.rule.value) {
        router.rule.refuse(
            report,
            "on the host network, only one router can lead to a port",
        );
    }
}

/// The host names in `x-shoal.ports`, for which routers add no routes.
fn native_hosts(services: &BTreeMap<&str, Node>) -> BTreeSet<String> {
    let ports = services.values().flat_map(|it| it.entries("ports"));
    let entries = ports.flat_map(|it| it.1.list("hostnames"));
    entries
        .filter_map(|it| Some(it.str("").split('/').next()?.to_ascii_lowercase()))
        .collect()
}

fn store_middlewares<'a>(
    labels: &Labels<'a>,
    ports: &mut Ports<'_, '_>,
    secrets: &mut BTreeMap<String, Vec<u8>>,
) -> BTreeMap<(String, &'a str), Middleware> {
    for native in ports
        .services
        .values_mut()
        .filter_map(|it| it.at_mut("labels"))
    {
        native.map().retain(|name, _| {
            let name = name.to_ascii_lowercase();
            !(name.starts_with("traefik.") && name.ends_with("auth.users"))
        });
    }
    let mut all = BTreeMap::new();
    for ((name, owner), section) in &labels.middlewares {
        let own = middleware::translate(name, section, ports);
        secrets.extend(
            own.secret
                .clone()
                .map(|(name, users)| (name, users.into_bytes())),
        );
        let stored = placed(json!(own.effects).to_string(), section.first.value.position);
        if let Some(native) = ports.main(owner) {
            native
                .make("labels")
                .map()
                .insert(format!("{STORED}{name}"), stored);
        }
        all.insert((name.clone(), *owner), own);
    }
    all
}

fn read_routers<'a>(
    labels: &'a Labels<'a>,
    scope: &Scope<'a, '_>,
    report: &mut Report,
) -> Vec<Router<'a>> {
    let all = labels.routers.iter().filter_map(|((name, _), section)| {
        let rule = section.keys.get("rule").copied().unwrap_or(section.first);
        let Some(terms) = rule::parse(rule.text()).filter(|_| section.keys.contains_key("rule")) else {
            rule.refuse(report, "the router needs a valid `rule`, such as Host(`example.org`)");
            return None;
        };
        // Each alternative of the rule repeats its text, so charge the memory for all of them.
        report.charge(rule.value.position, terms.len() * rule.text().len())?;
        let terms = terms.into_iter().map(|it| Some((it.host?, it.paths)));
        let Some(terms) = terms.collect::<Option<Vec<_>>>() else {
            rule.refuse(report, "matches host names that it does not list; give each alternative a Host(`NAME`), or remove the router");
            return None;
        };
        let action = match terms.iter().all(|it| it.1.is_some()) {
            true => scope.translate(section, rule),
            false => Err(rule.fault("has a condition other than Host, Path and PathPrefix with plain text")),
        };
        if let Ok(Action::Serve { http, .. }) = &action {
            report.charge(rule.value.position, json!(http).to_string().len())?;
        }
        Some(Router { name, rule, is_secure: router::is_secure(section), terms, action })
    });
    all.collect()
}

/// Refuses a project whose own Traefik gives middlewares to every router of an entry point.
fn check_entry_points(project: &Project, report: &mut Report) {
    for (name, service) in project.root.entries("services") {
        let arguments = service.list("command").iter().map(|it| (it.str(""), it));
        let variables = service
            .entries("environment")
            .map(|(name, it)| (name.as_str(), it));
        for (text, at) in arguments.chain(variables) {
            let text = text.to_ascii_lowercase().replace('_', ".");
            if text.contains("entrypoints.") && text.contains(".http.middlewares") {
                let why = "the middlewares of Traefik's entry points are not translated; add them to each router, and remove this service";
                report.error(at.position, &format!("services.{name}"), why);
            }
        }
    }
}

/// The entries of one host name, each with its router. The error is the router that closes the host, and why.
fn route_host(
    host: &str,
    routers: &[Router<'_>],
    own: BTreeSet<usize>,
    report: &mut Report,
) -> Result<Vec<(usize, String)>, (usize, String)> {
    let (is_secure, mut candidates) = (own.iter().any(|at| routers[*at].is_secure), Vec::new());
    for at in own {
        let router = &routers[at];
        match router.action.as_ref().map_err(|why| (at, why.clone()))? {
            Action::ToHttps if is_secure => {}
            Action::ToHttps => {
                return Err((at, router.rule.fault("belongs to a redirect to HTTPS, but no router of this host name has `tls`")));
            }
            Action::Serve { .. } if is_secure && !router.is_secure => router.rule.warn(
                report,
                &format!("ignored for {host}, which has HTTPS routers, so the ingress redirects all its HTTP requests"),
            ),
            Action::Serve { target, priority, http } => {
                let paths = router.terms.iter().filter(|it| it.0 == host).filter_map(|it| it.1.as_ref());
                candidates.extend(paths.map(|it| (at, it, *priority, (target, http))));
            }
        }
    }
    let mut entries = BTreeMap::new();
    for (at, paths, priority, effect) in &candidates {
        let mut rivals = candidates.iter().filter(|it| it.1.includes(paths));
        if rivals.clone().any(|it| it.2 > *priority) {
            continue;
        }
        if let Some(other) = rivals.find(|it| it.2 == *priority && it.3 != *effect) {
            let why = format!(
                "has the priority of the router `{:.64}`, so Traefik may choose either",
                routers[other.0].name
            );
            return Err((*at, routers[*at].rule.fault(&why)));
        }
        entries.insert(paths.entry(host), *at);
    }
    Ok(entries.into_iter().map(|(entry, at)| (at, entry)).collect())
}
