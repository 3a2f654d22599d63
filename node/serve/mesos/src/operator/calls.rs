//! Dispatches the calls of the operator API.

use std::sync::Arc;

use http::StatusCode;
use shoal_auth::authorize::{Action, Caller, List, Object, Sight};
use shoal_http::reply::{self, Reply};
use shoal_master::{Answer, Refused, Request, View};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_mesos::codec::Codec;
use shoal_mesos::operator::answers::{self, Part};
use shoal_mesos::operator::{self, Asked};
use shoal_mesos::proto::v1::master::Call;
use shoal_mesos::proto::v1::master::call::Type;
use shoal_mesos::refusal::Refusal;
use shoal_serve_core::basics::disk_full;
use shoal_serve_core::lines::Written;
use shoal_serve_core::listing::{self, aside, with_identity};
use shoal_serve_core::moment::{self, Moment};
use shoal_serve_core::route::needs::Wanted;
use shoal_serve_core::state::Api;
use shoal_serve_core::{authorization, responses};

use super::{orders, stream};
use crate::sandboxes::Reader;
use crate::v1::{message, refused};
use crate::{logging, maintenance, roles, snapshot, teardown};

/// The ACL action and object that a call of this type needs.
pub fn wanted(kind: Type) -> Wanted {
    let list = match kind {
        Type::Unknown
        | Type::GetHealth
        | Type::GetVersion
        | Type::GetMetrics
        | Type::GetLoggingLevel
        | Type::ListFiles
        | Type::ReadFile
        | Type::GetState
        | Type::GetAgents
        | Type::GetFrameworks
        | Type::GetExecutors
        | Type::GetOperations
        | Type::GetTasks
        | Type::GetRoles
        | Type::GetWeights
        | Type::GetMaster
        | Type::Subscribe
        | Type::GetMaintenanceStatus
        | Type::GetMaintenanceSchedule
        | Type::GetQuota => return (Action::Read, Object::Something),
        Type::GetFlags => List::ViewFlags,
        Type::UpdateWeights => List::UpdateWeights,
        Type::UpdateQuota | Type::SetQuota | Type::RemoveQuota => List::UpdateQuotas,
        Type::ReserveResources => List::ReserveResources,
        Type::UnreserveResources => List::UnreserveResources,
        Type::CreateVolumes => List::CreateVolumes,
        Type::DestroyVolumes => List::DestroyVolumes,
        Type::GrowVolume | Type::ShrinkVolume => List::ResizeVolumes,
        Type::SetLoggingLevel => List::SetLogLevel,
        Type::UpdateMaintenanceSchedule => List::UpdateMaintenanceSchedules,
        Type::StartMaintenance => List::StartMaintenances,
        Type::StopMaintenance => List::StopMaintenances,
        Type::DrainAgent => List::DrainAgents,
        Type::DeactivateAgent => List::DeactivateAgents,
        Type::ReactivateAgent => List::ReactivateAgents,
        Type::MarkAgentGone => List::MarkAgentsGone,
        Type::Teardown => List::TeardownFrameworks,
    };
    // A named object is checked again once its name is known. For other calls this is the only
    // check.
    (Action::Ruled(list), Object::Something)
}

/// Answers one validated call.
pub async fn answer(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    asked: Asked<Call>,
) -> Reply {
    let Asked { codec, call } = asked;
    let of_ledger = match call.r#type() {
        Type::GetHealth if api.board.is_disk_full() => return disk_full(),
        Type::GetHealth => return message(codec, &answers::health()),
        Type::GetFlags => return message(codec, &answers::flags(&api.facts.master_flags)),
        Type::GetLoggingLevel => {
            return message(codec, &answers::logging_level(logging::level()));
        }
        Type::SetLoggingLevel => {
            let set = call.set_logging_level.unwrap_or_default();
            return logging::call(set.level(), set.duration);
        }
        Type::ListFiles | Type::ReadFile => {
            return Reader::new(api, caller, master).call(codec, call).await;
        }
        Type::GetVersion
        | Type::GetMetrics
        | Type::GetRoles
        | Type::GetWeights
        | Type::GetQuota
        | Type::GetOperations
        | Type::GetMaintenanceStatus
        | Type::GetMaintenanceSchedule
        | Type::GetMaster => None,
        Type::GetState => Some(Part::State),
        Type::GetAgents => Some(Part::Agents),
        Type::GetFrameworks => Some(Part::Frameworks),
        Type::GetExecutors => Some(Part::Executors),
        Type::GetTasks => Some(Part::Tasks),
        Type::Subscribe => return stream::subscribe(api, caller, master, codec).await,
        Type::ReserveResources
        | Type::UnreserveResources
        | Type::CreateVolumes
        | Type::DestroyVolumes
        | Type::GrowVolume
        | Type::ShrinkVolume => return operate(api, caller, master, call).await,
        Type::UpdateWeights | Type::UpdateQuota | Type::SetQuota | Type::RemoveQuota => {
            return roles::call(api, caller, master, call).await;
        }
        Type::DrainAgent | Type::DeactivateAgent | Type::ReactivateAgent | Type::MarkAgentGone => {
            return orders::answer(api, caller, master, call).await;
        }
        Type::Teardown => {
            let framework = call.teardown.unwrap_or_default().framework_id;
            let id = framework.and_then(|id| id.value).unwrap_or_default();
            return teardown::remove(api, caller, master, &id).await;
        }
        Type::UpdateMaintenanceSchedule | Type::StartMaintenance | Type::StopMaintenance => {
            return maintenance::call(master, call).await;
        }
        Type::Unknown => return not_served(call.r#type()),
    };
    let view = match listing::view(master).await {
        Ok(view) => view,
        Err(refusal) => return *refusal,
    };
    let sight = api.policy.sight(caller);
    match of_ledger {
        Some(part) => of_part(api, codec, part, view, sight).await,
        None => of_moment(api, master, codec, call.r#type(), view, sight).await,
    }
}

/// Answers a call that lists a part of the ledger.
async fn of_part(api: &Arc<Api>, codec: Codec, part: Part, view: View, sight: Sight) -> Reply {
    let scheme = api.scheme();
    let write = move || {
        let moment = Moment::new(&view.state, &sight).with_scheme(scheme);
        answers::part(part, &moment, codec)
    };
    long(codec, aside(api, write).await)
}

/// Answers a call that reads a view of the ledger, but is not a listing.
async fn of_moment(
    api: &Arc<Api>,
    master: &Mailbox,
    codec: Codec,
    kind: Type,
    view: View,
    sight: Sight,
) -> Reply {
    if kind == Type::GetRoles {
        let write = move || {
            let roles = answers::roles(&Moment::of_roles(&view.state, &sight));
            vec![codec.encode(&roles)]
        };
        return long(codec, aside(api, write).await);
    }
    let response = match kind {
        Type::GetVersion => with_identity(api, &view, answers::version),
        Type::GetMetrics => match snapshot::of_master(api, master, view).await {
            Ok(found) => answers::metrics(&found),
            Err(refusal) => return *refusal,
        },
        Type::GetQuota => answers::quota(&Moment::of_quotas(&view.state, &sight)),
        Type::GetWeights => answers::weights(&Moment::of_roles(&view.state, &sight)),
        Type::GetMaintenanceStatus => {
            answers::maintenance_status(maintenance::status(&view.state, &sight))
        }
        Type::GetMaintenanceSchedule => {
            answers::maintenance_schedule(maintenance::schedule(&view.state, &sight))
        }
        Type::GetOperations => answers::operations(moment::operations(&view.state, &sight)),
        _ => with_identity(api, &view, answers::master),
    };
    message(codec, &response)
}

/// Turns a listing that was serialized on another thread into a response.
fn long(codec: Codec, written: Result<Written, Box<Reply>>) -> Reply {
    match written {
        Ok(Written { pieces, held }) => {
            reply::pieces(StatusCode::OK, codec.media_type(), pieces, Some(held))
        }
        Err(refusal) => *refusal,
    }
}

/// Changes the reservations or volumes of an agent.
pub async fn operate(api: &Api, caller: &Caller, master: &Mailbox, call: Call) -> Reply {
    let bad = |why: String| reply::text(StatusCode::BAD_REQUEST, why);
    let (agent, change) = match operator::change(call) {
        Ok(asked) => asked,
        Err(why) => return bad(why),
    };
    shoal_auth::audit::request::name_object(&agent);
    let Ok(agent) = agent.parse() else {
        return bad(NO_AGENT.to_owned());
    };
    let policy = api.policy.for_caller(caller);
    if let Err(denied) = authorization::change(&policy, caller.principal.as_ref(), &change) {
        return reply::forbidden(&denied);
    }
    let request = Request::OperateAgent {
        agent,
        change,
        // An admin token may name any principal in a reservation or a volume.
        principal: caller.principal.clone().filter(|_| caller.grant.is_none()),
    };
    match master.ask(request).await {
        Answer::Refused(Refused::Offers(shoal_offers::Refusal::UnknownAgent(_))) => {
            bad(NO_AGENT.to_owned())
        }
        answer => responses::changed(answer, StatusCode::ACCEPTED),
    }
}

/// Source: Mesos.
const NO_AGENT: &str = "No agent found with specified ID";

fn not_served(kind: Type) -> Reply {
    refused(&Refusal::NotImplemented(format!(
        "Call '{}' is not supported: this master supports the read-only calls, SET_LOGGING_LEVEL, \
         TEARDOWN, and the calls for reservations, volumes, weights, quotas, maintenance and \
         agents",
        kind.as_str_name()
    )))
}
