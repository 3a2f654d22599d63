//! The fields of the native format that Marathon and Chronos lack.
//!
//! They are stored as JSON inside a service's or a job's definition, so a later release can add fields.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// The native-only fields of one definition. An absent field has its default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Extension {
    /// The published ports, by the name of the port.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub ports: BTreeMap<String, Exposure>,
    /// The templates, by path.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub templates: BTreeMap<String, TemplateText>,
    /// The init steps.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub init: Vec<Step>,
    /// The pre-stop hook.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pre_stop: Option<Step>,
    /// How long that hook may run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pre_stop_timeout_ms: Option<u64>,
    /// The time between leaving the routes and stopping.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shutdown_delay_ms: Option<u64>,
    /// A job's parameters, each with its default. One without a default is required.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub parameters: BTreeMap<String, Option<String>>,
    /// The site that keeps it running without a master.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// The number of standbys of a site service.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub standby: Option<u32>,
    /// How long a member of the site must be silent before a takeover.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub takeover_after_ms: Option<u64>,
}

impl Extension {
    /// Its key in a definition.
    pub const KEY: &str = "shoal";
    /// The container of a pod to which templates and hooks apply.
    pub const MAIN: &str = "main";
}

/// How clients reach one port of a service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Exposure {
    /// The TCP port on which agents accept connections for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub publish: Option<u16>,
    /// Marathon constraints that select those agents. Empty for all.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub publish_on: Vec<Vec<String>>,
    /// The host names that an HTTP router sends to it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub hostnames: Vec<String>,
    /// Whether that router terminates TLS.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub tls: bool,
    /// Whether it is in the service's ZooKeeper serverset.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub serverset: bool,
}

impl Exposure {
    /// Whether clients find the port through Shoal.
    pub fn is_routed(&self) -> bool {
        self.publish.is_some() || !self.hostnames.is_empty() || self.serverset
    }
}

/// A template as it was written.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TemplateText {
    /// Its text, with placeholders.
    pub content: String,
    /// The permission bits of the rendered file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub mode: Option<u32>,
}

/// An init step or a hook.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Step {
    /// A shell command.
    Shell(String),
    /// A program and its arguments.
    Exec(Vec<String>),
}
