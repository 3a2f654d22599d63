//! Fault injection: the definition of a fault, the active faults, and the state that experiments observe.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use shoal_spec::model::{Duration, Size};

use crate::limits;

/// `GET` returns a [`FaultList`]. With a slash and a name, `PUT` takes a [`FaultSpec`].
pub const FAULTS_PATH: &str = "/shoal/v1/chaos/faults";
/// `POST` ends all faults.
pub const HALT_PATH: &str = "/shoal/v1/chaos/halt";
/// With a slash and a service, `GET` returns a [`ServiceHealth`].
pub const HEALTH_PATH: &str = "/shoal/v1/chaos/health";
/// `GET` returns [`Invariants`].
pub const INVARIANTS_PATH: &str = "/shoal/v1/chaos/invariants";

/// Declares an enum of words, with the list of all and the word of each.
macro_rules! words {
    ($(#[$meta:meta])* pub enum $name:ident { $($(#[$doc:meta])* $variant:ident = $word:literal,)* }) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
        $(#[$meta])*
        pub enum $name { $($(#[$doc])* #[serde(rename = $word)] $variant,)* }

        impl $name {
            /// All values.
            pub const ALL: &[$name] = &[$($name::$variant),*];

            /// Its word in JSON.
            pub fn as_str(self) -> &'static str {
                match self { $($name::$variant => $word,)* }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(self.as_str())
            }
        }
    };
}
pub(crate) use words;

words! {
    /// What a fault does.
    pub enum FaultAction {
        /// Sends SIGKILL to tasks, or to the process of a node. A node needs `supervised`, and its tasks keep running.
        Kill = "kill",
        /// Stops the processes of tasks, or the process of a node, with SIGSTOP.
        Pause = "pause",
        /// Pauses a node and kills its tasks, like a machine that loses power.
        Outage = "outage",
        /// Drops all packets between nodes and their peers.
        Partition = "partition",
        /// Drops a share of those packets.
        Loss = "loss",
        /// Delays the packets that nodes send to their peers.
        Delay = "delay",
        /// Runs busy loops in the cgroups of tasks.
        Cpu = "cpu",
        /// Allocates memory in the cgroups of tasks.
        Memory = "memory",
        /// Writes a file into the sandboxes of tasks.
        Disk = "disk",
    }
}

words! {
    /// What a fault hits.
    pub enum FaultTarget {
        /// Instances of services, each with all its tasks.
        Tasks = "tasks",
        /// Agents.
        Agents = "agents",
        /// Sites, each with all its agents.
        Sites = "sites",
        /// Voting masters.
        Masters = "masters",
        /// The leading master.
        Leader = "leader",
        /// Voting masters other than the leader.
        Followers = "followers",
    }
}

impl FaultTarget {
    /// Whether it selects among the masters.
    pub fn is_master(self) -> bool {
        matches!(
            self,
            FaultTarget::Masters | FaultTarget::Leader | FaultTarget::Followers
        )
    }
}

words! {
    /// The packets that a network fault affects, seen from its targets.
    pub enum FaultDirection {
        /// Those that they send and those that they receive.
        Both = "both",
        /// Those that they receive.
        In = "in",
        /// Those that they send.
        Out = "out",
    }
}

/// The definition of a fault. The filters `service`, `site`, `attribute` and `nodes` combine.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, expecting = "a table")]
pub struct FaultSpec {
    /// What it does.
    pub action: FaultAction,
    /// What it hits.
    pub target: FaultTarget,
    /// Only the instances of this service, or the agents or sites that run one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// Only in this site.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// Only on agents with this attribute, as `NAME:VALUE`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attribute: Option<String>,
    /// Only on the nodes with these names.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// Groups agents by this attribute, such as `rack`, and hits whole groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group_by: Option<String>,
    /// How many of the matching targets or groups it hits. The default is 1, or all of them if `nodes` is set.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub count: Option<u32>,
    /// The same as a percentage from 1 to 100, rounded up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub percent: Option<u32>,
    /// The same seed selects the same targets from the same candidates. Random by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seed: Option<u32>,
    /// Its time limit, from 1 second to 1 hour. The default is 30 seconds, or 1 second for `kill`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duration: Option<Duration>,
    /// For network faults, the other side: `masters`, `agents`, `site:NAME` or node names. The default is all other
    /// nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub peers: Vec<String>,
    /// For `partition` and `loss`. The default is `both`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub direction: Option<FaultDirection>,
    /// For `loss`: the percentage of packets to drop, from 1 to 100.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<u32>,
    /// For `delay`: the added latency, at most 10 seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latency: Option<Duration>,
    /// For `cpu`: the number of busy threads in each task. The default is 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workers: Option<u32>,
    /// For `memory` and `disk`: the amount for each task.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<Size>,
    /// Exceeds the blast-radius limit. Only an admin may.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub override_limit: bool,
}

impl FaultSpec {
    /// A fault with all defaults.
    pub fn new(action: FaultAction, target: FaultTarget) -> FaultSpec {
        FaultSpec {
            action,
            target,
            service: None,
            site: None,
            attribute: None,
            nodes: Vec::new(),
            group_by: None,
            count: None,
            percent: None,
            seed: None,
            duration: None,
            peers: Vec::new(),
            direction: None,
            loss: None,
            latency: None,
            workers: None,
            size: None,
            override_limit: false,
        }
    }

    /// Its time limit, or the default.
    pub fn time_limit(&self) -> Duration {
        let default = if self.action == FaultAction::Kill {
            1_000
        } else {
            30_000
        };
        self.duration.unwrap_or(Duration(default))
    }

    /// Checks that its keys fit together and are in range.
    ///
    /// # Errors
    /// The first problem.
    pub fn validate(&self) -> Result<(), String> {
        use FaultAction::{Cpu, Delay, Disk, Loss, Memory, Outage, Partition};
        let (action, target) = (self.action, self.target);
        let is_network = matches!(action, Partition | Loss | Delay);
        if target == FaultTarget::Tasks && (is_network || action == Outage) {
            return Err(format!(
                "`{action}` cannot hit tasks; choose a target such as `agents`"
            ));
        }
        if target != FaultTarget::Tasks && matches!(action, Cpu | Memory | Disk) {
            return Err(format!("`{action}` hits only tasks"));
        }
        let on_agents = !target.is_master();
        for (key, is_set, applies, is_required) in [
            ("service", self.service.is_some(), on_agents, false),
            ("site", self.site.is_some(), on_agents, false),
            ("attribute", self.attribute.is_some(), on_agents, false),
            (
                "group_by",
                self.group_by.is_some(),
                target == FaultTarget::Agents,
                false,
            ),
            ("peers", !self.peers.is_empty(), is_network, false),
            (
                "direction",
                self.direction.is_some(),
                matches!(action, Partition | Loss),
                false,
            ),
            ("loss", self.loss.is_some(), action == Loss, true),
            ("latency", self.latency.is_some(), action == Delay, true),
            ("workers", self.workers.is_some(), action == Cpu, false),
            (
                "size",
                self.size.is_some(),
                matches!(action, Memory | Disk),
                true,
            ),
        ] {
            if is_set && !applies {
                return Err(format!("`{key}` does not apply to `{action} {target}`"));
            } else if !is_set && applies && is_required {
                return Err(format!("`{action}` needs `{key}`"));
            }
        }
        self.validate_values()
    }

    fn validate_values(&self) -> Result<(), String> {
        let outside = |value: Option<u32>, most: u32| value.is_some_and(|it| it == 0 || it > most);
        let millis = |duration: Duration| u128::from(duration.0);
        let problems = [
            (
                self.count.is_some() && self.percent.is_some(),
                "set `count` or `percent`, not both",
            ),
            (self.count == Some(0), "`count` is at least 1"),
            (outside(self.percent, 100), "`percent` is from 1 to 100"),
            (outside(self.loss, 100), "`loss` is from 1 to 100"),
            (
                outside(self.workers, limits::FAULT_WORKERS),
                "`workers` is from 1 to 256",
            ),
            (
                !(1_000..=limits::FAULT_DURATION.as_millis()).contains(&millis(self.time_limit())),
                "`duration` is from 1s to 1h",
            ),
            (
                self.latency
                    .is_some_and(|it| it.0 == 0 || millis(it) > limits::FAULT_LATENCY.as_millis()),
                "`latency` is from 1ms to 10s",
            ),
            (
                self.size.is_some_and(|it| it.0 < 1.0),
                "`size` is at least 1MiB",
            ),
            (
                self.attribute.as_ref().is_some_and(|it| !it.contains(':')),
                "`attribute` has the form NAME:VALUE",
            ),
        ];
        let problem = problems.into_iter().find(|(is_wrong, _)| *is_wrong);
        problem.map_or(Ok(()), |(_, why)| Err(why.to_owned()))
    }
}

/// A fault that is active, or that a dry run has planned.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Fault {
    /// Its name.
    pub name: String,
    /// `planned`, `active`, or `halting` while a node has not confirmed a halt.
    pub state: String,
    /// Its definition, with its seed and its duration.
    pub spec: FaultSpec,
    /// The nodes on which it acts.
    pub nodes: Vec<FaultNode>,
    /// The caller that injected it. Null for an anonymous caller.
    pub caller: Option<String>,
    /// When it was injected.
    pub started: f64,
    /// When it ends.
    pub expires: f64,
}

/// One node of a fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FaultNode {
    /// The node's name.
    pub name: String,
    /// The ids of the tasks that the fault acts on. Empty if it acts only on the node.
    pub tasks: Vec<String>,
}

/// Such as `pause tasks: web.1 on agent1`, or `partition agents: agent1, agent2`.
impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SHOWN: usize = 6;
        let nodes = self.nodes.iter().take(SHOWN);
        let nodes = nodes.map(|node| match (self.spec.target, &node.tasks[..]) {
            (_, []) => node.name.clone(),
            (FaultTarget::Tasks, [task]) => format!("{task} on {}", node.name),
            (_, [_]) => format!("{} with 1 task", node.name),
            (FaultTarget::Tasks, tasks) => format!("{} tasks on {}", tasks.len(), node.name),
            (_, tasks) => format!("{} with {} tasks", node.name, tasks.len()),
        });
        let (action, nodes) = (self.spec.action, nodes.collect::<Vec<_>>().join(", "));
        write!(f, "{action} {}: {nodes}", self.spec.target)?;
        match self.nodes.len().saturating_sub(SHOWN) {
            0 => Ok(()),
            more => write!(f, " and {more} more nodes"),
        }
    }
}

/// The active faults.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FaultList {
    /// The oldest first.
    pub faults: Vec<Fault>,
}

/// The result of a halt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Halted {
    /// The names of the faults that were active.
    pub faults: Vec<String>,
    /// The nodes that did not confirm the end of a fault. It ends there at its time limit, or when they are back.
    pub unreached: Vec<String>,
}

/// The healthy instances of a service, without those that a fault has killed, paused or isolated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ServiceHealth {
    /// The wanted number of instances.
    pub wanted: u32,
    /// The number of healthy instances.
    pub healthy: u32,
    /// Instances in a site that the masters cannot reach. They may be healthy.
    pub unobserved: u32,
    /// Whether all wanted instances are healthy.
    pub steady: bool,
}

/// Shoal's own invariants, checked on one master's copy of the ledger.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Invariants {
    /// The first invariant that does not hold. Null if all hold.
    pub violation: Option<String>,
    /// Whether this master knows a leader.
    pub has_leader: bool,
    /// The names of the agents and voting masters that are down.
    pub down: Vec<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn validate(json: &str) -> Result<(), String> {
        serde_json::from_str::<FaultSpec>(&format!("{{{json}}}"))
            .unwrap()
            .validate()
    }

    #[test]
    fn a_key_that_would_be_ignored_is_an_error() {
        for (json, part) in [
            (r#""action":"cpu","target":"agents""#, "hits only tasks"),
            (
                r#""action":"partition","target":"tasks""#,
                "cannot hit tasks",
            ),
            (
                r#""action":"pause","target":"tasks","size":"1MiB""#,
                "`size` does not apply",
            ),
            (
                r#""action":"pause","target":"leader","service":"a""#,
                "`service` does not apply",
            ),
            (r#""action":"disk","target":"tasks""#, "needs `size`"),
            (
                r#""action":"loss","target":"agents","loss":0"#,
                "from 1 to 100",
            ),
            (
                r#""action":"kill","target":"tasks","count":1,"percent":5"#,
                "not both",
            ),
            (
                r#""action":"kill","target":"tasks","attribute":"rack""#,
                "NAME:VALUE",
            ),
            (
                r#""action":"kill","target":"tasks","duration":"61m""#,
                "from 1s to 1h",
            ),
        ] {
            let error = validate(json).unwrap_err();
            assert!(error.contains(part), "{json}: {error}");
        }
        assert_eq!(
            validate(r#""action":"outage","target":"agents","group_by":"rack","duration":"1h""#),
            Ok(())
        );
    }
}
