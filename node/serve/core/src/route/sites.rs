//! The routes of sites.

/// A request for the status of sites.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SiteRoute {
    /// All sites, from a master.
    List,
    /// One site, from a master.
    One(String),
    /// The site of this node's agent.
    Own,
}
