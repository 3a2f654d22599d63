//! The site plan: what masters delegate to the members of a site. Each member stores the newest one.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
pub use shoal_api::site::Node;
use shoal_api::site_volumes::{VolumeGeneration, VolumeGroup};
use shoal_api::{Index, NodeId};

use crate::network::Task;

/// The members, services and jobs of one site.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Plan {
    /// The site's name.
    #[prost(string, tag = "1")]
    pub site: String,
    /// The incarnation of the ledger from which it was derived.
    #[prost(uint64, tag = "2")]
    pub incarnation: u64,
    /// The index of that ledger. Members may hold equal plans with different indexes.
    #[prost(uint64, tag = "3")]
    pub index: u64,
    /// The site's agents, connected or not, ordered by node id.
    #[prost(message, repeated, tag = "4")]
    pub members: Vec<Member>,
    /// Its services, oldest first.
    #[prost(message, repeated, tag = "5")]
    pub services: Vec<Service>,
    /// Its jobs.
    #[prost(message, repeated, tag = "6")]
    pub jobs: Vec<Job>,
    /// The images of the current and the previous version of its services and jobs. Agents never collect them.
    #[prost(string, repeated, tag = "7")]
    pub images: Vec<String>,
    /// The private networks of a remote site.
    #[prost(message, optional, tag = "10")]
    pub network: Option<crate::network::Table>,
    /// The peer addresses of the masters.
    #[prost(string, repeated, tag = "15")]
    pub masters: Vec<String>,
    /// The members that are drained or being drained.
    #[prost(message, repeated, tag = "55")]
    pub drained: Vec<Node>,
    /// Absent if all settings have their defaults.
    #[prost(message, optional, tag = "16")]
    pub settings: Option<crate::Settings>,
    /// The volumes of its services. Empty below format level 4.
    #[prost(message, repeated, tag = "70")]
    pub volumes: Vec<VolumeGroup>,
}

impl Plan {
    /// Returns `None` if `bytes` are not an encoded plan.
    pub fn parse(bytes: &[u8]) -> Option<Plan> {
        prost::Message::decode(bytes).ok()
    }

    /// Sets the index of an encoded plan. Protobuf merges concatenated messages, so the fields of newer releases stay.
    pub fn with_index(plan: &[u8], Index(index): Index) -> Bytes {
        let suffix = Plan {
            index,
            ..Plan::default()
        };
        [plan, &prost::Message::encode_to_vec(&suffix)]
            .concat()
            .into()
    }

    /// The nodes of its members.
    pub fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.members.iter().map(|member| member.node.into())
    }

    /// Whether it has an exclusive service with this id.
    pub fn is_exclusive(&self, id: &str) -> bool {
        self.services
            .iter()
            .any(|it| it.is_exclusive && it.id == id)
    }

    /// The name of a member.
    pub fn name_of(&self, node: NodeId) -> &str {
        let member = self.members.iter().find(|it| it.node == node.into());
        member.map_or("a removed agent", |it| &it.name)
    }

    /// The group that has a subject.
    pub fn volume_group(&self, subject: &str) -> Option<&VolumeGroup> {
        self.volumes
            .iter()
            .find(|it| it.generation(subject).is_some())
    }

    /// The masters' generation of a subject.
    pub fn generation(&self, subject: &str) -> Option<&VolumeGeneration> {
        self.volumes.iter().find_map(|it| it.generation(subject))
    }

    /// Whether the standbys of a service start only on root's command, because it has volumes without failover.
    pub fn needs_restore(&self, id: &str) -> bool {
        self.volumes
            .iter()
            .any(|group| !group.failover && group.services.iter().any(|it| it == id))
    }

    /// Whether it has a job of this name.
    pub fn has_job(&self, name: &str) -> bool {
        self.jobs.iter().any(|job| job.name == name)
    }

    /// Whether it differs from `earlier` only in the addresses, the readiness and the ends of its services' tasks.
    /// Members learn those from each other, so `earlier` serves as well after a power cut.
    pub fn only_moves_tasks_of(&self, earlier: &Plan) -> bool {
        let (mut new, mut old) = (self.clone(), earlier.clone());
        let (Some(table), Some(known)) = (&mut new.network, &mut old.network) else {
            return false;
        };
        let services = BTreeSet::from_iter(self.services.iter().map(|it| &it.id));
        let take_names = |tasks: &mut Vec<Task>| {
            let own = tasks.extract_if(.., |it| services.contains(&it.service));
            BTreeMap::from_iter(own.map(|mut it| {
                (it.address, it.is_ready, it.is_stopping) = (0, false, false);
                (it.id.clone(), it)
            }))
        };
        let (names, known_names) = (take_names(&mut table.tasks), take_names(&mut known.tasks));
        (table.launched, new.index) = (table.launched.max(known.launched), old.index);
        new == old && names.iter().all(|(id, it)| known_names.get(id) == Some(it))
    }

    /// As [`Plan::only_moves_tasks_of`], but the single instance of a service may have a successor with the same names.
    pub fn only_restarts_tasks_of(&self, earlier: &Plan) -> bool {
        let mut renamed = self.clone();
        let (Some(table), Some(known)) = (&mut renamed.network, &earlier.network) else {
            return false;
        };
        for service in self.services.iter().filter(|it| it.instances == 1) {
            let successor = table.sole_instance(&service.id).map(|it| it.id.clone());
            if let Some((id, old)) = successor.zip(known.sole_instance(&service.id))
                && id != old.id
                && let Some(task) = table.tasks.iter_mut().find(|it| it.id == id)
            {
                task.id.clone_from(&old.id);
                table.launched = known.launched;
            }
        }
        renamed.only_moves_tasks_of(earlier)
    }

    /// Orders plans: a greater version is newer.
    pub fn version(&self) -> (u64, u64) {
        (self.incarnation, self.index)
    }
}

/// One agent of a site.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Member {
    /// Its node.
    #[prost(message, required, tag = "1")]
    pub node: Node,
    /// The node's name.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The address of its tasks and of its HTTP port.
    #[prost(string, tag = "3")]
    pub host: String,
    /// Its HTTP port.
    #[prost(uint32, tag = "4")]
    pub http_port: u32,
    /// Its gossip address. Empty unless the site is remote.
    #[prost(string, tag = "15")]
    pub gossip: String,
}

/// One service of a site.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Service {
    /// Its id.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The wanted number of instances.
    #[prost(uint32, tag = "2")]
    pub instances: u32,
    /// The wanted number of standbys.
    #[prost(uint32, tag = "3")]
    pub standby: u32,
    /// Its current definition, as `SiteTask::configured` in nanoseconds.
    #[prost(int64, tag = "4")]
    pub configured: i64,
    /// See [`Service::takeover_after`].
    #[prost(uint64, tag = "5")]
    pub takeover_after_ms: u64,
    /// Its published ports.
    #[prost(message, repeated, tag = "6")]
    pub published: Vec<Published>,
    /// Its ports with host names.
    #[prost(message, repeated, tag = "30")]
    pub http: Vec<HttpPort>,
    /// Whether its processes need a [lease](crate::lease).
    #[prost(bool, tag = "60")]
    pub is_exclusive: bool,
    /// The release of its current definition. 0 below format level 3.
    #[prost(int64, tag = "65")]
    pub release: i64,
    /// The masters' copy of its local override.
    #[prost(message, optional, tag = "66")]
    pub overridden: Option<shoal_api::overrides::Override>,
    /// Whether a member may take over without hearing half of the site. Masters set it while the site is dark, so it
    /// reaches only the members that still have an uplink.
    #[prost(bool, tag = "50")]
    pub minority_may_start: bool,
    /// Whether a standby covers a process that keeps failing.
    #[prost(bool, tag = "51")]
    pub is_movable: bool,
}

impl Service {
    /// How long a member must be silent before a standby replaces its instances.
    pub fn takeover_after(&self) -> Duration {
        Duration::from_millis(self.takeover_after_ms)
    }
}

/// A port that the members of a site publish.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Published {
    /// The name of the service's port.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The port on the agents, from [`Listener::encode_port`].
    #[prost(uint32, tag = "2")]
    pub port: u32,
    /// The constraints that select the members which publish it. Empty for all.
    #[prost(message, repeated, tag = "3")]
    pub publish_on: Vec<Selector>,
    /// Its options, if it has any.
    #[prost(message, optional, tag = "20")]
    pub listener: Option<Listener>,
}

/// The options of a published port. The default is plain TCP on the agent's own address.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Listener {
    /// Whether UDP is published.
    #[prost(bool, tag = "1")]
    pub udp: bool,
    /// Whether TCP is not published.
    #[prost(bool, tag = "2")]
    pub omits_tcp: bool,
    /// The IP address to listen on. Empty for the agent's own.
    #[prost(string, tag = "3")]
    pub address: String,
    /// The version of the PROXY protocol, or 0 for none.
    #[prost(uint32, tag = "4")]
    pub proxy_protocol: u32,
    /// Whether the agent also listens on 127.0.0.1, if the port is free there.
    #[prost(bool, tag = "106")]
    pub loopback: bool,
}

impl Listener {
    /// A port as messages carry it. An agent of release 0.2.0 would ignore the options, and open a loopback port to
    /// its network. A port with options is therefore moved above 65535, where that release skips it.
    pub fn encode_port(port: u16, listener: Option<&Listener>) -> u32 {
        let range = listener.map_or(0, |it| 1 + u32::from(it.omits_tcp));
        (range << 16) | u32::from(port)
    }

    /// The address to listen on, or `None` for the agent's own. Agents on loopback addresses may share a host, as in
    /// `shoal dev`, so each keeps its address in place of 127.0.0.1.
    pub fn address_on(&self, own: &[IpAddr]) -> Option<IpAddr> {
        let is_local = !own.is_empty() && own.iter().all(|it| it.is_ipv4() && it.is_loopback());
        let keeps_own = is_local && self.address == "127.0.0.1";
        self.address.parse().ok().filter(|_| !keeps_own)
    }

    /// Whether two listeners with the same port number may need the same socket.
    pub fn overlaps(&self, other: &Listener) -> bool {
        let specific = |it: &Listener| {
            it.address
                .parse()
                .ok()
                .filter(|ip: &IpAddr| !ip.is_unspecified())
        };
        let shares_protocol = (self.udp && other.udp) || !(self.omits_tcp || other.omits_tcp);
        shares_protocol
            && specific(self)
                .zip(specific(other))
                .is_none_or(|(a, b)| a == b)
    }
}

/// A port to which the ingress of a site routes requests.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct HttpPort {
    /// The name of the service's port.
    #[prost(string, tag = "1")]
    pub name: String,
    /// Its host names, each with an optional path.
    #[prost(string, repeated, tag = "2")]
    pub hostnames: Vec<String>,
    /// Whether they are served over HTTPS.
    #[prost(bool, tag = "3")]
    pub tls: bool,
    /// Further host names. Release 0.3.0 ignores `options`, so it must see no path of a host with a protected route.
    #[prost(string, repeated, tag = "130")]
    pub hidden_hostnames: Vec<String>,
    /// Its `http` table, as JSON.
    #[prost(string, optional, tag = "131")]
    pub options: Option<String>,
    /// The id of the service for forward authentication, if the site has it.
    #[prost(string, optional, tag = "132")]
    pub auth_service: Option<String>,
}

/// A Marathon constraint.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Selector {
    /// The field, the operator and the value.
    #[prost(string, repeated, tag = "1")]
    pub words: Vec<String>,
}

/// One job of a site.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Job {
    /// Its name.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The members that hold a pin of it, in the order of the hash ring. The first one usually runs it.
    #[prost(message, repeated, tag = "2")]
    pub holders: Vec<Node>,
}
