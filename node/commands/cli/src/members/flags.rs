//! The flags of the commands about members.

use std::time::Duration;

use clap::{Args, Subcommand};

use crate::flags::seconds;

/// The commands about members.
#[derive(Clone, Debug, Subcommand)]
pub enum MembersCommand {
    /// List the gossip members.
    Members(MembersFlags),
    /// Join a node to a cluster through existing members.
    Join(JoinFlags),
    /// Make a node leave the cluster gracefully and shut down.
    Leave,
    /// Mark a failed member as left.
    ForceLeave(ForceLeaveFlags),
    /// Show or change a node's tags.
    Tags(TagsFlags),
    /// Broadcast a user event to all members.
    Event(EventFlags),
    /// Send a query to members, and print their responses.
    Query(QueryFlags),
    /// Test whether all members are reachable by gossip.
    Reachability(WaitFlags),
    /// Estimate the round-trip time between two members from their network coordinates.
    Rtt(RttFlags),
    /// Stream membership events and the node's log.
    Monitor(MonitorFlags),
    /// Show a node's own view of its state.
    Info,
}

/// `shoal members`.
#[derive(Args, Clone, Debug)]
pub struct MembersFlags {
    /// Only members with this status: alive, suspect, leaving, left or failed.
    #[arg(long, value_name = "S", value_parser = ["alive", "suspect", "leaving", "left", "failed"])]
    pub status: Option<String>,
    /// Only members whose tag matches. VALUE is a regular expression for the whole value. Repeatable; all must match.
    #[arg(long, value_name = "KEY=VALUE", value_parser = condition)]
    pub tag: Vec<String>,
    /// Only masters, agents, or nodes that are neither (`member`).
    #[arg(long, value_name = "ROLE", value_parser = ["master", "agent", "member"])]
    pub role: Option<String>,
    /// Only members with this name. Repeatable.
    #[arg(long, value_name = "NAME")]
    pub name: Vec<String>,
    /// Also show the tags.
    #[arg(long)]
    pub detailed: bool,
}

/// `shoal join`.
#[derive(Args, Clone, Debug)]
pub struct JoinFlags {
    /// Gossip addresses of members. One live member is enough.
    #[arg(required = true, value_name = "HOST:PORT")]
    pub addresses: Vec<String>,
}

/// `shoal force-leave`.
#[derive(Args, Clone, Debug)]
pub struct ForceLeaveFlags {
    /// Remove the member at once, instead of listing it as left for a day.
    #[arg(long)]
    pub prune: bool,
    /// The member's name or id.
    pub member: String,
}

/// `shoal tags`.
#[derive(Args, Clone, Debug)]
pub struct TagsFlags {
    /// Set this tag. Repeatable.
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    pub set: Vec<(String, String)>,
    /// Delete this tag. Repeatable.
    #[arg(long, value_name = "KEY")]
    pub delete: Vec<String>,
}

/// `shoal event`.
#[derive(Args, Clone, Debug)]
pub struct EventFlags {
    /// Allow receivers to handle only the newest event with this name.
    #[arg(long)]
    pub coalesce: bool,
    /// The event's name.
    pub name: String,
    /// The payload. Name and payload together are limited to 1024 bytes.
    #[arg(default_value = "", hide_default_value = true)]
    pub payload: String,
}

/// `shoal query`.
#[derive(Args, Clone, Debug)]
pub struct QueryFlags {
    /// Query only the member with this name. Repeatable.
    #[arg(long, value_name = "NAME")]
    pub node: Vec<String>,
    /// Query only members whose tag matches. VALUE is a regular expression for the whole value.
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    pub tag: Vec<(String, String)>,
    /// How long to wait for responses, at most 20 s. The default depends on the cluster's size.
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    pub timeout: Option<Duration>,
    /// Also relay each response through this many other members, for lossy networks.
    #[arg(long, value_name = "N", default_value = "0", value_parser = clap::value_parser!(u8).range(0..=5))]
    pub relay: u8,
    /// The query's name.
    pub name: String,
    /// The payload.
    #[arg(default_value = "", hide_default_value = true)]
    pub payload: String,
}

/// `shoal rtt`.
#[derive(Args, Clone, Debug)]
pub struct RttFlags {
    /// A member's name or id.
    pub from: String,
    /// The other member; by default, the node that receives the request.
    pub to: Option<String>,
}

/// `shoal monitor`.
#[derive(Args, Clone, Debug)]
pub struct MonitorFlags {
    /// The log filter: a level (off, error, warn, info, debug, trace), then comma-separated TARGET=LEVEL pairs.
    /// Independent of the node's own log level.
    #[arg(long, value_name = "FILTER", default_value = "info", value_parser = filter)]
    pub log_level: String,
}

/// `shoal reachability`.
#[derive(Args, Clone, Debug)]
pub struct WaitFlags {
    /// How long to wait, at most 20 s. The default depends on the cluster's size.
    #[arg(long, value_name = "SECONDS", value_parser = seconds)]
    pub timeout: Option<Duration>,
}

fn filter(text: &str) -> Result<String, String> {
    shoal_host::telemetry::log::LogFilter::parse(text).map(|_| text.to_owned())
}

fn pair(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        Some(_) | None => Err("expected KEY=VALUE".to_owned()),
    }
}

fn condition(text: &str) -> Result<String, String> {
    pair(text).map(|_| text.to_owned())
}
