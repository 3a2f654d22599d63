//! The ways into a protected port that do not pass its protection. A published port on the same socket is refused earlier.

use std::collections::BTreeSet;

use shoal_builtin::extension::protection::location;
use shoal_v1::warning::{Code, Warning};
use shoal_workload::model::{Port, Protocol};

use crate::definition::Definition;

/// One way around the protection of the port entry `protected`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Bypass {
    protected: String,
    way: Way,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Way {
    /// The service has no private network, so each instance listens on its agent.
    SharedNetwork,
    /// The host port of this entry.
    HostPort(String),
    /// An unprotected route of another host name, which serves the same paths.
    Route(String),
    /// This entry is published or has a host port. The protected route is closed, so its socket is unknown.
    BesideClosed(String),
}

fn bypasses(own: &Definition<'_>) -> BTreeSet<Bypass> {
    let is_protected = own.spec().is_some_and(|it| {
        shoal_workload::Decoded::of(it)
            .all_http()
            .any(|it| it.is_protected())
    });
    let Some(service) = is_protected.then(|| own.native()).flatten() else {
        return BTreeSet::new();
    };
    let (is_private, service) = (
        !service.private_network.0.is_empty(),
        service.with_implied_network(),
    );
    let mut all = BTreeSet::new();
    for (name, port) in service.all_ports().filter(|it| {
        it.1.http.is_protected() && it.1.http.redirect.is_none() && it.1.http.closed.is_none()
    }) {
        let is_same = |(key, other): &(&String, &Port)| {
            *key == name
                || port.container > Some(0)
                    && other.container == port.container
                    && other.protocol != Some(Protocol::Udp)
        };
        let entries = Vec::from_iter(service.all_ports().filter(is_same));
        let with_host_port = entries.iter().filter(|it| it.1.host_port().is_some());
        let direct = with_host_port.map(|it| {
            if is_private {
                Way::HostPort(it.0.clone())
            } else {
                Way::SharedNetwork
            }
        });
        let ways = direct.chain(open_routes(port, &entries).map(Way::Route));
        all.extend(ways.map(|way| Bypass {
            protected: name.clone(),
            way,
        }));
    }
    for (name, _) in service.all_ports().filter(|it| it.1.http.closed.is_some()) {
        let direct = service.all_ports().filter(|(_, it)| {
            let is_direct = it.publish.is_some() || is_private && it.host_port().is_some();
            is_direct && it.hostnames.is_empty() && it.protocol != Some(Protocol::Udp)
        });
        all.extend(direct.map(|(key, _)| Bypass {
            protected: name.clone(),
            way: Way::BesideClosed(key.clone()),
        }));
    }
    all
}

/// The unprotected routes to the same socket under which a protected path has no protected route of its own.
fn open_routes(port: &Port, entries: &[(&String, &Port)]) -> impl Iterator<Item = String> {
    let routes = |is_protected: bool| {
        let ports = entries.iter().filter(move |it| {
            it.1.http.is_protected() == is_protected && it.1.http.redirect.is_none()
        });
        ports.flat_map(|it| {
            it.1.hostnames
                .iter()
                .map(move |entry| (entry, it.1.http.strip_prefix))
        })
    };
    let split = |entry: &str, strips: bool| {
        let location = location(entry);
        let (host, path) = location.split_at(location.find('/').unwrap_or(0));
        (host.to_owned(), if strips { "/" } else { path }.to_owned())
    };
    let open = routes(false).filter(|(entry, strips)| {
        let (host, prefix) = split(entry, *strips);
        port.hostnames
            .iter()
            .map(|it| split(it, port.http.strip_prefix).1)
            .any(|path| {
                let is_guarded = |it: (&String, bool)| {
                    format!("{host}{path}").starts_with(&location(it.0))
                        && location(it.0).len() > location(entry).len()
                };
                path.starts_with(&prefix) && !routes(true).any(is_guarded)
            })
    });
    Vec::from_iter(open.map(|it| it.0.clone())).into_iter()
}

fn describe(own: &Definition<'_>, Bypass { protected, way }: &Bypass) -> Warning {
    let (how, remedy) = match way {
        Way::SharedNetwork => (
            "each instance also has a host port".to_owned(),
            "set `private_network`, or block the host port in your firewall".to_owned(),
        ),
        Way::HostPort(key) if key == protected => (
            "each instance also has a host port".to_owned(),
            format!("remove `ports.{key}.host`"),
        ),
        Way::HostPort(key) => (
            format!("the entry `{key}` gives the same socket a host port"),
            "remove that entry from `ports`; the route does not need it".to_owned(),
        ),
        Way::BesideClosed(key) => (
            format!("its route is closed, but the entry `{key}` accepts every client"),
            "remove that entry from `ports` if it serves the same pages".to_owned(),
        ),
        Way::Route(entry) => (
            format!("the unprotected route {entry} reaches the same paths"),
            "give that route the same `http` protection".to_owned(),
        ),
    };
    let id = own.id();
    let message =
        format!("{id}: clients can bypass the protection of port `{protected}`, because {how}");
    id.tag(Warning::new(Code::ProtectionBypassed, message))
        .with_remedy(remedy)
}

/// Refuses each new way that a key of the file opens.
pub(super) fn added(old: Option<&Definition<'_>>, new: &Definition<'_>) -> Vec<Warning> {
    let had_port = |key: &String| {
        let service = old.and_then(|it| it.native());
        service.is_some_and(|own| own.all_ports().any(|it| it.0 == key))
    };
    let weigh = |bypass: &Bypass| {
        let is_opened = match &bypass.way {
            Way::SharedNetwork => false,
            Way::HostPort(_) | Way::Route(_) => true,
            // A change in another project can close the route of an unchanged file.
            Way::BesideClosed(key) => !had_port(key),
        };
        match is_opened {
            true => describe(new, bypass).unless_accepted(new.id()),
            false => describe(new, bypass),
        }
    };
    let before = old.map(bypasses).unwrap_or_default();
    bypasses(new).difference(&before).map(weigh).collect()
}

/// Only a host port that the service does not need is a lasting problem. A firewall can close the ports of a shared network,
/// and a second host name can be private, neither of which the ledger knows.
pub(super) fn standing(own: &Definition<'_>) -> Vec<Warning> {
    let all = bypasses(own)
        .into_iter()
        .filter(|it| matches!(it.way, Way::HostPort(_)));
    all.map(|it| describe(own, &it)).collect()
}
