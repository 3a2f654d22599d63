//! What this workload stores in the ledger. Counters stand in for keys and for the value of the secret.

use prost::Message;
use shoal_api::job::JobName;
use shoal_api::{Command, ServiceId, Timestamp};
use shoal_builtin::services::ServiceRow;
use shoal_controllers::keys::{KeyStore, Status, Step};
use shoal_controllers::rollouts::record::Version;
use shoal_ledger::records::{Record, Records, Transaction};
use shoal_master::State;
use shoal_spec::read::Kind;

/// The definitions for all sites.
pub const ROLLOUTS: [(&str, Kind); 2] = [("/till", Kind::Service), ("audit", Kind::Job)];
/// The service that uses the secret, and publishes [`WEB_PORT`] everywhere.
pub const WEB: &str = "/portal";
/// No rollout may publish this port.
pub const WEB_PORT: u16 = 8081;

/// Whether a name is that of a rollout's service or job at a site.
pub fn is_member(name: &str) -> bool {
    let mut rests = ROLLOUTS
        .iter()
        .filter_map(|(own, _)| name.strip_prefix(own));
    rests.any(|it| it.starts_with(['/', '_']))
}

/// The services and jobs of the rollouts, with their numbers.
pub fn members(state: &State) -> impl Iterator<Item = (&str, u64)> {
    let services = state
        .services
        .services()
        .map(|(id, row)| (id.as_str(), row.number));
    let jobs = state.jobs.jobs().map(|(id, row)| (id.as_str(), row.number));
    services.chain(jobs).filter(|(name, _)| is_member(name))
}

/// Whether a service belongs to this workload.
pub fn owns(id: &ServiceId) -> bool {
    let name = id.as_str();
    name == WEB || is_member(name) || crate::cluster::transfers::DATABASES.contains(&name)
}

/// The row of [`WEB`].
pub fn web(state: &State) -> Option<&ServiceRow> {
    state.services.service(&ServiceId::new(WEB).ok()?)
}

/// The command in a version of a rollout. Each new definition has its own.
pub fn command(version: &Version) -> Option<Command> {
    Some(Command::Shell(
        version.read()?.definition["command"].as_str()?.into(),
    ))
}

/// The command of the service or the job that a rollout has at a site.
pub fn deployed(state: &State, rollout: &str, site: &str) -> Option<Command> {
    let task = if rollout.starts_with('/') {
        let id = ServiceId::new(&format!("{rollout}/{site}")).ok()?;
        &state.services.service(&id)?.spec.task
    } else {
        let name = JobName::new(&format!("{rollout}_{site}")).ok()?;
        &state.jobs.job(&name)?.spec.task
    };
    Some(task.command.clone())
}

/// The keys and the secret.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Keys {
    /// The stages that gossip keys have passed.
    #[prost(uint32, tag = "1")]
    pub stage: u32,
    /// The stage at which the requested rotations are complete.
    #[prost(uint32, tag = "2")]
    pub last_stage: u32,
    /// The generation of the current CA.
    #[prost(uint32, tag = "3")]
    pub generation: u32,
    /// The generation of the oldest trusted CA.
    #[prost(uint32, tag = "4")]
    pub oldest: u32,
    /// The version of the secret.
    #[prost(uint32, tag = "5")]
    pub secret: u32,
}

impl Record for Keys {
    const KIND: u32 = 1_001;
}

impl Keys {
    pub fn of(records: &Records) -> Keys {
        records.get("").unwrap_or_default()
    }

    pub fn change(records: &Records, change: impl FnOnce(&mut Keys)) -> Transaction {
        let (mut keys, mut transaction) = (Keys::of(records), Transaction::new(records));
        change(&mut keys);
        transaction.put("", &keys);
        transaction
    }
}

/// Stores [`Keys`]. All its CAs count as created at this time.
#[derive(Debug)]
pub struct Store(pub Timestamp);

impl KeyStore for Store {
    fn status(&self, records: &Records) -> Option<Status> {
        let keys = Keys::of(records);
        Some(Status {
            gossip_stage: (keys.stage < keys.last_stage).then(|| keys.stage.to_be_bytes().to_vec()),
            generation: keys.generation,
            created: self.0,
            trusts_earlier: keys.oldest < keys.generation,
        })
    }

    fn write(&self, step: Step, records: &Records, _: Timestamp) -> Result<Transaction, String> {
        Ok(Keys::change(records, |keys| match step {
            Step::AdvanceGossipKeys => keys.stage += 1,
            Step::RetireBefore(generation) => keys.oldest = keys.oldest.max(generation),
            Step::RotateCa => keys.generation += 1,
        }))
    }
}
