//! Alerts about agents and the tasks on them.

use shoal_catalogue as catalogue;

use super::of_agents;
use crate::alert::Alert;
use crate::query::select;

/// The alerts of this group.
pub fn alerts() -> Vec<Alert> {
    vec![
        unreachable(),
        removal_paused(),
        disconnected(),
        keeper_lost(),
        disk_full(),
        clock_untrusted(),
        tasks_wait(),
        tasks_unreachable(),
        launches_refused(),
        updates_again(),
    ]
}

fn unreachable() -> Alert {
    let agents = select(&catalogue::PROBLEM, &[("condition", "agent_disconnected")]);
    let expression = format!("max by (job, condition, object) ({agents})");
    Alert::warning("ShoalAgentsUnreachable", "3m", expression)
        .says(
            "the agent {{ $labels.object }} is unreachable",
            "Its tasks are UNREACHABLE (LOST for frameworks that are not partition-aware), and no new tasks start \
             on it. Tasks that still run are recovered when the agent returns.",
        )
        .steps(
            &[
                "`shoal status` lists the services that it affects.",
                "`shoal members`: is its node alive in the gossip?",
            ],
            &["Repair or start the machine. If it will not return, run `shoal gone AGENT`."],
        )
        .fires(
            &[(r#"shoal_problem{job="shoal",condition="agent_disconnected",object="a1",cause="agent_disconnected"}"#, "1x160")],
            &[("job", "shoal"), ("condition", "agent_disconnected"), ("object", "a1")],
        )
        .quiet(&[(r#"shoal_problem{job="shoal",condition="agent_disconnected",object="a1",cause="agent_disconnected"}"#, "1x80 stale")])
}

fn removal_paused() -> Alert {
    let paused = select(&catalogue::REMOVAL_PAUSED, &[]);
    Alert::critical(
        "ShoalAgentRemovalPaused",
        "0m",
        format!("max by (job) ({paused}) == 1"),
    )
    .says(
        "many agents disconnected at once, and agent removal is paused",
        "A network failure is more likely than the failure of all these machines, so the masters wait up to 10 \
         minutes before they mark the agents unreachable. Until then they replace only stateless instances of \
         machines that gossip reports as failed.",
    )
    .steps(
        &[
            "`shoal status`: which services are affected, and when does the wait end?",
            "`shoal members --status failed`: what do these nodes have in common?",
        ],
        &[
            "If the network has failed, repair it. The agents reconnect and keep their healthy instances.",
            "If the machines are down, run `shoal agents --end-wait` to replace their other work now. `--dry-run` \
             shows the consequences first.",
        ],
    )
    .fires(
        &[(
            r#"shoal_agent_removal_paused{job="shoal",instance="a"}"#,
            "1x160",
        )],
        &[("job", "shoal")],
    )
    .quiet(&[(
        r#"shoal_agent_removal_paused{job="shoal",instance="a"}"#,
        "0x160",
    )])
}

fn disconnected() -> Alert {
    let connected = select(&catalogue::AGENT_CONNECTED, &[]);
    Alert::warning(
        "ShoalAgentDisconnected",
        "2m",
        of_agents(&format!("{connected} == 0")),
    )
    .says(
        "the agent {{ $labels.instance }} is not connected to a master",
        "Its tasks keep running. It accepts no new tasks, and queues status updates until it reconnects.",
    )
    .steps(
        &[
            "The agent's log: which masters does it try, and how do they respond?",
            "Can this machine reach the peer addresses of the masters?",
        ],
        &["Repair the network from the agent to the masters. The agent opens the connection, so it needs no inbound port."],
    )
    .fires(
        &[
            (
                r#"shoal_agent_connected{job="shoal",instance="a"}"#,
                "0x160",
            ),
            (
                r#"shoal_node_info{job="shoal",instance="a",name="a",roles="agent"}"#,
                "1x160",
            ),
        ],
        &[("job", "shoal"), ("instance", "a")],
    )
    .quiet(&[
        (
            r#"shoal_agent_connected{job="shoal",instance="a"}"#,
            "0x160",
        ),
        (
            r#"shoal_node_info{job="shoal",instance="a",name="a",roles="master"}"#,
            "1x160",
        ),
    ])
}

fn keeper_lost() -> Alert {
    let keeper = select(&catalogue::AGENT_KEEPER, &[]);
    Alert::critical(
        "ShoalKeeperLost",
        "1m",
        of_agents(&format!("{keeper} == 0")),
    )
    .says(
        "the agent {{ $labels.instance }} cannot reach its keeper",
        "The keeper is the parent process of the tasks. Without it, the agent cannot start or stop tasks, and the \
         exit codes of running tasks are lost.",
    )
    .steps(
        &[
            "`ps` on that machine: is `shoal keeper` running?",
            "The agent's log: why can the keeper not be reached or started?",
        ],
        &["Restart the node. It starts a keeper and recovers the tasks that still run."],
    )
    .fires(
        &[
            (
                r#"shoal_agent_keeper_reached{job="shoal",instance="a"}"#,
                "0x160",
            ),
            (
                r#"shoal_node_info{job="shoal",instance="a",name="a",roles="agent"}"#,
                "1x160",
            ),
        ],
        &[("job", "shoal"), ("instance", "a")],
    )
    .quiet(&[
        (
            r#"shoal_agent_keeper_reached{job="shoal",instance="a"}"#,
            "0x100 1x60",
        ),
        (
            r#"shoal_node_info{job="shoal",instance="a",name="a",roles="agent"}"#,
            "1x160",
        ),
    ])
}

fn disk_full() -> Alert {
    let full = select(&catalogue::AGENT_DISK_FULL, &[]);
    Alert::critical("ShoalAgentDiskFull", "0m", format!("{full} == 1"))
        .says(
            "the disk of the agent {{ $labels.instance }} is full or read-only",
            "The agent is not offered and starts no tasks. Its tasks keep running, and their status updates are \
             held until the disk is writable.",
        )
        .steps(
            &[
                "`shoal doctor` on that machine: is the data directory's disk full, or not writable for the agent?",
                "`du -s DATA/agent/*`: do task sandboxes use the space, or other files?",
            ],
            &["Free disk space, or make the disk writable. The agent accepts tasks again within seconds."],
        )
        .fires(
            &[(r#"shoal_agent_disk_full{job="shoal",instance="a"}"#, "1x160")],
            &[("job", "shoal"), ("instance", "a")],
        )
        .quiet(&[(
            r#"shoal_agent_disk_full{job="shoal",instance="a"}"#,
            "1x80 0x80",
        )])
}

fn clock_untrusted() -> Alert {
    let untrusted = select(&catalogue::AGENT_CLOCK_UNTRUSTED, &[]);
    const SERIES: &str = r#"shoal_agent_clock_untrusted{job="shoal",instance="a"}"#;
    Alert::warning("ShoalAgentClockUntrusted", "5m", format!("{untrusted} == 1"))
        .says(
            "the agent {{ $labels.instance }} does not trust its clock",
            "The clock is earlier than the agent's last recorded time, or far from the clocks of other members. \
             Jobs that the agent schedules locally use its best time estimate or are held, as each job specifies.",
        )
        .steps(
            &["`shoal doctor` on that machine: how large is the clock skew?"],
            &["Synchronize the clock with chrony or systemd-timesyncd. The agent trusts it again once it agrees."],
        )
        .fires(&[(SERIES, "1x160")], &[("job", "shoal"), ("instance", "a")])
        .quiet(&[(SERIES, "1x80 0x80")])
}

fn tasks_wait() -> Alert {
    let waiting = select(&catalogue::LEDGER_TASKS, &[("state", "waiting")]);
    Alert::warning(
        "ShoalTasksWaiting",
        "10m",
        format!("max by (job) ({waiting}) > 0"),
    )
    .says(
        "tasks have been waiting for resources for 10 minutes",
        "At least one task of `shoal run` does not fit on any agent.",
    )
    .steps(
        &[
            "`shoal ps`: which tasks are waiting, and what do they request?",
            "`shoal agents`: what is free? A task must fit on a single agent.",
        ],
        &[
            "Add agents, stop unneeded tasks, or request fewer resources.",
            "Check for a framework that holds offers without using them, which blocks those resources.",
        ],
    )
    .fires(
        &[(
            r#"shoal_ledger_tasks{job="shoal",instance="a",state="waiting"}"#,
            "3x160",
        )],
        &[("job", "shoal")],
    )
    .quiet(&[
        (
            r#"shoal_ledger_tasks{job="shoal",instance="a",state="waiting"}"#,
            "0x150 3x10",
        ),
        (
            r#"shoal_ledger_tasks{job="shoal",instance="a",state="running"}"#,
            "3x160",
        ),
    ])
}

fn tasks_unreachable() -> Alert {
    let tasks = select(&catalogue::LEDGER_TASKS, &[("state", "unreachable")]);
    Alert::warning(
        "ShoalTasksUnreachable",
        "5m",
        format!("max by (job) ({tasks}) > 0"),
    )
    .says(
        "tasks are unreachable",
        "Their agents are unreachable, so the tasks may or may not be running. Each framework decides whether to \
         replace them.",
    )
    .steps(
        &["`shoal ps`: which ones, and on which agents?"],
        &["Restore the agents. If one is permanently lost, run `shoal gone`; until then its tasks stay in this state."],
    )
    .fires(
        &[(
            r#"shoal_ledger_tasks{job="shoal",instance="a",state="unreachable"}"#,
            "1x160",
        )],
        &[("job", "shoal")],
    )
    .quiet(&[(
        r#"shoal_ledger_tasks{job="shoal",instance="a",state="unreachable"}"#,
        "1x100 0x60",
    )])
}

fn launches_refused() -> Alert {
    let refused = select(&catalogue::AGENT_REFUSED, &[]);
    Alert::warning(
        "ShoalLaunchesRefused",
        "5m",
        format!("rate({refused}[5m]) > 0.1"),
    )
    .says(
        "{{ $labels.instance }} refuses to run tasks",
        "The tasks request something that the agent lacks or does not support. Their status updates give the \
         reason.",
    )
    .steps(
        &["`shoal ps --all`: the message of tasks that failed on this agent."],
        &["Correct the task definition, or the agent's configuration."],
    )
    .fires(
        &[(
            r#"shoal_agent_refused_tasks_total{job="shoal",instance="a"}"#,
            "0+3x160",
        )],
        &[("job", "shoal"), ("instance", "a")],
    )
    .quiet(&[(
        r#"shoal_agent_refused_tasks_total{job="shoal",instance="a"}"#,
        "0x100 1x60",
    )])
}

fn updates_again() -> Alert {
    let again = select(&catalogue::AGENT_UPDATES, &[("kind", "again")]);
    Alert::warning(
        "ShoalUpdatesRepeated",
        "10m",
        format!("rate({again}[5m]) > 0.5"),
    )
    .says(
        "{{ $labels.instance }} keeps retrying status updates",
        "An update is retried until it is committed. Commits are slow, or this agent's connection is.",
    )
    .steps(
        &[
            "Alerts *ShoalNoLeader* and *ShoalDiskSlow*: is one firing?",
            "Panel *Connected to a master* of the dashboard *agents*.",
        ],
        &["Resolve those alerts first. If none is firing, check this agent's network."],
    )
    .fires(
        &[(
            r#"shoal_agent_updates_sent_total{job="shoal",instance="a",kind="again"}"#,
            "0+15x160",
        )],
        &[("job", "shoal"), ("instance", "a"), ("kind", "again")],
    )
    .quiet(&[(
        r#"shoal_agent_updates_sent_total{job="shoal",instance="a",kind="first"}"#,
        "0+15x160",
    )])
}
