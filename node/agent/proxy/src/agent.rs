//! The proxy of one agent: passes the routes to its data plane, and keeps them on its disk.

use std::net::IpAddr;
use std::path::PathBuf;

use prost::Message;
use shoal_api::{AgentInfo, HostPort};
use shoal_auth::purpose::Purpose;
use shoal_host::stop::Stop;
use shoal_peer::Identity;
use shoal_peer::masters::Masters;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::failed_agents::FailedAgents;
use crate::floating::Serving;
use crate::follow::Feed;
use crate::limits;
use crate::listeners::{Config, Status};
use crate::paths::Paths;
use crate::protocol::{Failure, Routes};
use crate::site::Entrances;
use crate::store::Store;

/// The last routes, in the agent's directory.
const FILE: &str = "routes";

/// What the proxy needs from its node.
#[derive(Debug)]
pub struct Settings {
    /// The node's identity.
    pub identity: Identity,
    /// What `publish_on` is matched against.
    pub info: AgentInfo,
    /// The addresses on which it listens.
    pub addresses: Vec<IpAddr>,
    /// The channels of the floating address.
    pub floating: crate::floating::Channels,
    /// The agent's directory.
    pub directory: PathBuf,
    /// The routes of the services of its site. They come from its neighbours and are not saved.
    pub site_routes: watch::Receiver<Routes>,
    /// The faults of those routes, and the faults to report to masters.
    pub site_faults: crate::site::FaultChannels,
    /// The channels of the ingress.
    pub ingress: crate::ingress::Channels,
    /// The agents that gossip reports as failed.
    pub failed_agents: watch::Receiver<FailedAgents>,
    /// The feed, which the proxy runs.
    pub feed: Feed,
    /// The configuration and the status of the listeners in the data plane.
    pub ports: (
        watch::Sender<Option<Config>>,
        watch::Receiver<Option<Status>>,
    ),
}

/// Runs the proxy until `stop` is set. `masters` lists the masters that serve routes, the preferred one first.
pub async fn run(settings: Settings, masters: watch::Receiver<Vec<HostPort>>, mut stop: Stop) {
    let (store, stored) = Store::<Routes>::open(settings.directory.join(FILE));
    let (received, routes) = watch::channel(stored);
    let (addresses, followed) = match settings.info.is_confined() {
        true => (settings.feed.masters.clone(), None),
        false => (masters, Some(&received)),
    };
    let masters = Masters {
        me: settings.identity.clone(),
        addresses,
        purpose: Purpose::Routes,
    };
    let ingress = settings.ingress.run(
        &settings.identity,
        &settings.directory,
        &settings.addresses,
        settings.floating.address.clone(),
        settings.site_routes.clone(),
        routes.clone(),
    );
    tokio::select! {
        () = listen(&settings, routes.clone()) => {}
        () = ingress => {}
        () = store.keep(routes) => {}
        () = settings.feed.run(masters, followed) => {}
        () = report_faults(&settings) => {}
        () = stop.wanted() => {}
    }
}

async fn report_faults(settings: &Settings) {
    let mut faults = settings.site_faults.1.clone();
    faults.mark_changed();
    while faults.changed().await.is_ok() {
        let current = faults.borrow_and_update().clone();
        settings.feed.report(|it| it.faults = current);
    }
    std::future::pending().await
}

async fn listen(settings: &Settings, mut routes: watch::Receiver<Routes>) {
    let (mut site_routes, mut status) = (settings.site_routes.clone(), settings.ports.1.clone());
    let mut ingress = settings.ingress.dataplane.1.clone();
    let mut ingress_config = settings.ingress.dataplane.0.subscribe();
    let (mut awaited_until, mut floating) = (None, settings.floating.address.clone());
    let (mut paths, mut failed) = (Paths::default(), settings.failed_agents.clone());
    loop {
        let all = merge(
            &site_routes.borrow_and_update(),
            &routes.borrow_and_update(),
        );
        let config = Config::of(&settings.info, &settings.addresses, &all);
        let mut config = config.with_floating(*floating.borrow_and_update());
        let reported = status.borrow_and_update().clone();
        let lacks_ingress = ingress.borrow_and_update().is_none();
        let wants_ingress =
            (ingress_config.borrow_and_update().as_ref()).is_some_and(|it| it.encoded_len() > 0);
        let entrances = Entrances::of(&site_routes.borrow(), &config, wants_ingress);
        config.probed = entrances.probed();
        config.on_failed_agents = instances_on(&failed.borrow_and_update(), settings, &config);
        let unserved = config
            .routes
            .iter()
            .filter(|_| reported.is_none())
            .map(|it| (it.service.as_str(), it.port));
        let unserved = unserved
            .chain((wants_ingress && lacks_ingress).then_some((crate::ingress::SERVICE, 0)));
        let mut failures = overdue(&Vec::from_iter(unserved), &mut awaited_until);
        let deadline = awaited_until.filter(|_| failures.is_empty());
        let mut reported = reported.unwrap_or_default();
        report_paths(settings, &mut paths, &mut config, &mut reported);
        failures.extend(reported.failures);
        failures.extend(crate::ingress::failures(ingress.borrow().as_ref()));
        settings
            .floating
            .serving
            .send_replace(serving(settings, &config, &all));
        (settings.ports.0).send_if_modified(|sent| sent.replace(config) != *sent);
        let faults = entrances.faults(&failures, &reported.unreachable);
        settings
            .site_faults
            .0
            .send_if_modified(|known| std::mem::replace(known, faults) != *known);
        settings.feed.report(|report| {
            log_new(&failures, &report.failures);
            report.failures = failures;
        });
        tokio::select! {
            changed = routes.changed() => if changed.is_err() { return },
            Ok(()) = site_routes.changed() => {}
            Ok(()) = status.changed() => {}
            Ok(()) = floating.changed() => {}
            Ok(()) = failed.changed() => {}
            Ok(()) = ingress.changed() => {}
            Ok(()) = ingress_config.changed() => {}
            () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => {}
        }
    }
}

fn instances_on(agents: &FailedAgents, settings: &Settings, config: &Config) -> Vec<String> {
    let ingress = settings.ingress.dataplane.0.borrow();
    let hosts = ingress.as_ref().map_or(&[][..], |it| &it.routes);
    let networks = settings.feed.networks.borrow();
    agents.instances(&config.routes, hosts, networks.table.as_ref())
}

/// Reports the instances that this agent cannot forward to. Also removes the ports that have never
/// had a listener from `status`, so that they do not count as faults of a site.
fn report_paths(settings: &Settings, paths: &mut Paths, config: &mut Config, status: &mut Status) {
    let (ingress_config, ingress) = &settings.ingress.dataplane;
    if let Some(ingress) = &*ingress.borrow() {
        status.suspects.extend_from_slice(&ingress.suspects);
        status.served.extend_from_slice(&ingress.served);
    }
    let ingress_config = ingress_config.borrow();
    let hosts = ingress_config.as_ref().map_or(&[][..], |it| &it.routes);
    let verdict = paths.judge(config, hosts, status);
    (status.unreachable).retain(|it, _| !verdict.unused.contains(it));
    settings
        .feed
        .report(|it| it.broken_paths = verdict.failures);
}

fn serving(settings: &Settings, config: &Config, all: &Routes) -> Serving {
    let failed = settings
        .ports
        .1
        .borrow()
        .as_ref()
        .map(|it| it.failures.len());
    let published = failed.map_or(0, |failed| config.routes.len().saturating_sub(failed));
    let ingress = settings.ingress.dataplane.1.borrow();
    let has_ingress = ingress
        .as_ref()
        .is_some_and(|it| it.problems.iter().all(|it| it.port == 0));
    Serving {
        ports: (published + usize::from(has_ingress))
            .try_into()
            .unwrap_or(u16::MAX),
        is_drained: all.drained.contains(&settings.info.node.into()),
    }
}

fn log_new(failures: &[Failure], known: &[Failure]) {
    for Failure {
        service,
        port,
        error,
        ..
    } in failures
    {
        if !known
            .iter()
            .any(|it| it.port == *port && it.error == *error)
        {
            tracing::warn!(service, port, error, "cannot publish a port; retrying");
        }
    }
}

/// The failures of the services and ports that wait for a data plane process, once it has been absent for too long.
fn overdue(unserved: &[(&str, u32)], awaited_until: &mut Option<Instant>) -> Vec<Failure> {
    let now = Instant::now();
    let until = awaited_until.unwrap_or(now + limits::PROXY_ABSENT);
    *awaited_until = (!unserved.is_empty()).then_some(until);
    let failure = |(service, port): &(&str, u32)| Failure {
        service: (*service).to_owned(),
        port: *port,
        error: "the data plane process is not running, or hangs; see the agent's log".to_owned(),
        ..Failure::default()
    };
    unserved
        .iter()
        .filter(|_| until <= now)
        .map(failure)
        .collect()
}

/// The site's routes come first. A service that has moved to the site may still be in the saved routes of masters.
fn merge(site: &Routes, cluster: &Routes) -> Routes {
    let is_in_site = |service: &str| site.routes.iter().any(|route| route.service == service);
    let others = (cluster.routes.iter()).filter(|route| !is_in_site(&route.service));
    Routes {
        routes: site.routes.iter().chain(others).cloned().collect(),
        drained: [&site.drained[..], &cluster.drained].concat(),
        ..Routes::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_ports_fail_when_the_data_plane_stays_absent() {
        let mut until = None;
        assert_eq!(overdue(&[("/web", 80)], &mut until), []);
        until = until.map(|it| it - limits::PROXY_ABSENT);
        assert_eq!(overdue(&[("/web", 80)], &mut until).len(), 1);
        assert_eq!(overdue(&[], &mut until), []);
        assert_eq!(until, None);
    }
}
