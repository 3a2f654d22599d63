//! A guest on the peer port, which forwards commands to the leader and receives their outcomes.

use std::collections::BTreeMap;

use bytes::Bytes;
use shoal_api::agent::HostPort;
use shoal_api::session::{AgentMessage, Hello, MasterMessage};
use shoal_api::{AgentId, Attribute, Generation, Name, NodeId, RaftId, RequestId, Resources};
use shoal_auth::purpose::Purpose;
use shoal_host::failure::Failure;
use shoal_host::roles::NodeRoles;
use shoal_ledger::ModuleNumber;
use shoal_master::{Forwarded, LedgerCommand, LedgerMessage, Outcome};
use shoal_offers::{OffersCommand, sample};
use shoal_peer::{Connection, Identity, dial};
use tokio::task::JoinSet;

use crate::cluster::no_cluster;
use crate::tls::Tls;
pub(super) use crate::tls::failed;

/// The guest's identity, which all its connections share.
#[derive(Clone, Debug)]
pub struct Guest {
    identity: Identity,
    counter: u64,
}

impl Guest {
    /// A new guest with random ids.
    ///
    /// # Errors
    /// The kernel has no entropy.
    pub fn new() -> Result<Guest, Failure> {
        let bits = shoal_host::entropy::draw().map_err(failed)?;
        let identity = Identity {
            node: NodeId(bits),
            generation: Generation(1),
            raft: Some(RaftId((bits as u64) | 1)),
            roles: NodeRoles {
                master: true,
                agent: false,
            },
            name: Name::new("bench").expect("the name is well formed"),
            cluster: no_cluster(),
            level: Default::default(),
            trust: None,
            dev_secrets_key: None,
            address: None,
            uplink: None,
        };
        Ok(Guest {
            identity,
            counter: 0,
        })
    }

    /// Gives it a certificate, if the cluster uses TLS.
    ///
    /// # Errors
    /// The certificate cannot be stored.
    pub fn certified(mut self, tls: Option<&Tls>) -> Result<Guest, Failure> {
        tls.map_or(Ok(()), |tls| tls.certify(&mut self.identity))?;
        Ok(self)
    }

    /// The guest's node, as holder of its framework's stream.
    pub fn node(&self) -> NodeId {
        self.identity.node
    }

    /// A connection for commands.
    ///
    /// # Errors
    /// The master does not respond.
    pub async fn dial(&self, to: &HostPort) -> Result<Connection, Failure> {
        dial(&self.identity, to, Purpose::Forward)
            .await
            .map_err(failed)
    }

    /// A command under a new request id.
    pub fn command(&mut self, command: OffersCommand) -> Forwarded {
        self.encoded(LedgerCommand::Offers(command).encode())
    }

    /// Like `command`, for an encoded command.
    pub fn encoded(&mut self, (module, body): (ModuleNumber, Bytes)) -> Forwarded {
        self.counter += 1;
        let request = RequestId {
            node: self.identity.node,
            generation: self.identity.generation,
            counter: self.counter,
        };
        Forwarded {
            request,
            principal: None,
            module,
            body,
        }
    }
}

/// Encodes commands for the leader.
pub fn forward(lowest: u64, commands: Vec<Forwarded>) -> Bytes {
    let message = LedgerMessage::Forward { lowest, commands };
    Bytes::from(postcard::to_vec(&message).expect("a message can be encoded"))
}

/// The outcomes in a payload, with the counters of their commands.
pub fn outcomes(payload: &Bytes) -> Vec<(u64, Outcome)> {
    let Ok(LedgerMessage::Applied { outcomes }) = postcard::from_bytes(payload) else {
        return Vec::new();
    };
    let typed = |(request, outcome): (RequestId, Bytes)| {
        Some((request.counter, postcard::from_bytes(&outcome).ok()?))
    };
    outcomes.into_iter().filter_map(typed).collect()
}

/// Sends one command and waits for its outcome.
///
/// # Errors
/// The connection breaks.
pub async fn one(connection: &mut Connection, command: Forwarded) -> Result<Outcome, Failure> {
    let counter = command.request.counter;
    connection
        .writer
        .write(&mut vec![forward(counter, vec![command])])
        .await
        .map_err(failed)?;
    loop {
        let payload = connection.reader.next().await.map_err(failed)?;
        let payload = payload.ok_or_else(|| failed("the master closed the connection"))?;
        if let Some((_, outcome)) = outcomes(&payload)
            .into_iter()
            .find(|(of, _)| *of == counter)
        {
            return Ok(outcome);
        }
    }
}

/// How many sessions are opened at one time.
pub const OPENING: usize = 64;

/// A simulated agent. It opens a session, and runs no tasks.
#[derive(Debug)]
pub struct Played {
    /// What it presents on each connection.
    pub identity: Identity,
    hellos: u64,
    agent: Option<AgentId>,
    /// Replaces the resources of [`sample::hello`].
    pub resources: Option<Resources>,
    /// Its attributes.
    pub attributes: Vec<Attribute>,
}

impl Played {
    /// Creates an agent with a new identity.
    ///
    /// # Errors
    /// The kernel has no entropy.
    pub fn new(number: u32) -> Result<Played, Failure> {
        let bits = shoal_host::entropy::draw().map_err(failed)?;
        let identity = Identity {
            node: NodeId(bits),
            generation: Generation(1),
            raft: None,
            roles: NodeRoles {
                master: false,
                agent: true,
            },
            name: Name::new(&format!("bench-{number}")).expect("the name is well formed"),
            cluster: no_cluster(),
            level: Default::default(),
            trust: None,
            dev_secrets_key: None,
            address: None,
            uplink: None,
        };
        Ok(Played {
            identity,
            hellos: 0,
            agent: None,
            resources: None,
            attributes: Vec::new(),
        })
    }

    /// Gives it a certificate, if the cluster uses TLS.
    ///
    /// # Errors
    /// The certificate cannot be stored.
    pub async fn certified(mut self, tls: Option<Tls>) -> Result<Played, Failure> {
        let Some(tls) = tls else { return Ok(self) };
        // It waits for the disk, which must not hold up the handshakes of the others.
        let certify = move || tls.certify(&mut self.identity).map(|()| self);
        tokio::task::spawn_blocking(certify).await.map_err(failed)?
    }

    /// Opens a session with a master, and returns the connection and the agent's id.
    ///
    /// # Errors
    /// The master does not respond, or refuses the session.
    pub async fn open(&mut self, to: &HostPort) -> Result<(Connection, AgentId), Failure> {
        let mut connection = dial(&self.identity, to, Purpose::Session)
            .await
            .map_err(failed)?;
        self.hellos += 1;
        let mut hello = Hello {
            number: self.hellos,
            agent: self.agent,
            ..sample::hello(self.identity.node, &self.identity.name)
        };
        hello.info.resources = self.resources.clone().unwrap_or(hello.info.resources);
        hello.info.attributes.clone_from(&self.attributes);
        say(&mut connection, &AgentMessage::Hello(Box::new(hello))).await?;
        loop {
            match hear(&mut connection).await? {
                MasterMessage::Welcome { agent, .. } => {
                    self.agent = Some(agent);
                    return Ok((connection, agent));
                }
                MasterMessage::Refused(refusal) => return Err(failed(refusal)),
                MasterMessage::Launch { .. }
                | MasterMessage::Kill { .. }
                | MasterMessage::KillAloud { .. }
                | MasterMessage::UpdateDurable { .. }
                | MasterMessage::Forget { .. }
                | MasterMessage::Ping
                | MasterMessage::Move { .. }
                | MasterMessage::ReadFile(_)
                | MasterMessage::Words(_)
                | MasterMessage::OpenTunnel(_)
                | MasterMessage::SitePlan { .. }
                | MasterMessage::SitePlanUpdate { .. }
                | MasterMessage::TrashVolume { .. }
                | MasterMessage::TrashDiverged { .. }
                | MasterMessage::Dependencies { .. }
                | MasterMessage::LeasesGranted(_)
                | MasterMessage::RemoveVolume { .. } => {}
            }
        }
    }
}

/// Simulates agents. Each opens a session, and answers pings until its connection closes.
///
/// # Errors
/// A session is refused.
pub async fn play_agents(
    count: u32,
    masters: &[HostPort],
) -> Result<BTreeMap<u32, AgentId>, Failure> {
    play_agents_with(None, count, masters).await
}

/// Like [`play_agents`], with certificates if the cluster uses TLS.
///
/// # Errors
/// A session is refused.
pub async fn play_agents_with(
    tls: Option<&Tls>,
    count: u32,
    masters: &[HostPort],
) -> Result<BTreeMap<u32, AgentId>, Failure> {
    let mut agents = BTreeMap::new();
    let mut opening = JoinSet::new();
    for number in 0..count {
        if opening.len() == OPENING {
            let opened = opening.join_next().await.expect("some are being opened");
            agents.extend([opened.map_err(failed)??]);
        }
        let to = masters[number as usize % masters.len()].clone();
        let tls = tls.cloned();
        opening.spawn(async move {
            let mut played = Played::new(number)?.certified(tls).await?;
            let (connection, agent) = played.open(&to).await?;
            tokio::spawn(answer_pings(connection));
            Ok::<_, Failure>((number, agent))
        });
    }
    while let Some(opened) = opening.join_next().await {
        agents.extend([opened.map_err(failed)??]);
    }
    Ok(agents)
}

/// Reads every frame until the cluster closes the session. Only pings are decoded, because
/// simulated agents, unlike real ones, share the masters' CPUs.
///
/// # Errors
/// The connection breaks.
pub async fn answer_pings(mut connection: Connection) -> Result<(), Failure> {
    let ping = postcard::to_vec(&MasterMessage::Ping).map_err(failed)?;
    while let Some(payload) = connection.reader.next().await.map_err(failed)? {
        if *payload == *ping {
            say(&mut connection, &AgentMessage::Pong).await?;
        }
    }
    Ok(())
}

pub(super) async fn say(
    connection: &mut Connection,
    message: &AgentMessage,
) -> Result<(), Failure> {
    let bytes = Bytes::from(postcard::to_vec(message).map_err(failed)?);
    connection
        .writer
        .write(&mut vec![bytes])
        .await
        .map_err(failed)
}

pub(super) async fn hear(connection: &mut Connection) -> Result<MasterMessage, Failure> {
    let payload = connection.reader.next().await.map_err(failed)?;
    let payload = payload.ok_or_else(|| failed("the master closed a session"))?;
    postcard::from_bytes(&payload).map_err(failed)
}
