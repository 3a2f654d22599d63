//! Resolves the names of services, gossip members, tasks of any framework, and machines.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::OnceLock;

use shoal_api::member::{Member, MemberStatus};
use shoal_api::network::{Joined, Transport, routed};
use shoal_api::service::ServicePort;
use shoal_api::site::PINS_FRAMEWORK;
use shoal_api::{ServiceId, TaskState, Value};
use shoal_builtin::services::Placed;
use shoal_master::State;

use super::dotted::DottedIds;

/// Why a name has no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    /// This node cannot answer at the moment (SERVFAIL).
    Failed,
    /// The name does not exist (NXDOMAIN).
    NoName,
    /// The name is outside the zone (REFUSED).
    Refused,
}

/// An address that a name resolves to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// The address of the host, or of the task in its own network.
    pub address: IpAddr,
    /// The port for SRV records.
    pub port: Option<u16>,
}

/// The data that a lookup searches.
#[derive(Clone, Copy, Debug)]
pub struct Source<'a> {
    /// The gossip members.
    pub members: &'a [Member],
    /// The ledger, on a master.
    pub state: Option<&'a State>,
    /// The running tasks by name, if the query is for a task.
    pub tasks: Option<&'a Tasks>,
    /// The index of `state`, which the first lookup that needs it builds.
    pub dotted: Option<&'a OnceLock<DottedIds>>,
}

/// The addresses of the tasks of each name. The list is empty for a name that only has descendants.
pub type Tasks = BTreeMap<String, Vec<Place>>;

/// Resolves a name, given as its labels without the zone. A name that has descendants exists too
/// (RFC 8020).
///
/// The name does not exist, or this node cannot resolve it.
pub fn find(source: Source<'_>, labels: &[String]) -> Result<Vec<Place>, Code> {
    let Some((kind, labels)) = labels.split_last() else {
        return Ok(Vec::new());
    };
    // A prefix such as `_http._tcp.` selects a port.
    let count = labels.iter().take_while(|label| label.starts_with('_'));
    let (port, labels) = labels.split_at(count.count().min(2));
    let found = match (kind.as_str(), labels) {
        ("service" | "member" | "task" | "address", []) => return Ok(Vec::new()),
        ("service", labels) => {
            let (state, dotted) = source.state.zip(source.dotted).ok_or(Code::Failed)?;
            service(state, dotted, labels, port)
        }
        // A node's name can be a fully qualified host name.
        ("member", labels) => member(source.members, &labels.join(".")),
        ("address", [label]) => address_of(label).map(|address| {
            let port = None;
            vec![Place { address, port }]
        }),
        ("task", labels) => {
            let tasks = source.tasks.ok_or(Code::Failed)?;
            tasks.get(&labels.join(".")).cloned()
        }
        _ => None,
    };
    found.ok_or(Code::NoName)
}

/// The label that stands for an address in `LABEL.address`.
pub fn address_label(address: IpAddr) -> String {
    match address {
        IpAddr::V4(ip) => ip.to_string().replace('.', "-"),
        IpAddr::V6(ip) => format!("{:032x}", u128::from(ip)),
    }
}

/// The inverse of [`address_label`].
fn address_of(label: &str) -> Option<IpAddr> {
    match label.len() {
        32 => u128::from_str_radix(label, 16)
            .ok()
            .map(|bits| IpAddr::V6(bits.into())),
        _ => label.replace('-', ".").parse().ok().map(IpAddr::V4),
    }
}

/// The ready instances of a service: `web.shop` is /shop/web, or else /web.shop.
fn service(
    state: &State,
    dotted: &OnceLock<DottedIds>,
    labels: &[String],
    port: &[String],
) -> Option<Vec<Place>> {
    let path: Vec<&str> = labels.iter().rev().map(String::as_str).collect();
    let path = format!("/{}", path.join("/"));
    let id = ServiceId::new(&path).ok()?;
    let name = labels.join(".");
    let ids = || state.services.services().map(|(id, _)| id);
    let dotted = || dotted.get_or_init(|| DottedIds::of(ids()));
    let row = state.services.service(&id);
    let Some(row) = row.or_else(|| state.services.service(dotted().service(&name)?)) else {
        let is_group = state
            .services
            .definitions
            .services_below(&path)
            .next()
            .is_some()
            || dotted().contains(&name);
        return (is_group && port.is_empty()).then(Vec::new);
    };
    // Only the agents of its site answer for a site service.
    if row.spec.site().is_some() {
        return None;
    }
    let which = match asked(&row.spec.ports, port)? {
        Asked::Port(which) => which,
        Asked::Nothing => return Some(Vec::new()),
    };
    let placed = state.services.instances_of(row.number);
    let placed = placed.filter_map(|(_, one)| one.placed());
    let places = placed
        .filter(|placed| placed.serves())
        .filter_map(|placed: &Placed| {
            let agent = state.offers.agent(placed.agent);
            let (own, port) = placed.place(&row.spec, which);
            let address = own.or_else(|| placed.host.parse().ok());
            let address = address.or_else(|| agent.and_then(|agent| agent.info.http.ip()))?;
            Some(Place { address, port })
        });
    Some(places.collect())
}

/// What a prefix such as `_http._tcp` selects of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Asked {
    /// The port at this position in its list. The default is the first.
    Port(usize),
    /// No port: only the descendants of this name have one.
    Nothing,
}

fn asked(ports: &[ServicePort], labels: &[String]) -> Option<Asked> {
    let Some((first, others)) = labels.split_first() else {
        return Some(Asked::Port(0));
    };
    if others.is_empty() && Transport::ALL.iter().any(|one| is_label_of(first, *one)) {
        let mut named = ports.iter().filter(|port| port.name.is_some());
        return named
            .any(|port| is_had_by(port, first))
            .then_some(Asked::Nothing);
    }
    let name = first.trim_start_matches('_');
    let is_it = |port: &ServicePort| {
        port.name.as_deref() == Some(name) && others.iter().all(|label| is_had_by(port, label))
    };
    ports.iter().position(is_it).map(Asked::Port)
}

/// Whether a port uses the transport that a label names. A port on the host network matches every
/// transport.
fn is_had_by(port: &ServicePort, label: &str) -> bool {
    let transports: &[Transport] = match &port.mapping {
        Some(mapping) => &mapping.transports,
        None => &Transport::ALL,
    };
    transports.iter().any(|one| is_label_of(label, *one))
}

fn is_label_of(label: &str, transport: Transport) -> bool {
    label.strip_prefix('_') == Some(transport.as_str())
}

/// Whether a name ends in another one, after a dot.
fn is_below(name: &str, other: &str) -> bool {
    let dot = name.len().checked_sub(other.len() + 1);
    let end = dot.and_then(|dot| name.get(dot..));
    let end = end.and_then(|end| end.strip_prefix('.'));
    end.is_some_and(|end| end.eq_ignore_ascii_case(other))
}

fn member(members: &[Member], name: &str) -> Option<Vec<Place>> {
    let is_it = |member: &&Member| {
        let own = member.name.as_ref();
        own.is_some_and(|own| own.as_str().eq_ignore_ascii_case(name))
    };
    let known: Vec<&Member> = members.iter().filter(is_it).collect();
    let living = known
        .iter()
        .filter(|member| member.status == MemberStatus::Alive);
    let places = living.map(|member| Place {
        address: member.gossip.ip(),
        port: Some(member.gossip.port()),
    });
    let mut names = members.iter().filter_map(|member| member.name.as_ref());
    let is_there = !known.is_empty() || names.any(|own| is_below(own.as_str(), name));
    is_there.then(|| places.collect())
}

/// Indexes the running tasks of all frameworks as `NAME.FRAMEWORK`, with both parts converted to
/// valid DNS names.
pub fn tasks(state: &State) -> Tasks {
    let mut tasks = Tasks::new();
    for task in state.offers.tasks() {
        let assignment = &task.row.assignment;
        if assignment.spec.site().is_some() || task.key.framework.as_str() == PINS_FRAMEWORK {
            continue;
        }
        let agent = state.offers.agent(assignment.agent);
        let own = routed(task.row.networks());
        let address: Option<IpAddr> = own.or_else(|| agent.and_then(|agent| agent.info.http.ip()));
        let Some(address) = address.filter(|_| task.row.state_seen() == TaskState::Running) else {
            continue;
        };
        let port = match assignment.spec.resources.get("ports") {
            Some(Value::Ranges(ranges)) => ranges.first().map(|range| range.begin),
            Some(Value::Scalar(_) | Value::Set(_)) | None => None,
        };
        let port = port.and_then(|port| u16::try_from(port).ok());
        // At its own address, a task listens on its container ports.
        let mapped = own.and_then(|_| inside(task.row.networks(), port?));
        let port = mapped.or(port);
        let name = format!(
            "{}.{}",
            plain(&assignment.spec.name),
            plain(&assignment.framework_name).replace('.', "-")
        );
        put(&mut tasks, name, Place { address, port });
    }
    tasks
}

/// Adds a task and the ancestors of its name.
fn put(tasks: &mut Tasks, name: String, place: Place) {
    let mut rest = name.as_str();
    while let Some((_, above)) = rest.split_once('.') {
        tasks.entry(above.to_owned()).or_default();
        rest = above;
    }
    tasks.entry(name).or_default().push(place);
}

/// The container port to which this host port is mapped.
fn inside(networks: &[Joined], port: u16) -> Option<u16> {
    let mut mappings = networks.iter().flat_map(|network| &network.ports);
    let found = mappings.find(|mapping| mapping.host == port);
    found.map(|mapping| mapping.container)
}

/// Converts a name for DNS: each character other than a letter, a digit or a dot becomes `-`.
fn plain(name: &str) -> String {
    let plain = |c: char| match c {
        '.' => '.',
        c if c.is_ascii_alphanumeric() => c.to_ascii_lowercase(),
        _ => '-',
    };
    let name: String = name.chars().map(plain).collect();
    let labels = name.split('.').map(|label| label.trim_matches('-'));
    let labels: Vec<&str> = labels.filter(|label| !label.is_empty()).collect();
    labels.join(".")
}

#[cfg(test)]
mod tests {
    use shoal_api::network::{Mapping, Outside};
    use shoal_api::{Generation, Name, NodeId};

    use super::*;

    #[test]
    fn members_and_machines_have_names() {
        let member = |name, status| Member {
            id: NodeId(1),
            generation: Generation(1),
            name: Some(Name::new(name).unwrap()),
            gossip: "10.0.0.7:7946".parse().unwrap(),
            status,
            tags: BTreeMap::new(),
        };
        let members = [
            member("Db1", MemberStatus::Alive),
            member("db2", MemberStatus::Failed),
            member("db4.Example.org", MemberStatus::Alive),
        ];
        let source = Source {
            members: &members,
            state: None,
            tasks: None,
            dotted: None,
        };
        let find = |name: &str| {
            let labels: Vec<String> = name.split('.').map(str::to_owned).collect();
            find(source, &labels)
        };
        let place = Place {
            address: [10, 0, 0, 7].into(),
            port: Some(7946),
        };
        assert_eq!(find("db1.member"), Ok(vec![place]));
        assert_eq!(find("db2.member"), Ok(Vec::new()), "it is known, and away");
        assert_eq!(find("db3.member"), Err(Code::NoName));
        assert_eq!(find("db4.example.org.member"), Ok(vec![place]));
        assert_eq!(find("example.org.member"), Ok(Vec::new()), "db4 is below");
        assert_eq!(find("ample.org.member"), Err(Code::NoName));
        assert_eq!(find("10-0-0-7.address").unwrap()[0].address, place.address);
        assert_eq!(
            find("web.service"),
            Err(Code::Failed),
            "masters know services"
        );
        assert_eq!(find("member"), Ok(Vec::new()));
        assert_eq!(find("elsewhere"), Err(Code::NoName));
    }

    #[test]
    fn what_is_above_a_task_is_there() {
        let place = Place {
            address: [10, 0, 0, 7].into(),
            port: None,
        };
        let mut tasks = Tasks::new();
        put(&mut tasks, "web.shop.marathon".to_owned(), place);
        put(&mut tasks, "shop.marathon".to_owned(), place);
        put(&mut tasks, "db.shop.marathon".to_owned(), place);
        let source = Source {
            members: &[],
            state: None,
            tasks: Some(&tasks),
            dotted: None,
        };
        let find = |name: &str| {
            let labels: Vec<String> = name.split('.').map(str::to_owned).collect();
            find(source, &labels)
        };
        assert_eq!(find("web.shop.marathon.task"), Ok(vec![place]));
        assert_eq!(find("shop.marathon.task"), Ok(vec![place]));
        assert_eq!(find("marathon.task"), Ok(Vec::new()));
        assert_eq!(find("shop.task"), Err(Code::NoName));
    }

    #[test]
    fn a_port_is_asked_for_by_its_name_and_transport() {
        let port = |name: Option<&str>, transports: Option<Vec<Transport>>| ServicePort {
            port: 80,
            name: name.map(Into::into),
            fixed: false,
            mapping: transports.map(|transports| Mapping {
                outside: Outside::Any,
                inside: 80,
                transports,
                network: None,
            }),
        };
        let ports = [
            port(None, Some(vec![Transport::Udp])),
            port(Some("http"), Some(vec![Transport::Tcp])),
        ];
        let of = |ports: &[ServicePort], labels: &[&str]| {
            let labels: Vec<String> = labels.iter().map(|label| (*label).to_owned()).collect();
            asked(ports, &labels)
        };
        assert_eq!(of(&ports, &[]), Some(Asked::Port(0)));
        assert_eq!(of(&ports, &["_http", "_tcp"]), Some(Asked::Port(1)));
        assert_eq!(of(&ports, &["_http", "_udp"]), None);
        assert_eq!(of(&ports, &["_tcp"]), Some(Asked::Nothing));
        assert_eq!(of(&ports, &["_udp"]), None, "that port has no name");
        let own = [port(Some("dns"), None)];
        for transport in ["_tcp", "_udp"] {
            assert_eq!(of(&own, &["_dns", transport]), Some(Asked::Port(0)));
        }
    }

    #[test]
    fn names_become_those_of_dns() {
        assert_eq!(plain("Web_1.Shop"), "web-1.shop");
        assert_eq!(plain("-a..b c-"), "a.b-c");
    }
}
