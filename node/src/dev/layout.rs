//! Computes the nodes of a development cluster: names, roles, addresses and directories. It starts
//! nothing.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use shoal_api::Name;
use shoal_api::agent::HostPort;
use shoal_config::dev_user::DevUser;
use shoal_config::key::{KeyFile, NotifyFile, QuorumSize};
use shoal_config::resources::ConfiguredResources;
use shoal_config::settings::{self, Settings};
use shoal_config::site_name::SiteName;
use shoal_host::failure::{Exit, Failure};
use shoal_host::machine::Machine;
use shoal_host::roles::NodeRole;

use super::flags::DevFlags;
use super::folder;

/// The default ports, with the API at 5050. A different API port shifts all of them by the same
/// offset.
const API_PORT: u16 = 5050;
const GOSSIP_PORT: u16 = 7946;
const PEER_PORT: u16 = 7947;
const DNS_PORT: u16 = 9953;
const ZOOKEEPER_PORT: u16 = 2181;

/// The suffixes of the names of a site's agents.
const SITE_AGENTS: [char; 3] = ['a', 'b', 'c'];

/// The ports that all nodes of a cluster use, each on its own address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ports {
    /// The API.
    pub http: u16,
    /// The agent's API.
    pub agent_http: u16,
    /// Gossip.
    pub gossip: u16,
    /// Peers.
    pub peer: u16,
    /// DNS, unless it would be out of range.
    pub dns: Option<u16>,
    /// ZooKeeper, unless it would be out of range.
    pub zookeeper: Option<u16>,
}

impl Ports {
    /// Derives the other ports from the API port.
    ///
    /// # Errors
    /// [`Exit::Usage`] if one of them would be out of range.
    pub fn following(http: u16) -> Result<Ports, Failure> {
        let shift = i32::from(http) - i32::from(API_PORT);
        let shifted = |port: u16| {
            u16::try_from(i32::from(port) + shift)
                .ok()
                .filter(|port| *port > 0)
        };
        let ports = (http != 0).then_some(()).and_then(|()| {
            Some(Ports {
                http,
                agent_http: http.checked_add(1)?,
                gossip: shifted(GOSSIP_PORT)?,
                peer: shifted(PEER_PORT)?,
                dns: shifted(DNS_PORT),
                zookeeper: shifted(ZOOKEEPER_PORT),
            })
        });
        ports.ok_or_else(|| {
            let top = u16::MAX - (PEER_PORT - API_PORT);
            Failure::new(
                Exit::Usage,
                format!(
                    "--http port {http} is too high or too low: the other ports are derived from it"
                ),
                format!("choose a port from 1 to {top}"),
            )
        })
    }
}

/// The data directory: the one that the user names, or else one derived from the API address.
pub fn data_folder(flags: &DevFlags) -> Result<PathBuf, Failure> {
    let folder = match &flags.data {
        Some(folder) => folder.clone(),
        None => {
            let ip = flags.http.ip();
            let kind = if flags.demo { "demo" } else { "dev" };
            let name = match ip == IpAddr::V4(Ipv4Addr::LOCALHOST) {
                true => format!("{kind}-{}", flags.http.port()),
                false => format!("{kind}-{ip}-{}", flags.http.port()).replace(':', "_"),
            };
            Path::new(".shoal").join(name)
        }
    };
    std::path::absolute(&folder).map_err(|error| {
        Failure::new(
            Exit::Usage,
            format!("--data {} is not a valid path: {error}", folder.display()),
            "",
        )
    })
}

/// The settings of all nodes, masters first. One master and one agent are combined into a single
/// node.
///
/// # Errors
/// [`Exit::Usage`] if the addresses do not suffice or are not on loopback.
pub fn nodes(flags: &DevFlags, data: &Path, machine: Machine) -> Result<Vec<Settings>, Failure> {
    let ports = Ports::following(flags.http.port())?;
    let (masters, agents) = (u32::from(flags.masters), u32::from(flags.agents));
    let single = masters == 1 && agents <= 1 && flags.sites == 0;
    let count = if single { 1 } else { masters + agents };
    let addresses = addresses(flags.http.ip(), count)?;
    let seeds: Vec<HostPort> = addresses[..masters.min(count) as usize]
        .iter()
        .map(|ip| HostPort::new(&ip.to_string(), ports.gossip))
        .collect();
    let mut nodes = Vec::new();
    for (at, ip) in (0_u32..).zip(&addresses) {
        let (name, roles, agent) = if single && agents == 1 {
            (
                "dev".to_owned(),
                vec![NodeRole::Master, NodeRole::Agent],
                Some(0),
            )
        } else if at < masters {
            (format!("master{}", at + 1), vec![NodeRole::Master], None)
        } else {
            let agent = at - masters;
            (
                format!("agent{}", agent + 1),
                vec![NodeRole::Agent],
                Some(agent),
            )
        };
        let master = roles.contains(&NodeRole::Master);
        nodes.push(Settings {
            roles,
            join: joins(&seeds, at as usize),
            // The first address belongs to a master, and is the one that people try.
            publish_extra_address: (!single && agent == Some(0)).then_some(addresses[0]),
            bootstrap_expect: master.then_some(QuorumSize(flags.masters)),
            resources: Some(agent.map_or_else(Default::default, |at| share(flags, machine, at))),
            dns: ports
                .dns
                .filter(|_| master)
                .map(|port| SocketAddr::new(*ip, port)),
            zookeeper: (ports.zookeeper.filter(|_| master && flags.zookeeper))
                .map(|port| SocketAddr::new(*ip, port)),
            // A plain port for frameworks without TLS. The agent's port is free on this node.
            plain_http: (flags.tls && agent.is_none())
                .then(|| SocketAddr::new(*ip, ports.agent_http)),
            ..common(flags, data, &name, *ip, ports)
        });
    }
    let peers = seeds
        .iter()
        .map(|seed| HostPort::new(&seed.host, ports.peer));
    let peers: Vec<HostPort> = peers.collect();
    for number in 1..=u32::from(flags.sites) {
        let site = SiteName::parse(&format!("site-{number}")).expect("the name is valid");
        let addresses = site_addresses(flags.http.ip(), number)?;
        for (ip, suffix) in addresses.into_iter().zip(SITE_AGENTS) {
            let at = nodes.len() as u32 - masters;
            nodes.push(Settings {
                roles: vec![NodeRole::Agent],
                site: Some(site.clone()),
                masters: peers.clone(),
                resources: Some(share(flags, machine, at)),
                dns: ports.dns.map(|port| SocketAddr::new(ip, port)),
                dev_cut_file: Some(data.join(folder::CUT)),
                ..common(flags, data, &format!("{site}-{suffix}"), ip, ports)
            });
        }
    }
    Ok(nodes)
}

/// The settings that do not depend on a node's roles.
fn common(flags: &DevFlags, data: &Path, name: &str, ip: IpAddr, ports: Ports) -> Settings {
    Settings {
        data: data.join(name),
        name: Some(Name::new(name).expect("a made-up name is valid")),
        gossip: SocketAddr::new(ip, ports.gossip),
        peer: SocketAddr::new(ip, ports.peer),
        http: SocketAddr::new(ip, ports.http).into(),
        agent_http: SocketAddr::new(ip, ports.agent_http),
        serf_rpc: flags.serf_rpc.map(|first| match ip == flags.http.ip() {
            true => first,
            false => SocketAddr::new(ip, first.port()),
        }),
        gossip_key_file: Some(KeyFile(data.join(folder::KEY))),
        isolation: (!flags.isolation.is_empty()).then(|| flags.isolation.clone()),
        switch_user: flags.switch_user,
        notify: flags.notify.clone().map(NotifyFile),
        prometheus: flags.prometheus.clone(),
        dev_secrets_key_file: (!flags.tls).then(|| data.join(folder::SECRETS_KEY)),
        // With TLS, tokens keep other users out.
        dev_user: invoking_user().filter(|_| !flags.tls),
        tls: flags.tls,
        chaos: true,
        // The tunnel listens on all addresses, so the agents cannot share a port.
        wireguard_port: shoal_agent_shell::settings::network::TunnelPort(0),
        libprocess: ip.is_loopback(),
        // A single node runs in the process of `shoal dev`. All others are its children.
        supervised: flags.masters > 1 || flags.agents > 1 || flags.sites > 0,
        ..Settings::default()
    }
}

/// If this process is root, the user behind `sudo`, or else root.
fn invoking_user() -> Option<DevUser> {
    let sudo = std::env::var("SUDO_UID").ok();
    let user = DevUser(sudo.and_then(|it| it.parse().ok()).unwrap_or(0));
    rustix::process::geteuid().is_root().then_some(user)
}

/// The number of agents, including those of sites.
pub fn agents(flags: &DevFlags) -> u32 {
    u32::from(flags.agents) + u32::from(flags.sites) * SITE_AGENTS.len() as u32
}

/// The resources of one agent. Agents never share ports. With sites, each offers all of the machine's other
/// resources, because equal shares would be too small for most services.
fn share(flags: &DevFlags, machine: Machine, at: u32) -> ConfiguredResources {
    let agents = agents(flags);
    let copies = if flags.sites == 0 { 1 } else { agents };
    let machine = Machine {
        cpus: machine.cpus * copies,
        mem: machine.mem * u64::from(copies),
        disk: machine.disk * u64::from(copies),
    };
    let Some(mut given) = flags.resources.clone() else {
        return machine.offer(at, agents).into();
    };
    given.complete(&machine.share(at, agents));
    given
}

/// The site of the node with this name.
pub fn site_of(node: &str) -> Option<&str> {
    let (site, _) = node.rsplit_once('-')?;
    site.starts_with("site-").then_some(site)
}

/// The addresses of a site's agents: 127.0.2.1 to 127.0.2.3 for the second site after 127.0.0.1.
fn site_addresses(first: IpAddr, number: u32) -> Result<Vec<IpAddr>, Failure> {
    let first = match first {
        IpAddr::V4(ip) => IpAddr::V4(Ipv4Addr::from(u32::from(ip) + (number << 8))),
        IpAddr::V6(_) => first,
    };
    addresses(first, SITE_AGENTS.len() as u32)
}

/// Every master but the node itself.
fn joins(seeds: &[HostPort], own: usize) -> Vec<HostPort> {
    let others = seeds.iter().enumerate().filter(|(at, _)| *at != own);
    others.map(|(_, seed)| seed.clone()).collect()
}

/// Consecutive loopback addresses, starting at `first`.
fn addresses(first: IpAddr, count: u32) -> Result<Vec<IpAddr>, Failure> {
    let bad = |why: &str| {
        Err(Failure::new(
            Exit::Usage,
            format!("--http {first}: {why}"),
            "a development cluster needs a loopback address, such as 127.0.0.1",
        ))
    };
    if !first.is_loopback() {
        return bad("other machines can reach this address");
    }
    let start = match first {
        IpAddr::V4(start) => u32::from(start),
        IpAddr::V6(_) if count == 1 => return Ok(vec![first]),
        IpAddr::V6(_) => return bad("IPv6 has only one loopback address"),
    };
    let all = (start..start.saturating_add(count)).map(|bits| IpAddr::V4(Ipv4Addr::from(bits)));
    let all: Vec<IpAddr> = all.collect();
    if all.iter().any(|ip| !ip.is_loopback()) {
        return bad("not enough loopback addresses follow it");
    }
    Ok(all)
}

/// The arguments of a `shoal node` process that uses its standard input as a lifeline. The node
/// ignores this machine's configuration file and other settings in the environment.
pub fn arguments(node: &Settings) -> Vec<String> {
    let mut list = vec!["node".to_owned(), "--config=".to_owned()];
    list.extend(settings::arguments(node));
    list.push("--lifeline".to_owned());
    list
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    use crate::commands::tree::{Command, Flags};

    fn dev(arguments: &[&str]) -> DevFlags {
        let all = ["shoal", "dev"].iter().chain(arguments);
        let Command::Dev(flags) = Flags::try_parse_from(all).unwrap().command else {
            panic!("not dev");
        };
        flags
    }

    fn machine() -> Machine {
        Machine {
            cpus: 2,
            mem: 4096,
            disk: 50_000,
        }
    }

    #[test]
    fn ports_follow_the_api() {
        let ports = Ports::following(6050).unwrap();
        assert_eq!(
            (ports.agent_http, ports.gossip, ports.peer),
            (6051, 8946, 8947)
        );
        assert_eq!(ports.dns, Some(10_953));
        assert_eq!(Ports::following(62_000).unwrap().dns, None);
        assert!(Ports::following(0).is_err());
        assert!(Ports::following(65_000).is_err());
        assert!(Ports::following(1).is_ok());
    }

    #[test]
    fn one_of_each_is_one_node() {
        let list = nodes(&dev(&[]), Path::new("/d"), machine()).unwrap();
        assert_eq!(list.len(), 1);
        assert_eq!(list[0].roles, [NodeRole::Master, NodeRole::Agent]);
        assert!(list[0].join.is_empty());
    }

    #[test]
    fn masters_come_first_and_everybody_joins_them() {
        let flags = dev(&[
            "--masters",
            "3",
            "--agents",
            "2",
            "--http",
            "127.0.0.5:6000",
        ]);
        let list = nodes(&flags, Path::new("/d"), machine()).unwrap();
        let names: Vec<&str> = list
            .iter()
            .map(|n| n.name.as_ref().unwrap().as_str())
            .collect();
        assert_eq!(names, ["master1", "master2", "master3", "agent1", "agent2"]);
        assert_eq!(list[4].http.primary, "127.0.0.9:6000".parse().unwrap());
        assert_eq!(list[0].join.len(), 2);
        assert_eq!(list[4].join.len(), 3);
        assert_eq!(list[3].bootstrap_expect, None);
        assert_eq!(list[2].bootstrap_expect, Some(QuorumSize(3)));
    }

    #[test]
    fn sites_have_their_own_addresses_and_join_no_master() {
        let list = nodes(&dev(&["--sites", "2"]), Path::new("/d"), machine()).unwrap();
        assert_eq!(list.len(), 8);
        let last = &list[7];
        let name = last.name.as_ref().unwrap().as_str();
        assert_eq!((name, site_of(name)), ("site-2-c", Some("site-2")));
        assert_eq!(last.agent_http, "127.0.2.3:5051".parse().unwrap());
        assert_eq!(last.masters, [HostPort::new("127.0.0.1", 7947)]);
        assert!(last.join.is_empty());
    }

    #[test]
    fn the_process_gets_what_was_planned() {
        let flags = dev(&["--masters", "3", "--agents", "1", "--sites", "1"]);
        for node in nodes(&flags, Path::new("/d"), machine()).unwrap() {
            let all = std::iter::once("shoal".to_owned()).chain(arguments(&node));
            let Command::Node(read) = Flags::try_parse_from(all).unwrap().command else {
                panic!("not a node");
            };
            assert!(read.lifeline);
            let loaded = shoal_config::load(&read).unwrap();
            assert_eq!(format!("{:?}", loaded.settings), format!("{node:?}"));
        }
    }

    #[test]
    fn secrets_without_tls_are_refused_on_a_node_that_may_leave_loopback() {
        let node = nodes(&dev(&[]), Path::new("/d"), machine())
            .unwrap()
            .remove(0);
        let all = ["shoal".to_owned()].into_iter().chain(arguments(&node));
        let parsed = Flags::try_parse_from(all.chain(["--insecure".to_owned()]));
        let Command::Node(read) = parsed.unwrap().command else {
            panic!("not a node");
        };
        let error = format!("{:?}", shoal_config::load(&read).unwrap_err());
        assert!(
            error.contains("dev_secrets_key_file cannot be combined"),
            "{error}"
        );
    }

    #[test]
    fn other_machines_never_reach_it() {
        assert!(
            nodes(
                &dev(&["--http", "0.0.0.0:5050"]),
                Path::new("/d"),
                machine()
            )
            .is_err()
        );
        let many = dev(&["--http", "127.255.255.254:5050", "--masters", "3"]);
        assert!(nodes(&many, Path::new("/d"), machine()).is_err());
    }
}
