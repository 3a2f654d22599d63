//! Checks the node's cluster: the API, the members, their clocks and the quorum.

use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::{SystemTime, UNIX_EPOCH};

use shoal_api::ClusterId;
use shoal_api::agent::HostPort;
use shoal_cli::response::read;
use shoal_client::client::Client;
use shoal_client::target::Target;
use shoal_config::node::NodeConfig;
use shoal_disk::DataDirectory;
use shoal_gossip_shell::tags;
use shoal_host::address::parse_host_port;
use shoal_host::failure::{Exit, Failure};
use shoal_v1::lifecycle::{ClusterStatus, STATUS_PATH};
use shoal_v1::members::{ListedMember, LocalMember, MemberList};
use shoal_v1::quorum::{Leader, Quorum};

use super::data::Running;
use super::{Finding, note, ok, some, wrong};
use crate::limits::{DOCTOR_ANSWER, DOCTOR_CLOCK_SECONDS, DOCTOR_CLOCKS};

/// Queries this node if it is running, and otherwise the first other node that responds.
pub fn look(
    config: &NodeConfig,
    running: Option<Running>,
    target: &Target,
    findings: &mut Vec<Finding>,
) -> Result<(), Failure> {
    let client = match running {
        Some(_) if config.tls => target.local_node(config.http.bind)?,
        Some(_) => Client::new(&config.http.advertise.to_string())?,
        None => target.client()?,
    };
    let asked = client.each(DOCTOR_ANSWER);
    let mut failures = Vec::new();
    let answer = asked.iter().find_map(|client| {
        let answer = client
            .get("/shoal/v1/members")
            .and_then(|document| read::<MemberList>(&document));
        Some((client, answer.map_err(|it| failures.push(it)).ok()?))
    });
    let Some((client, answer)) = answer else {
        findings.push(unanswered(&client, running, failures));
        return Ok(());
    };
    let members = members(answer.members);
    if running.is_some() {
        findings.push(ok("api", format!("{} answers", config.http.advertise)));
    }
    let identity = DataDirectory::look(&config.data).ok().flatten();
    let own = identity.and_then(|identity| identity.cluster);
    let id = identity.map(|identity| identity.node.to_string());
    let refused = running.and_then(|_| name_taken_by(client));
    names(
        config,
        id.as_deref(),
        refused.as_deref(),
        &members,
        findings,
    );
    if refused.is_none() {
        gossip(config, id.as_deref(), running, &members, findings);
    }
    streams(id.as_deref(), &members, findings);
    findings.extend(full_disks(&members));
    findings.extend(confinement(client));
    if config.site.is_none() {
        quorum(client, own, &members, findings);
    }
    clocks(client, id.as_deref(), &members, findings);
    Ok(())
}

/// Only an admin of a cluster with TLS can read and change the setting.
fn confinement(client: &Client) -> Option<Finding> {
    let status: ClusterStatus = read(&client.get(STATUS_PATH).ok()?).ok()?;
    Some(match status.confine_images {
        true => ok("confinement", "agents confine every container"),
        false => note(
            "confinement",
            "root in a container without `image.confined` has all capabilities of the host",
            "run `shoal cluster confine-images on`; it restarts nothing",
        ),
    })
}

/// Why the members are unknown.
fn unanswered(client: &Client, running: Option<Running>, failures: Vec<Failure>) -> Finding {
    let is_refusal = |it: &&Failure| client.uses_tls() && it.exit != Exit::NoMaster;
    if let Some(refusal) = failures.iter().find(is_refusal) {
        let found = format!(
            "names, clocks and quorum were not checked: {}",
            refusal.error
        );
        return note("cluster", found, &refusal.hint);
    }
    let why: Vec<String> = failures.into_iter().map(|it| it.error).collect();
    match running {
        Some(_) => wrong(
            "api",
            format!(
                "the node is running, but its API does not respond: {}",
                why.join("; ")
            ),
            "its log shows what it is waiting for; restart it if the log shows nothing",
        ),
        None => note(
            "cluster",
            "no master was reached: names, clocks and quorum were not checked",
            "pass a master's address with --addr HOST:PORT",
        ),
    }
}

/// A member as the API reports it.
#[derive(Clone, Debug)]
struct Member {
    name: String,
    id: String,
    status: String,
    master: bool,
    disk_full: bool,
    http: Option<HostPort>,
    gossip: Option<SocketAddr>,
}

fn members(rows: Vec<ListedMember>) -> Vec<Member> {
    let member = |ListedMember { member, .. }| {
        let tag = |key: &str| member.tags.get(key).map_or("", String::as_str);
        Member {
            master: tag("roles").split(',').any(|role| role == "master"),
            disk_full: member.tags.contains_key(tags::DISK_FULL),
            http: parse_host_port(tag("http")).ok(),
            gossip: member.addr.parse().ok(),
            name: member.name.unwrap_or_default(),
            id: member.id,
            status: member.status,
        }
    };
    rows.into_iter().map(member).collect()
}

impl Member {
    fn lives(&self) -> bool {
        self.status == "alive"
    }

    fn is(&self, id: Option<&str>) -> bool {
        id == Some(self.id.as_str())
    }
}

/// The member whose name conflict keeps the running node out of the cluster. It is not in the
/// node's member list.
fn name_taken_by(client: &Client) -> Option<String> {
    let document = client.get("/shoal/v1/members/self").ok()?;
    read::<LocalMember>(&document).ok()?.name_taken_by
}

fn names(
    config: &NodeConfig,
    id: Option<&str>,
    refused: Option<&str>,
    members: &[Member],
    findings: &mut Vec<Finding>,
) {
    let name = config.name.as_str();
    let mut living = members.iter().filter(|member| member.lives());
    let twin = living.find(|member| member.name == name && !member.is(id));
    findings.push(match refused.or(twin.map(|twin| twin.id.as_str())) {
        Some(twin) => wrong(
            "name",
            format!("another live node, {twin}, has the name {name}"),
            "choose a different --name",
        ),
        None => ok("name", format!("{name} is unique")),
    });
}

fn gossip(
    config: &NodeConfig,
    id: Option<&str>,
    running: Option<Running>,
    members: &[Member],
    findings: &mut Vec<Finding>,
) {
    let alive = members.iter().filter(|member| member.lives());
    let (alive, others) = alive.fold((0, 0), |(all, others), member| {
        (all + 1, others + usize::from(!member.is(id)))
    });
    if running.is_some() && others == 0 && !config.join.is_empty() {
        let seeds: Vec<String> = config.join.iter().map(HostPort::to_string).collect();
        findings.push(wrong(
            "gossip",
            format!(
                "this node sees no other member, and none of {} responds",
                some(&seeds)
            ),
            "check that nodes with the same cluster label gossip there, and that UDP is open in both directions",
        ));
        return;
    }
    let gone = members.iter().filter(|member| member.status == "failed");
    let gone: Vec<&str> = gone.map(|member| member.name.as_str()).collect();
    findings.push(match gone.is_empty() {
        true => ok("gossip", format!("{alive} members are alive")),
        false => note(
            "gossip",
            format!("{alive} members are alive, failed: {}", some(&gone)),
            "restart them; no action is needed if they are permanently gone",
        ),
    });
}

/// Checks that the other members' gossip ports are reachable over TCP. Gossip uses TCP to join, to
/// synchronize, and to probe when UDP is blocked.
fn streams(id: Option<&str>, members: &[Member], findings: &mut Vec<Finding>) {
    let others = members
        .iter()
        .filter(|member| member.lives() && !member.is(id));
    let asked: Vec<(&str, SocketAddr)> = others
        .filter_map(|member| Some((member.name.as_str(), member.gossip?)))
        .take(DOCTOR_CLOCKS)
        .collect();
    if asked.is_empty() {
        return;
    }
    let mute: Vec<String> = thread::scope(|scope| {
        let reach = |address| TcpStream::connect_timeout(&address, DOCTOR_ANSWER);
        let threads: Vec<_> = asked
            .iter()
            .map(|(name, address)| (*name, *address, scope.spawn(move || reach(*address))))
            .collect();
        let told = threads.into_iter().filter_map(|(name, address, thread)| {
            let reached = thread.join().expect("connecting does not panic");
            let error = reached.err()?;
            Some(format!("{name} ({address}): {error}"))
        });
        told.collect()
    });
    findings.push(match mute.is_empty() {
        true => ok(
            "gossip tcp",
            format!("{} members are reachable", asked.len()),
        ),
        false => wrong(
            "gossip tcp",
            format!(
                "{} of {} members are unreachable: {}",
                mute.len(),
                asked.len(),
                some(&mute)
            ),
            "also open their gossip ports for TCP, which carries messages too large for UDP",
        ),
    });
}

/// The masters that cannot write their log.
fn full_disks(members: &[Member]) -> Option<Finding> {
    let full = members.iter().filter(|one| one.lives() && one.disk_full);
    let full: Vec<&str> = full.map(|member| member.name.as_str()).collect();
    (!full.is_empty()).then(|| {
        wrong(
            "master disks",
            format!("the disk is full on {}", some(&full)),
            "free space in the data directory; the master resumes by itself",
        )
    })
}

fn quorum(
    client: &Client,
    own: Option<ClusterId>,
    members: &[Member],
    findings: &mut Vec<Finding>,
) {
    let masters = members
        .iter()
        .filter(|member| member.lives() && member.master);
    let masters: Vec<&HostPort> = masters.filter_map(|member| member.http.as_ref()).collect();
    let mut why = Vec::new();
    let found = masters.iter().find_map(|master| {
        let client = client.sibling((*master).clone(), DOCTOR_ANSWER);
        let both = client.get("/shoal/v1/leader").and_then(|leader| {
            let quorum: Quorum = read(&client.get("/shoal/v1/quorum")?)?;
            Ok((read::<Leader>(&leader)?, quorum))
        });
        let failed = |failure: Failure| why.push(format!("{master}: {}", failure.error));
        both.map_err(failed).ok()
    });
    let Some((leader, quorum)) = found else {
        findings.push(match masters.is_empty() {
            true => wrong(
                "quorum",
                "no live member is a master",
                "start the masters, or join them",
            ),
            false => wrong(
                "quorum",
                format!("none of {} masters is the leader: {}", masters.len(), some(&why)),
                "a majority of the voters must be running and able to reach each other's peer ports",
            ),
        });
        return;
    };
    findings.extend(stranger(own, quorum.cluster.as_deref()));
    findings.push(super::upgrade::look(client, &masters));
    let voters = quorum.masters.iter().filter(|row| row.voter);
    let (mut count, mut away) = (0, Vec::new());
    for voter in voters {
        count += 1;
        if voter.status != "alive" {
            away.push(voter.name.as_deref().unwrap_or("an unnamed master"));
        }
    }
    let leads = leader.name;
    findings.push(match away.is_empty() {
        true => ok(
            "quorum",
            format!("{leads} is the leader, all {count} voters are alive"),
        ),
        false => wrong(
            "quorum",
            format!(
                "{leads} is the leader; of {count} voters, these are absent: {}",
                some(&away)
            ),
            "restart them, or remove a permanently lost one with `shoal quorum remove`",
        ),
    });
}

/// Reports a node whose data belongs to a different cluster than the masters. They will never admit
/// it.
fn stranger(own: Option<ClusterId>, theirs: Option<&str>) -> Option<Finding> {
    let (own, theirs) = (own?.to_string(), theirs?);
    (own != theirs).then(|| {
        wrong(
            "cluster",
            format!("this node's data belongs to cluster {own}, but these masters belong to cluster {theirs}"),
            "set --join to members of its own cluster; or stop it and move its data away, so that it starts as a \
             new node without its tasks",
        )
    })
}

/// Measures clock skew: another node's time minus the local time at the midpoint of the request.
fn clocks(client: &Client, id: Option<&str>, members: &[Member], findings: &mut Vec<Finding>) {
    let others = members
        .iter()
        .filter(|member| member.lives() && !member.is(id));
    let asked: Vec<(&str, &HostPort)> = others
        .filter_map(|member| Some((member.name.as_str(), member.http.as_ref()?)))
        .take(DOCTOR_CLOCKS)
        .collect();
    let told: Vec<(&str, Offset)> = thread::scope(|scope| {
        let threads: Vec<_> = asked
            .iter()
            .map(|(name, http)| (*name, scope.spawn(|| offset(client, http))))
            .collect();
        let told = threads.into_iter().map(|(name, thread)| {
            let offset = thread.join().expect("asking for a clock does not panic");
            Some((name, offset?))
        });
        told.flatten().collect()
    });
    let off: Vec<String> = told
        .iter()
        .filter(|(_, offset)| offset.is_certain())
        .map(|(name, offset)| format!("{name} is {:+.1} s off", offset.seconds))
        .collect();
    let worst = told.iter().map(|(_, offset)| offset.seconds.abs());
    let worst = worst.fold(0.0, f64::max);
    findings.push(match (told.len(), off.is_empty()) {
        (0, _) => note("clock", "no other member reported its time", ""),
        (count, true) => ok("clock", format!("within {worst:.3} s of {count} members")),
        (count, false) if off.len() * 2 > count => wrong(
            "clock",
            format!(
                "differs from {} of {count} members: {}",
                off.len(),
                some(&off)
            ),
            "this clock differs from most: synchronize it with chrony or systemd-timesyncd",
        ),
        (_, false) => note(
            "clock",
            format!("agrees with most, but {}", some(&off)),
            "synchronize those clocks with chrony or systemd-timesyncd",
        ),
    });
}

/// How far another clock is ahead of this one.
#[derive(Clone, Copy, Debug)]
struct Offset {
    seconds: f64,
    /// The uncertainty: half of the request's round-trip time.
    doubt: f64,
}

impl Offset {
    fn is_certain(&self) -> bool {
        self.seconds.abs() - self.doubt > DOCTOR_CLOCK_SECONDS
    }
}

fn offset(client: &Client, http: &HostPort) -> Option<Offset> {
    let now = || {
        let since = SystemTime::now().duration_since(UNIX_EPOCH);
        since.map_or(0.0, |since| since.as_secs_f64())
    };
    let before = now();
    let client = client.sibling(http.clone(), DOCTOR_ANSWER);
    // The status filter keeps the response short.
    let answer = client.get("/shoal/v1/members?status=leaving").ok()?;
    let after = now();
    Some(Offset {
        seconds: read::<MemberList>(&answer).ok()?.time - before.midpoint(after),
        doubt: (after - before) / 2.0,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::doctor::Status;
    use serde_json::json;

    #[test]
    fn data_of_another_cluster_are_told() {
        let told = |own: Option<u128>, theirs: Option<String>| {
            let finding = stranger(own.map(ClusterId), theirs.as_deref());
            finding.map(|finding| finding.status)
        };
        let name = |id| Some(ClusterId(id).to_string());
        assert_eq!(told(Some(7), name(8)), Some(Status::Wrong));
        for (own, theirs) in [(Some(7), name(7)), (None, name(7)), (Some(7), None)] {
            assert_eq!(told(own, theirs), None);
        }
    }

    #[test]
    fn a_slow_answer_is_no_wrong_clock() {
        let offset = |seconds, doubt| Offset { seconds, doubt };
        assert!(offset(-1.5, 0.1).is_certain());
        assert!(!offset(1.5, 0.9).is_certain());
    }

    #[test]
    fn a_twin_is_told() {
        let document = json!([
            {"name": "n", "addr": "", "generation": 1, "id": "1", "status": "alive", "tags": {"roles": "master,agent", "http": "a:1"}},
            {"name": "n", "addr": "", "generation": 1, "id": "2", "status": "failed", "tags": {}},
        ]);
        let members = members(read(&document).unwrap());
        assert!(members[0].master && members[0].http.is_some() && !members[1].master);
        let flags = shoal_config::settings::flags::NodeFlags::of(&["--config=", "--name", "n"]);
        let config = NodeConfig::of(shoal_config::load(&flags).unwrap().settings).unwrap();
        let told = |id, refused| {
            let mut findings = Vec::new();
            names(&config, id, refused, &members, &mut findings);
            findings[0].status
        };
        assert_eq!(told(Some("1"), None), super::super::Status::Ok);
        assert_eq!(told(Some("1"), Some("9")), super::super::Status::Wrong);
        assert_eq!(told(Some("3"), None), super::super::Status::Wrong);
        assert_eq!(told(None, None), super::super::Status::Wrong);
    }
}
