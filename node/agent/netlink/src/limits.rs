//! Limits of netlink requests.

/// Changes in one nftables transaction. Their acknowledgements must fit into a socket's default receive buffer.
pub const CHANGES: usize = 32;
/// Elements in one nftables transaction. Those of one set must fit into an attribute of 64 KiB.
pub const ELEMENTS: usize = 2000;
