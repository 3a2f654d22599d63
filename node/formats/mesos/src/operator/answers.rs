//! A master's responses in the operator API.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use shoal_api::{Amount, Amounts, Value};

use super::document::{Document, Field};
use super::show;
use crate::call::constraints_to_wire;
use crate::codec::Codec;
use crate::event;
use crate::json::{Message, write};
use crate::listing::{
    FrameworkEntry, Identity, OperationEntry, Source, TaskEntry, Tasks, listed, role_entries,
};
use crate::proto::v1::master::response::{self, Type};
use crate::proto::v1::master::{Response, response::get_frameworks};
use crate::proto::v1::{self, maintenance, quota};
use crate::resources;

/// A part of the ledger that a call asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// GET_STATE: all of the following.
    State,
    /// GET_TASKS.
    Tasks,
    /// GET_EXECUTORS.
    Executors,
    /// GET_FRAMEWORKS.
    Frameworks,
    /// GET_AGENTS.
    Agents,
}

impl Part {
    /// Its response type and its field in the response.
    fn place(self) -> (Type, Field) {
        match self {
            Part::State => (Type::GetState, Field(9, "get_state")),
            Part::Tasks => (Type::GetTasks, Field(13, "get_tasks")),
            Part::Executors => (Type::GetExecutors, Field(12, "get_executors")),
            Part::Frameworks => (Type::GetFrameworks, Field(11, "get_frameworks")),
            Part::Agents => (Type::GetAgents, Field(10, "get_agents")),
        }
    }
}

/// The response to a call for a part of the ledger, in chunks.
pub fn part(part: Part, source: &dyn Source, codec: Codec) -> Vec<Bytes> {
    let mut document = Document::new(codec);
    let (kind, field) = part.place();
    document.named::<Type>(Field(1, "type"), kind.into());
    document.open(field);
    match part {
        Part::State => state(&mut document, source),
        Part::Tasks => tasks(&mut document, source),
        Part::Executors => executors(&mut document, source),
        Part::Frameworks => frameworks(&mut document, source),
        Part::Agents => agents(&mut document, source),
    }
    document.close();
    document.finish()
}

/// Writes the fields of `GetState` into the open message.
pub fn state(document: &mut Document, source: &dyn Source) {
    document.open(Field(1, "get_tasks"));
    tasks(document, source);
    document.close();
    document.open(Field(2, "get_executors"));
    executors(document, source);
    document.close();
    document.open(Field(3, "get_frameworks"));
    frameworks(document, source);
    document.close();
    document.open(Field(4, "get_agents"));
    agents(document, source);
    document.close();
}

fn tasks(document: &mut Document, source: &dyn Source) {
    let live: Vec<FrameworkEntry<'_>> = source.frameworks().collect();
    let gone: Vec<FrameworkEntry<'_>> = source.completed_frameworks().collect();
    let groups = [
        (Field(2, "tasks"), Tasks::Live),
        (Field(5, "unreachable_tasks"), Tasks::Unreachable),
        (Field(3, "completed_tasks"), Tasks::Completed),
    ];
    for (field, group) in groups {
        let all = live.iter().chain(&gone);
        let tasks = all.flat_map(|framework| source.tasks(framework.id, group));
        document.list(field, tasks.map(|entry: TaskEntry<'_>| show::task(&entry)));
    }
}

fn executors(document: &mut Document, source: &dyn Source) {
    let frameworks: Vec<FrameworkEntry<'_>> = source.frameworks().collect();
    let all = frameworks.iter();
    let all = all.flat_map(|framework| source.executors(framework.id));
    let shown = |entry: TaskEntry<'_>| response::get_executors::Executor {
        executor_info: Some(entry.executor_info()),
        agent_id: Some(show::agent_id(entry.agent)),
    };
    document.list(Field(1, "executors"), all.map(shown));
}

fn frameworks(document: &mut Document, source: &dyn Source) {
    let shown = |entry: FrameworkEntry<'_>| with_offers(&entry, source);
    document.list(Field(1, "frameworks"), source.frameworks().map(shown));
    document.list(
        Field(2, "completed_frameworks"),
        source.completed_frameworks().map(shown),
    );
}

fn with_offers(entry: &FrameworkEntry<'_>, source: &dyn Source) -> get_frameworks::Framework {
    let offers = source.offers(entry.id).filter_map(|offer| {
        let agent = source.agent_info(offer.agent)?;
        let unavailability = source.unavailability(offer.agent);
        Some(show::offer(offer, agent, unavailability, source.scheme()))
    });
    let inverse = source.inverse_offers(entry.id);
    get_frameworks::Framework {
        offers: offers.collect(),
        inverse_offers: inverse
            .map(|offer| event::inverse_offer(&offer, source.scheme()))
            .collect(),
        offer_constraints: Some(constraints_to_wire(entry.constraints)),
        ..show::framework(entry)
    }
}

fn agents(document: &mut Document, source: &dyn Source) {
    let agents = listed(source).map(|entry| show::agent(&entry));
    document.list(Field(1, "agents"), agents);
    document.list(
        Field(2, "recovered_agents"),
        std::iter::empty::<v1::AgentInfo>(),
    );
}

fn of(kind: Type) -> Response {
    Response {
        r#type: Some(kind.into()),
        ..Response::default()
    }
}

/// `GET_HEALTH`: a master that responds is healthy.
pub fn health() -> Response {
    Response {
        get_health: Some(response::GetHealth {
            healthy: Some(true),
        }),
        ..of(Type::GetHealth)
    }
}

/// GET_VERSION.
pub fn version(identity: &Identity<'_>) -> Response {
    Response {
        get_version: Some(response::GetVersion {
            version_info: Some(show::version(&identity.build)),
        }),
        ..of(Type::GetVersion)
    }
}

/// GET_FLAGS.
pub fn flags(flags: &[(&str, String)]) -> Response {
    Response {
        get_flags: Some(response::GetFlags {
            flags: show::flags(flags),
        }),
        ..of(Type::GetFlags)
    }
}

/// GET_METRICS.
pub fn metrics(metrics: &[(String, f64)]) -> Response {
    Response {
        get_metrics: Some(response::GetMetrics {
            metrics: show::metrics(metrics),
        }),
        ..of(Type::GetMetrics)
    }
}

/// GET_LOGGING_LEVEL.
pub fn logging_level(level: u32) -> Response {
    Response {
        get_logging_level: Some(response::GetLoggingLevel { level: Some(level) }),
        ..of(Type::GetLoggingLevel)
    }
}

/// LIST_FILES.
pub fn files(file_infos: Vec<v1::FileInfo>) -> Response {
    Response {
        list_files: Some(response::ListFiles { file_infos }),
        ..of(Type::ListFiles)
    }
}

/// `READ_FILE`: the size of the whole file, and the requested range.
pub fn read(size: u64, data: Vec<u8>) -> Response {
    Response {
        read_file: Some(response::ReadFile {
            size: Some(size),
            data: Some(data),
        }),
        ..of(Type::ReadFile)
    }
}

/// GET_OPERATIONS.
pub fn operations<'a>(operations: impl Iterator<Item = OperationEntry<'a>>) -> Response {
    Response {
        get_operations: Some(response::GetOperations {
            operations: operations.map(|entry| show::operation(&entry)).collect(),
        }),
        ..of(Type::GetOperations)
    }
}

/// GET_ROLES.
pub fn roles(source: &dyn Source) -> Response {
    let roles = role_entries(source);
    Response {
        get_roles: Some(response::GetRoles {
            roles: roles
                .iter()
                .map(|(name, entry)| show::role(name, entry))
                .collect(),
        }),
        ..of(Type::GetRoles)
    }
}

/// GET_WEIGHTS.
pub fn weights(source: &dyn Source) -> Response {
    let infos: Vec<v1::WeightInfo> = weight_infos(source).collect();
    let some = !infos.is_empty();
    Response {
        get_weights: some.then_some(response::GetWeights {
            weight_infos: infos,
        }),
        ..of(Type::GetWeights)
    }
}

/// The body of `/weights`.
pub fn weights_list(source: &dyn Source) -> Bytes {
    let infos: Vec<v1::WeightInfo> = weight_infos(source).collect();
    let mut out = Vec::new();
    write::list(&mut out, &infos, |out, info| info.put(out));
    Bytes::from(out)
}

pub(crate) fn weight_infos(source: &dyn Source) -> impl Iterator<Item = v1::WeightInfo> {
    source.weights().map(|(role, weight)| v1::WeightInfo {
        weight: Some(weight.as_f64()),
        role: Some(role.as_str().to_owned()),
    })
}

/// `GET_MASTER`: the leader, regardless of which master responds.
pub fn master(identity: &Identity<'_>) -> Response {
    Response {
        get_master: Some(response::GetMaster {
            master_info: identity.leader.as_ref().map(|leader| leader.info()),
            start_time: identity.leader_started.map(|started| started.as_seconds()),
            elected_time: identity.elected.map(|elected| elected.as_seconds()),
        }),
        ..of(Type::GetMaster)
    }
}

/// GET_QUOTA.
pub fn quota(source: &dyn Source) -> Response {
    Response {
        get_quota: Some(response::GetQuota {
            status: Some(quota_status(source)),
        }),
        ..of(Type::GetQuota)
    }
}

/// The body of `/quota`.
pub fn quota_list(source: &dyn Source) -> Bytes {
    Codec::Json.encode(&quota_status(source))
}

pub(crate) fn quota_status(source: &dyn Source) -> quota::QuotaStatus {
    let mut status = quota::QuotaStatus::default();
    for (role, quota) in source.quotas() {
        let scalar =
            |(name, amount): (&Arc<str>, Amount)| resources::valued(name, &Value::Scalar(amount));
        status.infos.push(quota::QuotaInfo {
            role: Some(role.as_str().to_owned()),
            principal: None,
            guarantee: quota.guarantees.iter().map(scalar).collect(),
        });
        status.configs.push(quota::QuotaConfig {
            role: Some(role.as_str().to_owned()),
            guarantees: scalars(&quota.guarantees),
            limits: scalars(&quota.limits),
        });
    }
    status
}

fn scalars(amounts: &Amounts) -> BTreeMap<String, v1::value::Scalar> {
    let scalar = |(name, amount): (&Arc<str>, Amount)| {
        let value = Some(amount.as_f64());
        (name.to_string(), v1::value::Scalar { value })
    };
    amounts.iter().map(scalar).collect()
}

/// GET_MAINTENANCE_STATUS.
pub fn maintenance_status(status: maintenance::ClusterStatus) -> Response {
    Response {
        get_maintenance_status: Some(response::GetMaintenanceStatus {
            status: Some(status),
        }),
        ..of(Type::GetMaintenanceStatus)
    }
}

/// GET_MAINTENANCE_SCHEDULE.
pub fn maintenance_schedule(schedule: maintenance::Schedule) -> Response {
    Response {
        get_maintenance_schedule: Some(response::GetMaintenanceSchedule {
            schedule: Some(schedule),
        }),
        ..of(Type::GetMaintenanceSchedule)
    }
}
