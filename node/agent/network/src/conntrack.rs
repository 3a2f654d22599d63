//! Deletes flows from the kernel's connection tracking table.

use std::io;

use shoal_api::network::Transport;
pub use shoal_netlink::conntrack::Flow;

/// Deletes the IPv4 TCP and UDP flows that match.
///
/// # Errors
/// The kernel lacks `nf_conntrack_netlink`, or the process lacks `CAP_NET_ADMIN`.
pub fn delete(mut matches: impl FnMut(Transport, Flow) -> bool) -> io::Result<()> {
    shoal_netlink::conntrack::delete(|protocol, flow| match protocol {
        libc::IPPROTO_TCP => matches(Transport::Tcp, flow),
        libc::IPPROTO_UDP => matches(Transport::Udp, flow),
        _ => false,
    })
}
