//! What an administrator has set for one site.

/// The settings of a site. The default has every feature off.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Settings {
    /// The IPv4 address that one healthy member holds. Empty for none.
    #[prost(string, tag = "1")]
    pub floating_address: String,
    /// Whether API tokens may run local actions. Root always may.
    #[prost(bool, tag = "2")]
    pub local_tokens: bool,
    /// The limit on the downloads of all members together, in bytes per second. 0 for none.
    #[prost(uint64, tag = "3")]
    pub bandwidth: u64,
    /// When rollouts and upgrades may start, such as `02:00-05:00 Europe/Berlin`. Empty for any time.
    #[prost(string, tag = "4")]
    pub update_window: String,
}
