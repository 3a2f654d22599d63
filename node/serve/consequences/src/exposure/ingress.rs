//! What new settings of the ingress open.

use std::collections::BTreeSet;

use shoal_api::Feature;
use shoal_master::State;
use shoal_proxy::http::range;
use shoal_proxy::setup::Settings;
use shoal_v1::warning::{Code, Kind, Warning};
use shoal_workload::Decoded;
use shoal_workload::model::HttpOptions;

use super::{OTHER_ADDRESSES, OWN_ADDRESS, is_on_loopback};
use crate::index::Link;
use crate::report::listed;
use crate::world::{Comparison, World};

/// The host names of the ports whose options pass a test.
fn routes(world: &World<'_>, test: impl Fn(&HttpOptions) -> bool) -> BTreeSet<String> {
    let (mut all, plain) = (BTreeSet::new(), HttpOptions::default());
    for decoded in world
        .linked(&Link::Ingress)
        .iter()
        .filter_map(|it| it.spec())
        .map(Decoded::of)
    {
        let ports = decoded
            .exposures()
            .iter()
            .filter(|it| test(decoded.http(&it.0).unwrap_or(&plain)));
        all.extend(ports.flat_map(|it| it.1.hostnames.clone()));
    }
    all
}

/// Names the allowlists that admit a trusted proxy by its own address, and will refuse it after finalizing.
pub fn pending_refusals(state: &State) -> Vec<Warning> {
    let is_pending =
        |it: &Settings| !it.proxy_as_client && !state.level().supports(Feature::LoadBalancers);
    let Some(settings) = Settings::of(&state.records).filter(is_pending) else {
        return Vec::new();
    };
    let all = state.services.services().filter_map(|(id, row)| {
        let decoded = Decoded::of(&row.spec);
        let admits = |port: &str| decoded.http(port).is_some_and(|it| admits_proxy(&settings, it));
        let ports = decoded.exposures().iter().filter(|it| admits(&it.0));
        let names = BTreeSet::from_iter(ports.flat_map(|it| it.1.hostnames.clone()));
        names.first()?;
        let message = format!(
            "after finalizing, the `http.allow` of {} ({id}) will refuse each request for which a trusted proxy sends no client address",
            listed(&names)
        );
        let finding = Warning::new(Code::RouteUnavailable, message).about_service(id);
        Some(finding.about_all(Kind::Route, names).with_remedy(
            "make the load balancer send `X-Forwarded-For` or the PROXY protocol; `shoal ingress enable --proxy-as-client` keeps the earlier rule",
        ))
    });
    all.collect()
}

/// Whether an allowlist has the address of a trusted proxy.
fn admits_proxy(settings: &Settings, options: &HttpOptions) -> bool {
    let trusted = settings
        .setup
        .config
        .trusted_proxies
        .iter()
        .filter_map(|it| range(it));
    let mut allowed = options.allow.iter().flatten().filter_map(|it| range(it));
    allowed.any(|own| {
        trusted
            .clone()
            .any(|it| own.contains(&it) || it.contains(&own))
    })
}

/// Warns if a change lets every client of a load balancer pass an allowlist.
fn opened_to_proxy(world: &World<'_>, old: Option<&Settings>, new: &Settings) -> Option<Warning> {
    let is_new = new.proxy_as_client && !old.is_some_and(|it| it.proxy_as_client);
    let names = is_new.then(|| routes(world, |it| admits_proxy(new, it)))?;
    names.first()?;
    let message = format!(
        "every client of a trusted proxy that sends no client address will pass the `http.allow` of {}",
        listed(&names)
    );
    let finding = Warning::new(Code::RouteUnprotected, message).about_all(Kind::Route, names);
    Some(
        finding.with_remedy(
            "make the load balancer send the PROXY protocol, and pass --proxy-protocol",
        ),
    )
}

pub(super) fn compare(both: &Comparison<'_>, out: &mut Vec<Warning>) {
    let world = &both.after;
    let Some(new) = world.change.ingress.as_ref().filter(|it| it.is_enabled) else {
        return;
    };
    let old = both.before.ingress();
    out.extend(opened_to_proxy(world, old.as_ref(), new));
    if old.is_none() {
        let open = routes(world, |it| !it.is_protected());
        if !open.is_empty() {
            let message = format!(
                "the ingress will serve {} to every client that reaches it",
                listed(&open)
            );
            let note = Warning::note(Code::HostPortOpens, message).about_all(Kind::Route, open);
            out.push(
                note.with_remedy("to restrict a route, set its `http.allow` or `http.basic_auth`"),
            );
        }
        if !is_on_loopback(world) {
            let note = Warning::note(
                Code::HostPortOpens,
                format!("the ingress listens on {OWN_ADDRESS}"),
            );
            out.push(note.with_remedy(OTHER_ADDRESSES));
        }
    }
    let known = old
        .map(|it| it.setup.config.trusted_proxies)
        .unwrap_or_default();
    let trusted = &new.setup.config.trusted_proxies;
    let (added, dropped) = (
        trusted.iter().filter(|it| !known.contains(it)),
        known.iter().filter(|it| !trusted.contains(it)),
    );
    let (added, dropped) = (listed(added), listed(dropped));
    let guarded = match added.is_empty() && dropped.is_empty() {
        true => return,
        false => routes(world, |it| it.allow.is_some()),
    };
    let names = listed(&guarded);
    let messages = [
        (
            &added,
            format!(
                "clients at {added} can name any address in `X-Forwarded-For`, and so pass the `http.allow` of {names}"
            ),
            "trust only the addresses of your own proxies, and use the PROXY protocol with one that relays TCP",
        ),
        (
            &dropped,
            format!(
                "the `http.allow` of {names} will test the address of a proxy at {dropped}, and not that of its client"
            ),
            "if that proxy remains, keep it in --trusted-proxies",
        ),
    ];
    for (_, message, remedy) in messages
        .into_iter()
        .filter(|it| !it.0.is_empty() && !guarded.is_empty())
    {
        out.push(
            Warning::new(Code::RouteUnprotected, message)
                .about_all(Kind::Route, &guarded)
                .with_remedy(remedy),
        );
    }
}
