//! Links, and their IPv4 addresses and routes. *Source*: rtnetlink(7).

use std::fs::File;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::os::fd::{AsRawFd as _, OwnedFd};

use netlink_bindings::rt_addr::{self, IfaCacheinfo, Ifaddrmsg};
use netlink_bindings::rt_link::{self, Ifinfomsg, OpNewlinkDo};
use netlink_bindings::rt_route::{self, Rtmsg};
use netlink_bindings::traits::{NetlinkRequest, Pusher as _};
use netlink_bindings::utils::{finalize_nested_header, push_nested_header, write_header};
use rustix::net::netlink::SocketAddrNetlink;
use rustix::net::{AddressFamily, SocketFlags, SocketType};

use crate::socket::{Socket, tolerate};

/// The index of `lo` in every namespace.
pub const LOOPBACK: u32 = 1;
const INET: u8 = libc::AF_INET as u8;
const UP: u32 = libc::IFF_UP as u32;
const VETH_INFO_PEER: u16 = 1;
const RTNH_F_ONLINK: u32 = 4;
const RTEXT_FILTER_SKIP_STATS: u32 = 8;

/// The links, addresses and routes of one namespace.
#[derive(Debug)]
pub struct Netlink(Socket);

/// An existing device.
#[derive(Debug)]
pub struct Link {
    /// Identifies it within its namespace.
    pub index: u32,
    /// As `ip link` shows it.
    pub name: String,
    /// The driver of a virtual device, such as `tun`. Otherwise empty.
    pub kind: String,
    /// The MAC address.
    pub hardware: Vec<u8>,
    /// The largest packet, in bytes.
    pub mtu: u32,
    /// The index of its bridge.
    pub master: Option<u32>,
    /// The administrative state.
    pub is_up: bool,
}

/// An address of a device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// The index of the device.
    pub link: u32,
    /// The address itself.
    pub local: Ipv4Addr,
    /// The other end of a point-to-point link. Otherwise equal to `local`.
    pub peer: Ipv4Addr,
    /// The length of the subnet's prefix.
    pub prefix: u8,
    /// One of `RT_SCOPE_*`.
    pub scope: u8,
    /// A deletion with a label matches only an address with that label.
    pub label: Option<String>,
    /// After this time the kernel deletes the address.
    pub lifetime_seconds: Option<u32>,
}

/// A route of the main table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    /// The index of the device.
    pub link: u32,
    /// The first address of the subnet.
    pub destination: Ipv4Addr,
    /// The length of the subnet's prefix.
    pub prefix: u8,
    /// The next hop. It is on the link, whatever subnet the device has.
    pub gateway: Option<Ipv4Addr>,
    /// The preferred source address.
    pub source: Option<Ipv4Addr>,
    /// The routing protocol number, which marks the route's owner.
    pub protocol: u8,
}

impl Netlink {
    /// Opens a socket in the namespace of the calling thread.
    pub fn open() -> io::Result<Self> {
        Socket::open(libc::NETLINK_ROUTE).map(Self)
    }

    /// The device with this name. Fails with `ENODEV` if there is none.
    pub fn link(&self, name: &str) -> io::Result<Link> {
        let mut request = rt_link::Request::new().op_getlink_do(&link_header(0, 0));
        request.encode().push_ifname_bytes(name.as_bytes());
        self.get_link(request)
    }

    /// The device through which packets to an address leave.
    pub fn link_towards(&self, address: IpAddr) -> io::Result<Link> {
        let (rtm_family, rtm_dst_len) = match address {
            IpAddr::V4(_) => (INET, 32),
            IpAddr::V6(_) => (libc::AF_INET6 as u8, 128),
        };
        let header = Rtmsg {
            rtm_family,
            rtm_dst_len,
            ..Rtmsg::new()
        };
        let mut request = rt_route::Request::new().op_getroute_do(&header);
        request.encode().push_dst(address);
        let index = self.0.get(&request, |(_, route)| route.get_oif().ok())?;
        self.get_link(rt_link::Request::new().op_getlink_do(&link_header(index, 0)))
    }

    fn get_link(&self, mut request: rt_link::OpGetlinkDo<'_>) -> io::Result<Link> {
        request.encode().push_ext_mask(RTEXT_FILTER_SKIP_STATS);
        self.0.get(&request, |(header, link)| {
            let kind = link.get_linkinfo().and_then(|it| it.get_kind());
            Some(Link {
                index: header.ifi_index as u32,
                name: link.get_ifname().ok()?.to_string_lossy().into(),
                kind: kind.unwrap_or_default().to_string_lossy().into(),
                hardware: link.get_address().unwrap_or_default().into(),
                mtu: link.get_mtu().ok()?,
                master: link.get_master().ok(),
                is_up: header.ifi_flags & UP != 0,
            })
        })
    }

    /// Creates a bridge, which is down.
    pub fn add_bridge(&self, name: &str, hardware: &[u8], mtu: Option<u32>) -> io::Result<()> {
        let mut request = new_link(name);
        if let Some(mtu) = mtu {
            request.encode().push_mtu(mtu);
        }
        request
            .encode()
            .push_address(hardware)
            .nested_linkinfo()
            .push_kind(c"bridge");
        self.0.send(&request)
    }

    /// Creates a WireGuard device in `space`. Its UDP socket belongs to the namespace of `self`.
    pub fn add_wireguard(&self, name: &str, space: Option<&File>) -> io::Result<()> {
        let mut request = new_link(name);
        if let Some(space) = space {
            request.encode().push_net_ns_fd(space.as_raw_fd() as u32);
        }
        request.encode().nested_linkinfo().push_kind(c"wireguard");
        self.0.send(&request)
    }

    /// Creates a veth pair whose end `peer` is in `space`. Both ends are down.
    pub fn add_veth(&self, name: &str, mtu: u32, peer: &str, space: &File) -> io::Result<()> {
        let mut request = new_link(name);
        let mut info = request
            .encode()
            .push_mtu(mtu)
            .nested_linkinfo()
            .push_kind(c"veth");
        // The kernel's specification omits veth, whose data is a second link message.
        let bytes = info.as_vec_mut();
        let data = push_nested_header(bytes, libc::IFLA_INFO_DATA);
        let end = write_header(bytes, VETH_INFO_PEER);
        OpNewlinkDo::encode_request(bytes, &link_header(0, 0))
            .push_ifname_bytes(peer.as_bytes())
            .push_mtu(mtu)
            .push_net_ns_fd(space.as_raw_fd() as u32);
        finalize_nested_header(bytes, end);
        finalize_nested_header(bytes, data);
        drop(info);
        self.0.send(&request)
    }

    /// Brings a device up.
    pub fn set_up(&self, link: u32, mtu: Option<u32>) -> io::Result<()> {
        let mut request = rt_link::Request::new().op_setlink_do(&link_header(link, UP));
        if let Some(mtu) = mtu {
            request.encode().push_mtu(mtu);
        }
        self.0.send(&request)
    }

    /// Makes a device a port of a bridge in hairpin mode, and brings it up.
    pub fn attach(&self, port: u32, bridge: &Link) -> io::Result<()> {
        let mut request = rt_link::Request::new().op_setlink_do(&link_header(port, 0));
        request.encode().push_master(bridge.index);
        self.0.send(&request)?;
        let mut request = rt_link::Request::new().op_newlink_do(&link_header(port, UP));
        request
            .encode()
            .nested_linkinfo()
            .nested_slave_data_bridge()
            .push_mode(1);
        self.0.send(&request)
    }

    /// Deletes a device, if it exists.
    pub fn delete_link(&self, name: &str) -> io::Result<()> {
        let mut request = rt_link::Request::new().op_dellink_do(&link_header(0, 0));
        request.encode().push_ifname_bytes(name.as_bytes());
        tolerate(&[libc::ENODEV], self.0.send(&request))
    }

    /// The addresses of a device, without labels and lifetimes.
    pub fn addresses(&self, link: u32) -> io::Result<Vec<Address>> {
        let header = Ifaddrmsg {
            ifa_family: INET,
            ..Ifaddrmsg::new()
        };
        let request = rt_addr::Request::new().op_getaddr_dump(&header);
        self.0.query(&request, |(header, it)| {
            (header.ifa_index == link).then_some(Address {
                peer: ipv4(it.get_address())?,
                scope: header.ifa_scope,
                ..Address::new(link, ipv4(it.get_local())?, header.ifa_prefixlen)
            })
        })
    }

    /// Adds an address unless it exists. An address with a lifetime is renewed.
    pub fn add_address(&self, address: &Address) -> io::Result<()> {
        tolerate(&[libc::EEXIST], self.0.send(&address.request()))
    }

    /// Deletes an address, if it exists.
    pub fn delete_address(&self, address: &Address) -> io::Result<()> {
        let deleted = self
            .0
            .send_as(libc::RTM_DELADDR, address.request().payload());
        tolerate(&[libc::EADDRNOTAVAIL, libc::ENODEV], deleted)
    }

    /// The routes through a device.
    pub fn routes(&self, link: u32) -> io::Result<Vec<Route>> {
        let header = Rtmsg {
            rtm_family: INET,
            ..Rtmsg::new()
        };
        let request = rt_route::Request::new().op_getroute_dump(&header);
        self.0.query(&request, |(header, it)| {
            (header.rtm_table == libc::RT_TABLE_MAIN && it.get_oif().ok()? == link).then(|| Route {
                link,
                destination: ipv4(it.get_dst()).unwrap_or(Ipv4Addr::UNSPECIFIED),
                prefix: header.rtm_dst_len,
                gateway: ipv4(it.get_gateway()),
                source: ipv4(it.get_prefsrc()),
                protocol: header.rtm_protocol,
            })
        })
    }

    /// Adds a route unless an equal one exists. It never replaces another program's route.
    pub fn add_route(&self, route: &Route) -> io::Result<()> {
        tolerate(&[libc::EEXIST], self.0.send(&route.request()))
    }

    /// Deletes a route, if it exists.
    pub fn delete_route(&self, route: &Route) -> io::Result<()> {
        tolerate(
            &[libc::ESRCH],
            self.0
                .send_as(libc::RTM_DELROUTE, route.request().payload()),
        )
    }
}

impl Address {
    /// A permanent address with global scope.
    pub fn new(link: u32, local: Ipv4Addr, prefix: u8) -> Self {
        Self {
            link,
            local,
            peer: local,
            prefix,
            scope: libc::RT_SCOPE_UNIVERSE,
            label: None,
            lifetime_seconds: None,
        }
    }

    fn request(&self) -> impl NetlinkRequest {
        let header = Ifaddrmsg {
            ifa_family: INET,
            ifa_prefixlen: self.prefix,
            ifa_flags: 0,
            ifa_scope: self.scope,
            ifa_index: self.link,
        };
        let mut request = rt_addr::Request::new().set_create();
        if self.lifetime_seconds.is_some() {
            request = request.set_replace();
        }
        let mut request = request.op_newaddr_do(&header);
        request
            .encode()
            .push_local(self.local.into())
            .push_address(self.peer.into());
        if let Some(label) = &self.label {
            request.encode().push_label_bytes(label.as_bytes());
        }
        if let Some(seconds) = self.lifetime_seconds {
            request.encode().push_cacheinfo(IfaCacheinfo {
                ifa_prefered: seconds,
                ifa_valid: seconds,
                ..IfaCacheinfo::new()
            });
        }
        request
    }
}

impl Route {
    /// A route to a subnet on the link.
    pub fn new(link: u32, destination: Ipv4Addr, prefix: u8) -> Self {
        Self {
            link,
            destination,
            prefix,
            gateway: None,
            source: None,
            protocol: libc::RTPROT_BOOT,
        }
    }

    /// The default route.
    pub fn via(link: u32, gateway: Ipv4Addr) -> Self {
        Self {
            gateway: Some(gateway),
            ..Self::new(link, Ipv4Addr::UNSPECIFIED, 0)
        }
    }

    fn request(&self) -> impl NetlinkRequest {
        let (rtm_scope, rtm_flags) = match self.gateway {
            Some(_) => (libc::RT_SCOPE_UNIVERSE, RTNH_F_ONLINK),
            None => (libc::RT_SCOPE_LINK, 0),
        };
        let header = Rtmsg {
            rtm_family: INET,
            rtm_dst_len: self.prefix,
            rtm_table: libc::RT_TABLE_MAIN,
            rtm_protocol: self.protocol,
            rtm_type: libc::RTN_UNICAST,
            rtm_scope,
            rtm_flags,
            ..Rtmsg::new()
        };
        let mut request = rt_route::Request::new()
            .set_create()
            .op_newroute_do(&header);
        request
            .encode()
            .push_dst(self.destination.into())
            .push_oif(self.link);
        if let Some(gateway) = self.gateway {
            request.encode().push_gateway(gateway.into());
        }
        if let Some(source) = self.source {
            request.encode().push_prefsrc(source.into());
        }
        request
    }
}

/// Opens a non-blocking socket that becomes readable when an IPv4 or IPv6 address changes.
pub fn address_changes() -> io::Result<OwnedFd> {
    // The library's multicast socket hides its descriptor, so an event loop cannot poll it.
    let groups = libc::RTMGRP_IPV4_IFADDR | libc::RTMGRP_IPV6_IFADDR;
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = rustix::net::socket_with(AddressFamily::NETLINK, SocketType::RAW, flags, None)?;
    rustix::net::bind(&socket, &SocketAddrNetlink::new(0, groups as u32))?;
    Ok(socket)
}

/// A header that sets `flags`, and leaves the other flags unchanged.
fn link_header(index: u32, flags: u32) -> Ifinfomsg {
    Ifinfomsg {
        ifi_index: index as i32,
        ifi_flags: flags,
        ifi_change: flags,
        ..Ifinfomsg::new()
    }
}

fn new_link(name: &str) -> OpNewlinkDo<'static> {
    let mut request = rt_link::Request::new()
        .set_create()
        .set_excl()
        .op_newlink_do(&link_header(0, 0));
    request.encode().push_ifname_bytes(name.as_bytes());
    request
}

fn ipv4<E>(attribute: Result<IpAddr, E>) -> Option<Ipv4Addr> {
    match attribute.ok()? {
        IpAddr::V4(address) => Some(address),
        IpAddr::V6(_) => None,
    }
}
