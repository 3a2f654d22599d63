//! What the routes of a service need from the ingress: agents, passwords and certificates.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::{AgentId, Feature, ServiceId, ServiceSpec};
use shoal_certificates::inventory::{Host, Inventory, Source};
use shoal_certificates::passwords;
use shoal_master::State;
use shoal_pki::certificate::to_seconds;
use shoal_proxy::setup::Settings;
use shoal_secrets::references::password_files;
use shoal_v1::warning::{Code, Kind, Warning};
use shoal_workload::Decoded;

use crate::definition::{Definition, Id, full_name, member_suffix};
use crate::index::Link;
use crate::limits::TRAFFIC_AGENTS;
use crate::report::listed;
use crate::world::{Comparison, World};

/// The agents whose ingress routes to one service.
#[derive(Debug, Default)]
pub struct IngressAgents {
    /// Their number.
    pub total: usize,
    /// How many are too old to count requests.
    pub old: usize,
    /// How many of the others have no session.
    pub disconnected: usize,
    /// At most [`TRAFFIC_AGENTS`] of the rest.
    pub asked: Vec<AgentId>,
}

impl IngressAgents {
    /// Those of a definition.
    pub fn of(state: &State, spec: &ServiceSpec) -> IngressAgents {
        let mut found = IngressAgents::default();
        let is_routed = Decoded::of(spec)
            .exposures()
            .iter()
            .any(|(_, it)| !it.hostnames.is_empty());
        let Some(settings) = Settings::of(&state.records).filter(|_| is_routed) else {
            return found;
        };
        let runs_ingress = settings.filter(state);
        for (id, row) in state.offers.agents() {
            let info = &*row.info;
            let reaches = match spec.site() {
                Some(policy) => info.site().as_ref() == Some(&policy.site),
                None => !info.is_confined(),
            };
            if !reaches || !runs_ingress(info) {
                continue;
            }
            found.total += 1;
            if !info.supports(Feature::RouteOptions) {
                found.old += 1;
            } else if !row.is_connected() {
                found.disconnected += 1;
            } else if found.asked.len() < TRAFFIC_AGENTS {
                found.asked.push(id);
            }
        }
        found
    }
}

pub(super) fn compare(both: &Comparison<'_>, out: &mut Vec<Warning>) {
    let world = &both.after;
    for edit in &both.edits {
        let Some(new) = edit.redefined() else {
            continue;
        };
        let Some((id, spec)) = new.service() else {
            continue;
        };
        out.extend(unmeasured(world.state, id, spec));
        out.extend(invalid_passwords(world, id, spec));
        out.extend(new_failures(both, new));
    }
    let edited = both
        .edits
        .iter()
        .filter_map(|it| it.new.as_ref().or(it.old.as_ref())?.service());
    let mut routed = BTreeSet::new();
    for (id, _) in edited {
        let clients = world.linked(&Link::Dependency(id.clone()));
        routed.extend(
            clients
                .iter()
                .map(Definition::id)
                .chain([Id::Service(id.clone())]),
        );
    }
    out.extend(routed.iter().filter_map(|it| world.get(it)).flat_map(|it| {
        closed_routes(both, &it)
            .into_iter()
            .chain(missing_approver(both, &it))
    }));
    if world.change.ingress.is_some() {
        out.extend(
            world
                .linked(&Link::Ingress)
                .iter()
                .filter_map(|it| new_failures(both, it)),
        );
    }
}

/// Warns if a definition has `update.max_error_rate`, and some of its requests cannot be counted.
pub fn unmeasured(state: &State, id: &ServiceId, spec: &ServiceSpec) -> Option<Warning> {
    Decoded::of(spec).max_error_rate()?;
    let agents = IngressAgents::of(state, spec);
    let (total, asked) = (agents.total, agents.asked.len());
    let (why, remedy) = match (agents.old, agents.disconnected) {
        _ if total == 0 => (
            "no agent runs the ingress for it".to_owned(),
            "see `shoal ingress enable`",
        ),
        (0, 0) if asked == total => return None,
        (0, 0) => (
            format!("only {asked} of {total} ingress agents are asked"),
            "",
        ),
        (0, count) => (
            format!("{count} of {total} ingress agents are disconnected"),
            "",
        ),
        (count, _) => (
            format!("{count} of {total} ingress agents need an upgrade to count requests"),
            "",
        ),
    };
    let effect = if asked == 0 {
        "has no effect"
    } else {
        "misses requests"
    };
    let message = format!("`update.max_error_rate` of {id} {effect}: {why}");
    Some(
        Warning::new(Code::ErrorRateUnmeasured, message)
            .about_service(id)
            .with_remedy(remedy),
    )
}

/// Whether the request that is analyzed stores a secret, whose new value the ledger does not have yet.
fn is_written(world: &World<'_>, name: &str) -> bool {
    full_name(name).is_some_and(|it| world.change.secrets.get(&it) == Some(&true))
}

fn invalid_passwords(world: &World<'_>, id: &ServiceId, spec: &ServiceSpec) -> Vec<Warning> {
    let mut names = BTreeSet::from_iter(password_files(spec));
    names.retain(|it| !is_written(world, it) && world.ingress().is_some());
    let invalid = names.iter().filter_map(|name| {
        let why = passwords::load(&world.state.records, world.context.key, name, 0).err()?;
        let finding = Warning::new(
            Code::RouteUnavailable,
            format!("a route of {id} answers 503: {why}"),
        );
        let finding = finding
            .about_service(id)
            .about_all(Kind::Secret, full_name(name));
        Some(finding.with_remedy(format!("run `shoal secret set {name}`")))
    });
    invalid.collect()
}

/// The host names of a service that answer 503 as a whole, with the reason.
fn closures(world: &World<'_>, own: &Definition<'_>) -> Vec<(String, String)> {
    let Some(decoded) = own.spec().map(Decoded::of) else {
        return Vec::new();
    };
    let all = decoded.exposures().iter().filter_map(|(port, exposure)| {
        let why = (decoded.http(port)?).why_closed(|id| world.spec(id).map(Decoded::of))?;
        let hosts = exposure
            .hostnames
            .iter()
            .filter_map(|it| it.split('/').next());
        Some((listed(BTreeSet::from_iter(hosts)), why))
    });
    all.collect()
}

fn closed_routes(both: &Comparison<'_>, new: &Definition<'_>) -> Vec<Warning> {
    let old = both.before.get(&new.id());
    let old = old
        .map(|it| closures(&both.before, &it))
        .unwrap_or_default();
    let added = closures(&both.after, new)
        .into_iter()
        .filter(|it| !old.contains(it));
    let findings = added.map(|(hosts, why)| {
        let (id, code) = (new.id(), Code::RouteUnavailable);
        let finding = Warning::new(code, format!("{hosts} of {id} will answer 503: {why}"));
        id.tag(finding)
            .with_remedy("correct its labels if necessary, and apply its project again")
    });
    findings.collect()
}

/// Why no service approves the requests of a route with `forward_auth`.
fn lacks_approver(world: &World<'_>, own: &Definition<'_>) -> Option<String> {
    let (decoded, site) = (Decoded::of(own.spec()?), own.site());
    let routed = decoded
        .exposures()
        .iter()
        .filter(|it| !it.1.hostnames.is_empty());
    let mut all =
        routed.filter_map(|(port, _)| Some(&decoded.http(port)?.forward_auth.as_ref()?.0));
    all.find_map(|auth| {
        let named = auth.id()?;
        let member =
            site.and_then(|it| ServiceId::new(&format!("{named}{}", member_suffix(it))).ok());
        let has_port = |spec: &ServiceSpec| {
            (spec.ports.iter()).any(|it| it.name.as_deref() == Some(auth.port_name()))
        };
        let why = match [named].iter().chain(&member).find_map(|it| world.spec(it)) {
            None => "does not exist".to_owned(),
            Some(spec) if spec.site().map(|it| &it.site) != site => {
                "is not in the same site".to_owned()
            }
            Some(spec) if !has_port(spec) => format!("has no port `{}`", auth.port_name()),
            Some(spec) if spec.instances == 0 => "has no instances".to_owned(),
            Some(_) => return None,
        };
        Some(format!("its authentication service {} {why}", auth.service))
    })
}

/// Warns if a route of a service loses its authentication service, or is written without one.
fn missing_approver(both: &Comparison<'_>, new: &Definition<'_>) -> Option<Warning> {
    let (id, _) = new.service().filter(|_| both.after.ingress().is_some())?;
    let why = lacks_approver(&both.after, new).filter(|_| both.after.runs(new))?;
    let old = both.before.get(&new.id());
    if old.is_some_and(|it| lacks_approver(&both.before, &it).as_ref() == Some(&why)) {
        return None;
    }
    let message = format!("a route of {id} will answer 503: {why}");
    let finding = Warning::new(Code::RouteUnavailable, message).about_service(id);
    Some(finding.with_remedy("run that service beside it, or change `forward_auth`"))
}

/// Warns of the first host name of a service that will get no certificate, or not the one in its
/// `tls_secret`. Failures that existed before the change are skipped.
fn new_failures(both: &Comparison<'_>, own: &Definition<'_>) -> Option<Warning> {
    let after = failures(&both.after, own);
    after.first()?;
    let before = both
        .before
        .get(&own.id())
        .map(|it| failures(&both.before, &it))
        .unwrap_or_default();
    after.into_iter().find(|it| !before.contains(it))
}

fn failures(world: &World<'_>, own: &Definition<'_>) -> Vec<Warning> {
    let Some((id, spec)) = own.service() else {
        return Vec::new();
    };
    let decoded = Decoded::of(spec);
    let names = decoded
        .exposures()
        .iter()
        .filter(|it| it.1.tls)
        .flat_map(|it| &it.1.hostnames);
    let links = BTreeSet::from_iter(names.map(|it| Link::address(it)));
    let Some(settings) = links.first().and_then(|_| world.ingress()) else {
        return Vec::new();
    };
    // The oldest service of a host name decides about its certificate.
    let sharing = Vec::from_iter(links.iter().flat_map(|it| world.all_linked(it)));
    let number = |id: &ServiceId| {
        world
            .state
            .services
            .service(id)
            .map_or(u64::MAX, |it| it.number)
    };
    let sharing = BTreeMap::from_iter(
        sharing
            .iter()
            .filter_map(Definition::service)
            .map(|it| ((number(it.0), it.0), it)),
    );
    let (key, now) = (world.context.key, to_seconds(world.context.now));
    let inventory = Inventory::new(
        settings,
        sharing.into_values(),
        &world.state.records,
        key,
        now,
    );
    let hosts = inventory
        .hosts
        .iter()
        .filter(|it| !matches!(&it.source, Source::Secret(name) if is_written(world, name)));
    hosts.filter_map(|it| missing_certificate(id, it)).collect()
}

fn missing_certificate(id: &ServiceId, host: &Host) -> Option<Warning> {
    let why = host
        .error
        .as_ref()
        .filter(|_| host.service.as_ref() == Some(id))?;
    let (is_missing, secret) = match &host.source {
        Source::Secret(name) => (!host.is_from_source, full_name(name)),
        Source::Private | Source::Acme => (host.served.is_none(), None),
    };
    let message = format!("the certificate of {} cannot be obtained: {why}", host.name);
    let finding = Warning::new(Code::CertificateMissing, message)
        .about_service(id)
        .about(Kind::Route, &host.name);
    is_missing.then(|| {
        finding
            .about_all(Kind::Secret, secret)
            .with_remedy("see `shoal ingress status`")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pending_or_still_served_certificate_is_no_warning() {
        let id = ServiceId::new("/web").unwrap();
        let mut host = Host {
            name: "a.test".to_owned(),
            subject: "a.test".to_owned(),
            issuer: None,
            site: None,
            service: Some(id.clone()),
            source: Source::Private,
            record: Default::default(),
            served: None,
            is_from_source: false,
            error: None,
        };
        assert_eq!(missing_certificate(&id, &host), None);
        host.error = Some("why".to_owned());
        for source in [Source::Private, Source::Secret("tls".to_owned())] {
            host.source = source;
            assert_eq!(
                missing_certificate(&id, &host).unwrap().message,
                "the certificate of a.test cannot be obtained: why"
            );
        }
        host.is_from_source = true;
        assert_eq!(missing_certificate(&id, &host), None);
    }
}
