//! The `bind` key: one address or interface for all listeners, and the detection of a machine's address.

use std::collections::BTreeMap;
use std::fmt;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, UdpSocket};

use if_addrs::IfAddr;
use ipnet::{IpNet, Ipv6Net};
use shoal_host::failure::{Exit, Failure};
use shoal_host::roles::NodeRoles;

pub use crate::key::Bind;
use crate::problem::{Origin, Problem, Problems};
use crate::settings::Settings;
use crate::settings::layers::{LISTENERS, Layers};

/// Name prefixes of the interfaces that container runtimes and hypervisors create for their guests.
const GUEST_INTERFACES: &[&str] = &[
    "cali", "cilium", "cni", "docker", "flannel", "incusbr", "kube-", "lxcbr", "lxdbr", "podman",
    "shoal", "vboxnet", "virbr", "weave",
];

/// Stands in for an address that the machine lacks, so that the other settings can be validated. It is reserved.
pub(crate) const PLACEHOLDER: IpAddr = IpAddr::V4(Ipv4Addr::new(255, 255, 255, 254));

/// `IFA_F_TEMPORARY | IFA_F_DEPRECATED` of linux/if_addr.h.
const EXPIRING: u32 = 0x01 | 0x20;
/// `IFA_F_DADFAILED | IFA_F_TENTATIVE`. A socket cannot bind such an address.
const UNCONFIRMED: u32 = 0x08 | 0x40;

/// The addresses that a [`Bind`] resolves to on this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resolved {
    /// The host of the listeners. It can be `0.0.0.0` or `::`.
    pub listen: IpAddr,
    /// The host that other nodes connect to. It is never `0.0.0.0` or `::`.
    pub advertise: IpAddr,
}

/// An address of a network interface.
#[derive(Clone, Debug)]
struct Assigned {
    interface: String,
    address: IpAddr,
    network: IpNet,
    is_up: bool,
    /// Whether it is a temporary or deprecated IPv6 address.
    is_expiring: bool,
}

/// The addresses that match a [`Bind`] at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Matches {
    /// Those of the best kind: IPv4, or else stable IPv6, or else any. A starting node takes the first.
    pub preferred: Vec<IpAddr>,
    /// Those of any kind.
    pub all: Vec<IpAddr>,
}

impl Bind {
    /// The addresses that a node could advertise now.
    ///
    /// # Errors
    /// The kernel does not list the interfaces.
    pub fn matches(&self) -> Result<Matches, Failure> {
        match self {
            // Binding also covers all of 127.0.0.0/8, local routes and `ip_nonlocal_bind`.
            Bind::Address(address) if !address.is_unspecified() => {
                let bound = UdpSocket::bind((*address, 0));
                let is_absent = bound.is_err_and(|it| it.kind() == ErrorKind::AddrNotAvailable);
                let all = Vec::from_iter((!is_absent).then_some(*address));
                Ok(Matches {
                    preferred: all.clone(),
                    all,
                })
            }
            Bind::Address(_) | Bind::Interface(..) => Ok(self.among(&assigned()?)),
        }
    }

    fn among(&self, machine: &[Assigned]) -> Matches {
        let is_match = |it: &&Assigned| match self {
            Bind::Address(any) if any.is_unspecified() => {
                it.is_reachable() && (it.address.is_ipv4() || any.is_ipv6())
            }
            Bind::Address(address) => it.address == *address,
            Bind::Interface(name, network) => {
                it.interface == *name
                    && !it.is_link_local()
                    && network.is_none_or(|network| network.contains(&it.address))
            }
        };
        let mut found: Vec<&Assigned> = machine.iter().filter(is_match).collect();
        // The kernel lists the primary IPv4 address first. The order of IPv6 addresses is not stable.
        found.sort_by_key(|it| Some(it.address).filter(IpAddr::is_ipv6));
        Matches {
            preferred: best(&found).iter().map(|it| it.address).collect(),
            all: found.iter().map(|it| it.address).collect(),
        }
    }

    /// Explains that no address matches, and names the remedy.
    pub fn absence(&self) -> Failure {
        let machine = assigned().unwrap_or_default();
        let found = candidates(&machine);
        let example = found.first().map_or("eth0", |it| &it.interface);
        let (error, mut hint) = match self {
            Bind::Address(any) if any.is_unspecified() => (
                "this machine has no address that other machines can reach".to_owned(),
                "check the network and its DHCP server".to_owned(),
            ),
            Bind::Address(address) => (
                format!("bind is {address}, but no interface of this machine has that address"),
                format!(
                    "if the address has changed, name an interface to follow, such as bind = \"{example}\", write \
                     other listeners on that address as \":PORT\", and restart the node"
                ),
            ),
            Bind::Interface(..) => (
                format!("interface `{self}` does not exist or has no usable address"),
                "check the link and its DHCP server, or correct bind and restart the node"
                    .to_owned(),
            ),
        };
        if !found.is_empty() {
            let found: Vec<String> = found.iter().map(ToString::to_string).collect();
            hint = format!("{hint}; this machine has {}", found.join(", "));
        }
        Failure::new(Exit::Usage, error, hint)
    }

    /// The address to listen on; `None` if the interface has none.
    fn listen(&self) -> Result<Option<IpAddr>, Failure> {
        match self {
            Bind::Address(address) => Ok(Some(*address)),
            Bind::Interface(..) => Ok(self.matches()?.preferred.first().copied()),
        }
    }
}

impl fmt::Display for Assigned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.address, self.interface)
    }
}

impl Assigned {
    fn is_reachable(&self) -> bool {
        self.is_up && !self.address.is_loopback() && !self.is_link_local() && !self.is_for_guests()
    }

    fn is_link_local(&self) -> bool {
        match self.address {
            IpAddr::V4(address) => address.is_link_local(),
            IpAddr::V6(address) => address.is_unicast_link_local(),
        }
    }

    fn is_for_guests(&self) -> bool {
        let name = &self.interface;
        // Docker names the bridge of a network after its id. `br-lan` and `br0` are uplinks.
        let is_id = |id: &str| id.len() == 12 && id.chars().all(|c| c.is_ascii_hexdigit());
        name.strip_prefix("br-").is_some_and(is_id)
            || GUEST_INTERFACES.iter().any(|it| name.starts_with(it))
    }
}

/// Resolves `--bind` for a node that runs on this machine. Without it, detects the machine's address.
///
/// # Errors
/// [`Exit::Usage`] with the candidates: the machine lacks the address or interface, or detection is ambiguous.
pub fn resolve(bind: Option<&Bind>) -> Result<Resolved, Failure> {
    let listen = match bind {
        Some(bind) => match bind.listen()? {
            Some(listen) => listen,
            None => {
                return Err(Failure::new(
                    Exit::Usage,
                    bind.absence().error,
                    choices(&assigned()?),
                ));
            }
        },
        None => detect(&assigned()?, None)?,
    };
    if let Err(error) = UdpSocket::bind((listen, 0)) {
        let why = format!("cannot listen on {listen}: {error}");
        return Err(Failure::new(Exit::Usage, why, choices(&assigned()?)));
    }
    let advertise = advertised(listen)?;
    Ok(Resolved { listen, advertise })
}

/// The `bind` that follows the interface of a detected address. It is the address itself if no interface selects it.
///
/// # Errors
/// The kernel does not list the interfaces.
pub fn following(address: IpAddr) -> Result<Bind, Failure> {
    Ok(interface_of(address, &assigned()?).unwrap_or(Bind::Address(address)))
}

fn interface_of(address: IpAddr, machine: &[Assigned]) -> Option<Bind> {
    let own = machine
        .iter()
        .find(|it| it.address == address && !address.is_loopback())?;
    let within = |network| Bind::Interface(own.interface.clone(), network);
    let subnet = within(Some(own.network));
    let first = *subnet.among(machine).preferred.first()?;
    // The source address of a route may be a temporary one. The stable one in its subnet is as good.
    if first != address && address.is_ipv4() {
        return None;
    }
    let family = within(address.is_ipv6().then(|| Ipv6Net::default().into()));
    Some(match family.among(machine).preferred == [first] {
        true => family,
        false => subnet,
    })
}

fn advertised(listen: IpAddr) -> Result<IpAddr, Failure> {
    match listen.is_unspecified() {
        true => detect(&assigned()?, Some(listen)),
        false => Ok(listen),
    }
}

fn assigned() -> Result<Vec<Assigned>, Failure> {
    let interfaces = if_addrs::get_if_addrs().map_err(|error| {
        let why = format!("cannot list the network interfaces: {error}");
        Failure::new(Exit::Failed, why, "pass an IP address to --bind")
    })?;
    let table = std::fs::read_to_string("/proc/thread-self/net/if_inet6").unwrap_or_default();
    let ipv6: BTreeMap<IpAddr, u32> = table.lines().filter_map(ipv6_flags).collect();
    let assigned = interfaces.into_iter().filter_map(|interface| {
        let address = interface.ip();
        let flags = ipv6.get(&address).copied().unwrap_or(0);
        let prefix = match &interface.addr {
            IfAddr::V4(it) => it.prefixlen,
            IfAddr::V6(it) => it.prefixlen,
        };
        let is_floating = interface
            .name
            .ends_with(shoal_host::address::FLOATING_LABEL);
        (flags & UNCONFIRMED == 0 && !is_floating).then_some(Assigned {
            address,
            network: IpNet::new(address, prefix).ok()?.trunc(),
            is_up: interface.is_oper_up(),
            is_expiring: flags & EXPIRING != 0,
            interface: interface.name,
        })
    });
    Ok(assigned.collect())
}

/// Parses a line of `if_inet6`: address, interface index, prefix length, scope and flags in hexadecimal.
fn ipv6_flags(line: &str) -> Option<(IpAddr, u32)> {
    let mut fields = line.split_whitespace();
    let address = Ipv6Addr::from(u128::from_str_radix(fields.next()?, 16).ok()?);
    Some((
        address.into(),
        u32::from_str_radix(fields.nth(3)?, 16).ok()?,
    ))
}

/// The addresses that other machines can plausibly reach.
fn candidates(all: &[Assigned]) -> Vec<&Assigned> {
    best(
        &all.iter()
            .filter(|it| it.is_reachable())
            .collect::<Vec<_>>(),
    )
}

/// Of each interface, its IPv4 addresses, or else its stable IPv6 addresses, or else the expiring ones.
fn best<'a>(all: &[&'a Assigned]) -> Vec<&'a Assigned> {
    let rank = |it: &Assigned| (it.address.is_ipv6(), it.is_expiring);
    let is_best = |it: &&Assigned| {
        let mut same = all.iter().filter(|other| other.interface == it.interface);
        same.all(|other| rank(it) <= rank(other))
    };
    all.iter().copied().filter(is_best).collect()
}

/// The only candidate, among those that a listener on `wildcard` accepts.
fn detect(all: &[Assigned], wildcard: Option<IpAddr>) -> Result<IpAddr, Failure> {
    let mut found = candidates(all);
    found.retain(|it| it.address.is_ipv4() || wildcard.is_none_or(|any| any.is_ipv6()));
    let problem = match found[..] {
        [only] => return Ok(only.address),
        [] => "this machine has no address that other machines can reach",
        [_, _, ..] => "this machine has several addresses",
    };
    let why = format!("cannot detect the address to advertise: {problem}");
    Err(Failure::new(Exit::Usage, why, choices(all)))
}

fn choices(all: &[Assigned]) -> String {
    let found: Vec<String> = candidates(all).iter().map(ToString::to_string).collect();
    match found.is_empty() {
        true => "pass an address of this machine to --bind, or 127.0.0.1 for a single machine"
            .to_owned(),
        false => format!("pass one of these to --bind: {}", found.join(", ")),
    }
}

/// A failure as a problem of the key `bind`.
pub(crate) fn problem(layers: &Layers, failure: Failure) -> Problem {
    Problem {
        origin: layers.origin("bind"),
        key: Some("bind"),
        error: failure.error,
        hint: failure.hint,
    }
}

/// Adds the values that `bind` implies to the layers. A key that is set explicitly keeps its value. Returns the
/// address of this machine that those values contain, which is [`PLACEHOLDER`] if there is none yet.
pub(crate) fn apply(settings: &Settings, layers: &mut Layers) -> Result<Option<IpAddr>, Failure> {
    let Some(bind) = &settings.bind else {
        return Ok(None);
    };
    let origin = layers.origin("bind");
    let listen = bind.listen()?.unwrap_or(PLACEHOLDER);
    layers.host = Some(listen);
    let mut is_used = LISTENERS.iter().any(|key| layers.omits_host(key));
    let mut detected = None;
    let completed = Settings::of(layers).map_err(Problems)?;
    let settings = &completed;
    let is_agent = NodeRoles::of(&settings.roles).agent;
    for (key, advertise, mut address) in [
        ("gossip", "advertise_gossip", settings.gossip),
        ("peer", "advertise_peer", settings.peer),
        ("http", "advertise_http", settings.http.primary),
        ("agent_http", "advertise_agent_http", settings.agent_http),
    ] {
        if layers.origin(key) == Origin::Default {
            is_used = true;
            address.set_ip(listen);
            layers.imply(key, address.to_string(), origin.clone());
        }
        let is_needed = address.ip().is_unspecified() && (is_agent || key != "agent_http");
        if is_needed && layers.origin(advertise) == Origin::Default {
            address.set_ip(match settings.advertise_gossip {
                Some(gossip) => gossip.ip(),
                None if listen.is_unspecified() && bind.matches()?.all.is_empty() => {
                    *detected.insert(PLACEHOLDER)
                }
                None => *detected.insert(advertised(listen)?),
            });
            layers.imply(advertise, address.to_string(), origin.clone());
        }
    }
    Ok(detected.or((is_used && !listen.is_unspecified()).then_some(listen)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::NodeConfig;
    use crate::settings::flags::NodeFlags;

    /// A name that ends with `!` is an interface that is down, and one that ends with `~` has a temporary address.
    fn machine(addresses: &[(&str, &str)]) -> Vec<Assigned> {
        let ignored = [
            ("lo", "127.0.0.1"),
            ("lo", "::1"),
            ("docker0", "172.17.0.1"),
            ("br-0123456789ab", "172.18.0.1"),
            ("shoal0", "172.31.128.1"),
            ("eth0", "fe80::1"),
            ("eth7", "169.254.3.3"),
            ("eth8!", "10.8.0.1"),
        ];
        let assigned = |(name, address): &(&str, &str)| Assigned {
            interface: name.trim_end_matches(['!', '~']).to_owned(),
            address: address.parse().unwrap(),
            network: IpNet::new_assert(address.parse().unwrap(), 24).trunc(),
            is_expiring: name.ends_with('~'),
            is_up: !name.ends_with('!'),
        };
        ignored.iter().chain(addresses).map(assigned).collect()
    }

    fn shown(result: Result<IpAddr, Failure>) -> String {
        result.map_or_else(|failure| failure.to_string(), |it| it.to_string())
    }

    #[test]
    fn addresses_and_interfaces_are_parsed() {
        for (text, expected) in [
            ("10.1.2.3", "10.1.2.3"),
            ("[fd00::7]", "fd00::7"),
            ("::ffff:10.1.2.3", "10.1.2.3"),
            ("eth0.100", "eth0.100"),
            ("eth0 in 10.1.2.3/24", "eth0 in 10.1.2.0/24"),
        ] {
            assert_eq!(Bind::parse(text).unwrap().to_string(), expected);
        }
        for (text, expected) in [
            ("10.1.2.3:5050", "write 10.1.2.3,"),
            ("10.1.2.300", "neither"),
            ("10.1.2.0/24", "neither"),
            ("", "neither"),
            ("eth0 in lan", "and a network"),
            ("fe80::1%eth0", "link-local"),
            ("224.0.0.1", "multicast"),
        ] {
            assert!(Bind::parse(text).unwrap_err().contains(expected), "{text}");
        }
    }

    #[test]
    fn only_an_unambiguous_address_is_detected() {
        let detected = |addresses: &[(&str, &str)]| shown(detect(&machine(addresses), None));
        let dual_stack = [("br-lan", "fd00::5"), ("br-lan", "10.0.0.5")];
        assert_eq!(detected(&dual_stack), "10.0.0.5");
        assert_eq!(detected(&[("eth0", "fd00::5")]), "fd00::5");
        assert!(detected(&[]).contains("has no address"));
        let two = [("eth0", "10.0.0.5"), ("wg0", "fd00::5")];
        assert!(detected(&two).ends_with("--bind: 10.0.0.5 (eth0), fd00::5 (wg0)"));
        let ipv4_only = detect(&machine(&two), "0.0.0.0".parse().ok());
        assert_eq!(shown(ipv4_only), "10.0.0.5");
    }

    #[test]
    fn an_interface_stands_for_its_primary_address() {
        let all = machine(&[
            ("eth0", "fd00::5"),
            ("eth0", "10.0.0.5"),
            ("eth0", "10.0.0.99"),
            ("wg0", "fd01::5"),
            ("wg1", "fd02::6"),
            ("wg1", "fd02::5"),
            ("wg1~", "fd02::1"),
        ]);
        let found = |bind| Bind::parse(bind).unwrap().among(&all);
        let address = |bind| found(bind).preferred[0].to_string();
        assert_eq!(address("eth0"), "10.0.0.5");
        assert_eq!(address("wg0"), "fd01::5");
        assert_eq!(address("docker0"), "172.17.0.1");
        assert_eq!(address("wg1"), "fd02::5");
        assert_eq!(address("eth0 in ::/0"), "fd00::5");
        assert_eq!(address("eth8"), "10.8.0.1");
        for absent in ["eth9", "eth7", "eth0 in 10.1.0.0/16"] {
            assert_eq!(found(absent), Matches::default(), "{absent}");
        }
        let line = "fd000000000000000000000000000002 04 40 00 21     eth0";
        assert_eq!(
            ipv6_flags(line),
            Some(("fd00::2".parse().unwrap(), EXPIRING))
        );
    }

    #[test]
    fn a_detected_address_is_stored_as_its_interface() {
        let all = machine(&[
            ("eth0", "10.0.0.5"),
            ("eth0", "fd00::5"),
            ("eth0~", "fd00::1"),
            ("eth1", "10.1.0.5"),
            ("eth1", "10.2.0.5"),
            ("eth1", "10.2.0.6"),
        ]);
        for (address, expected) in [
            ("10.0.0.5", Some("eth0")),
            ("fd00::1", Some("eth0 in ::/0")),
            ("10.1.0.5", Some("eth1 in 10.1.0.0/24")),
            ("10.2.0.5", Some("eth1 in 10.2.0.0/24")),
            ("10.2.0.6", None),
            ("127.0.0.1", None),
            ("169.254.3.3", None),
        ] {
            let bind = interface_of(address.parse().unwrap(), &all);
            assert_eq!(bind.map(|it| it.to_string()).as_deref(), expected);
        }
    }

    #[test]
    fn an_absent_address_hides_no_other_problem() {
        let layers = |more| {
            Layers::gather(
                &NodeFlags::of(&["--config=", "--bind=absent0", more]),
                |_| None,
            )
        };
        let loaded = crate::provisional(layers("--insecure")).unwrap();
        assert!(loaded.absent_address().unwrap().error.contains("absent0"));
        assert!(crate::checked(layers("--insecure")).is_err());
        let problems = crate::provisional(layers("--name=n")).unwrap_err();
        assert!(problems.to_string().contains("absent0:5050 can be reached"));
    }

    #[test]
    fn bind_sets_what_is_not_set_explicitly() {
        let config = |more: &[&str]| {
            let usual = ["--config=", "--name=n", "--roles=master", "--insecure"];
            let loaded = crate::load(&NodeFlags::of(&[&usual, more].concat())).unwrap();
            NodeConfig::of(loaded.settings).unwrap()
        };
        let node = config(&["--bind=fd00::5", "--http=0.0.0.0:80", "--peer=[::1]:9"]);
        assert_eq!(node.gossip_advertise.to_string(), "[fd00::5]:7946");
        assert_eq!(node.agent_http.bind.to_string(), "[fd00::5]:5051");
        assert_eq!(node.http.bind.to_string(), "0.0.0.0:80");
        assert_eq!(node.http.advertise.to_string(), "[fd00::5]:80");
        assert_eq!(node.peer.advertise.to_string(), "[::1]:9");
        let node = config(&["--bind=0.0.0.0", "--advertise-gossip=192.0.2.7:1"]);
        assert_eq!(node.peer.bind.to_string(), "0.0.0.0:7947");
        assert_eq!(node.peer.advertise.to_string(), "192.0.2.7:7947");
        let node = config(&["--bind=fd00::5", "--http=:80,[::1]:81", "--dns=:53"]);
        assert_eq!(node.http.advertise.to_string(), "[fd00::5]:80");
        assert_eq!(node.other_http[0].to_string(), "[::1]:81");
        assert_eq!(node.dns.unwrap().to_string(), "[fd00::5]:53");
        assert_eq!(config(&["--bind=lo"]).gossip.to_string(), "127.0.0.1:7946");
    }
}
