//! The `bind` key: one address or interface for all listeners, and the detection of a machine's address.

use std::fmt;
use std::net::{IpAddr, UdpSocket};

use shoal_host::failure::{Exit, Failure};
use shoal_host::roles::NodeRoles;

pub use crate::key::Bind;
use crate::problem::{Origin, Problem};
use crate::settings::Settings;
use crate::settings::layers::Layers;

/// Name prefixes of the interfaces that container runtimes and hypervisors create for their guests.
const GUEST_INTERFACES: &[&str] = &[
    "cali", "cilium", "cni", "docker", "flannel", "incusbr", "kube-", "lxcbr", "lxdbr", "podman",
    "shoal", "vboxnet", "virbr", "weave",
];

/// The addresses that a [`Bind`] stands for on this machine.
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
    is_up: bool,
}

impl Bind {
    fn listen(&self) -> Result<IpAddr, Failure> {
        match self {
            Bind::Address(address) => Ok(*address),
            Bind::Interface(name) => address_of(name, &assigned()?),
        }
    }
}

impl fmt::Display for Assigned {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.address, self.interface)
    }
}

impl Assigned {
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
        Some(bind) => bind.listen()?,
        None => detect(&assigned()?, None)?,
    };
    if let Err(error) = UdpSocket::bind((listen, 0)) {
        let why = format!("cannot listen on {listen}: {error}");
        return Err(Failure::new(Exit::Usage, why, choices(&assigned()?)));
    }
    let advertise = advertised(listen)?;
    Ok(Resolved { listen, advertise })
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
    let assigned = interfaces.into_iter().map(|interface| Assigned {
        address: interface.ip(),
        is_up: interface.is_oper_up(),
        interface: interface.name,
    });
    Ok(assigned.collect())
}

/// The addresses that other machines can plausibly reach. An interface with IPv4 contributes no IPv6 address.
fn candidates(all: &[Assigned]) -> Vec<&Assigned> {
    let usable = all.iter().filter(|it| {
        it.is_up && !it.address.is_loopback() && !it.is_link_local() && !it.is_for_guests()
    });
    let has_ipv4 = |name: &str| {
        let mut same = usable.clone().filter(|it| it.interface == name);
        same.any(|it| it.address.is_ipv4())
    };
    let preferred = |it: &&Assigned| it.address.is_ipv4() || !has_ipv4(&it.interface);
    usable.clone().filter(preferred).collect()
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

fn address_of(name: &str, all: &[Assigned]) -> Result<IpAddr, Failure> {
    let own = all.iter().filter(|it| it.interface == name);
    let own: Vec<&Assigned> = own.filter(|it| !it.is_link_local()).collect();
    // The kernel lists the primary IPv4 address first. The order of IPv6 addresses is not stable.
    let why = match (own.iter().find(|it| it.address.is_ipv4()), &own[..]) {
        (Some(found), _) | (None, [found]) => return Ok(found.address),
        (None, []) => format!("interface `{name}` does not exist or has no usable address"),
        (None, [_, _, ..]) => format!("interface `{name}` has several IPv6 addresses"),
    };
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

/// Adds the values that `bind` implies to the layers. A key that is set explicitly keeps its value.
pub(crate) fn apply(settings: &Settings, layers: &mut Layers) -> Result<(), Problem> {
    let Some(bind) = &settings.bind else {
        return Ok(());
    };
    let origin = layers.origin("bind");
    let problem = |failure: Failure| Problem {
        origin: origin.clone(),
        key: Some("bind"),
        error: failure.error,
        hint: failure.hint,
    };
    let listen = bind.listen().map_err(problem)?;
    let is_agent = NodeRoles::of(&settings.roles).agent;
    for (key, advertise, mut address) in [
        ("gossip", "advertise_gossip", settings.gossip),
        ("peer", "advertise_peer", settings.peer),
        ("http", "advertise_http", settings.http.primary),
        ("agent_http", "advertise_agent_http", settings.agent_http),
    ] {
        if layers.origin(key) == Origin::Default {
            address.set_ip(listen);
            layers.imply(key, address.to_string(), origin.clone());
        }
        let is_needed = address.ip().is_unspecified() && (is_agent || key != "agent_http");
        if is_needed && layers.origin(advertise) == Origin::Default {
            address.set_ip(match settings.advertise_gossip {
                Some(gossip) => gossip.ip(),
                None => advertised(listen).map_err(problem)?,
            });
            layers.imply(advertise, address.to_string(), origin.clone());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::NodeConfig;
    use crate::settings::flags::NodeFlags;

    /// A name that ends with `!` is an interface that is down.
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
            interface: name.trim_end_matches('!').to_owned(),
            address: address.parse().unwrap(),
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
        ] {
            assert_eq!(Bind::parse(text).unwrap().to_string(), expected);
        }
        for (text, expected) in [
            ("10.1.2.3:5050", "write 10.1.2.3,"),
            ("10.1.2.300", "neither"),
            ("10.1.2.0/24", "neither"),
            ("", "neither"),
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
            ("wg1", "fd02::5"),
            ("wg1", "fd02::6"),
        ]);
        let address = |name| shown(address_of(name, &all));
        assert_eq!(address("eth0"), "10.0.0.5");
        assert_eq!(address("wg0"), "fd01::5");
        assert_eq!(address("docker0"), "172.17.0.1");
        assert!(address("wg1").contains("several IPv6 addresses"));
        assert!(address("eth9").contains("does not exist"));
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
        assert_eq!(config(&["--bind=lo"]).gossip.to_string(), "127.0.0.1:7946");
    }
}
