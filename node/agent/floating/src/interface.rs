//! Finds the interface for a floating address, and assigns the address. Every call may wait for a kernel lock.
//!
//! The address is a /32 with host scope. It therefore adds no route, survives the loss of the interface's primary
//! address, and is never chosen as the source of an outgoing connection. *Source*: rtnetlink(7).

use std::io;
use std::net::Ipv4Addr;
use std::time::Duration;

use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use nix::libc;
use nix::net::if_::InterfaceFlags;
use nix::sys::socket::LinkAddr;
use rustix::thread::{CapabilitySet, capabilities};
use shoal_host::address::FLOATING_LABEL;
use shoal_netlink::route::{Address, Netlink};

/// An Ethernet interface that is up, and whose subnet contains the floating address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Interface {
    pub name: String,
    pub link: LinkAddr,
    pub floating: Ipv4Addr,
}

impl Interface {
    /// Returns the interface and whether it has the address, or the reason why this machine cannot hold it.
    pub fn find(floating: Ipv4Addr) -> Result<(Interface, bool), String> {
        let all =
            getifaddrs().map_err(|error| format!("cannot list the network interfaces: {error}"))?;
        let all: Vec<InterfaceAddress> = all.collect();
        let (mut is_assigned, mut names) = (false, Vec::new());
        for entry in &all {
            let Some((address, mask)) = subnet(entry) else {
                continue;
            };
            let (label, host) = (&entry.interface_name, floating & !mask);
            if label.ends_with(FLOATING_LABEL) {
                is_assigned |= address == floating;
            } else if address == floating {
                return Err(format!(
                    "it is an ordinary address of {label}; choose an unused one"
                ));
            } else if address & mask == floating & mask && !host.is_unspecified() && host != !mask {
                names.extend(label.split(':').next());
            }
        }
        let links = all.iter().filter_map(|entry| {
            let link = *entry.address?.as_link_addr()?;
            let has_arp = link.hatype() == libc::ARPHRD_ETHER
                && !entry.flags.contains(InterfaceFlags::IFF_NOARP);
            let is_down = !entry.flags.contains(InterfaceFlags::IFF_RUNNING);
            (has_arp && names.contains(&&*entry.interface_name)).then_some((
                is_down,
                &entry.interface_name,
                link,
            ))
        });
        let (is_down, name, link) = links
            .min_by_key(|(is_down, ..)| *is_down)
            .ok_or("it is not a host address in the subnet of any Ethernet interface")?;
        if is_down {
            return Err(format!("the link of {name} is down"));
        }
        let needed = CapabilitySet::NET_ADMIN | CapabilitySet::NET_RAW;
        if !capabilities(None).is_ok_and(|it| it.effective.contains(needed)) {
            return Err("the agent needs root, or CAP_NET_ADMIN and CAP_NET_RAW".to_owned());
        }
        Ok((
            Interface {
                name: name.clone(),
                link,
                floating,
            },
            is_assigned,
        ))
    }

    /// Adds or renews the address. The kernel removes it after `lifetime`.
    pub fn assign(&self, lifetime: Duration) -> io::Result<()> {
        Netlink::open()?.add_address(&Address {
            lifetime_seconds: Some(lifetime.as_secs() as u32),
            ..self.address()
        })
    }

    /// Removes the address, if it has Shoal's label.
    pub fn remove(&self) -> io::Result<()> {
        Netlink::open()?.delete_address(&self.address())
    }

    fn address(&self) -> Address {
        let room = libc::IFNAMSIZ - 1 - FLOATING_LABEL.len();
        Address {
            scope: libc::RT_SCOPE_HOST,
            label: Some(format!("{:.room$}{FLOATING_LABEL}", self.name)),
            ..Address::new(self.link.ifindex() as u32, self.floating, 32)
        }
    }
}

/// The IPv4 address of an entry, with its netmask.
fn subnet(entry: &InterfaceAddress) -> Option<(Ipv4Addr, Ipv4Addr)> {
    Some((
        entry.address?.as_sockaddr_in()?.ip(),
        entry.netmask?.as_sockaddr_in()?.ip(),
    ))
}
