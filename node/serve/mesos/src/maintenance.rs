//! Maintenance of machines: Mesos' endpoints of version 0, and the calls of version 1.

use std::sync::Arc;

use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use shoal_auth::authorize::{Caller, List, Sight};
use shoal_http::reply::{self, Reply};
use shoal_master::{Request as Asked, State};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_mesos::codec::Codec;
use shoal_mesos::maintenance::{self, MachineEntry};
use shoal_mesos::proto::v1::maintenance::{ClusterStatus, Schedule};
use shoal_mesos::proto::v1::master::Call;
use shoal_mesos::proto::v1::master::call::Type;
use shoal_offers::{MachineMode, MaintenanceOrder};
use shoal_serve_core::listing::{self, answers};
use shoal_serve_core::responses::{self, not_allowed};
use shoal_serve_core::route::Maintenance;
use shoal_serve_core::state::Api;

use crate::roles;

/// `/maintenance/schedule`, `/maintenance/status`, `/machine/down` and `/machine/up`.
pub async fn answer(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    which: Maintenance,
    methods: &[&str],
    request: Request<Incoming>,
) -> Reply {
    let (parts, incoming) = request.into_parts();
    let reads = methods[0] == "GET" && matches!(parts.method, Method::GET | Method::HEAD);
    if reads {
        let view = match listing::view(master).await {
            Ok(view) => view,
            Err(refusal) => return *refusal,
        };
        let sight = api.policy.sight(caller);
        let document = match which {
            Maintenance::Status => Codec::Json.encode(&status(&view.state, &sight)),
            Maintenance::Schedule | Maintenance::Down | Maintenance::Up => {
                Codec::Json.encode(&schedule(&view.state, &sight))
            }
        };
        return listing::document(parts.uri.query(), document);
    }
    let list = match which {
        Maintenance::Schedule => List::UpdateMaintenanceSchedules,
        Maintenance::Down => List::StartMaintenances,
        Maintenance::Up => List::StopMaintenances,
        Maintenance::Status => return not_allowed(methods, &parts.method),
    };
    if parts.method != Method::POST {
        return not_allowed(methods, &parts.method);
    }
    let bytes = match roles::change(api, caller, list, &parts.headers, incoming).await {
        Ok(bytes) => bytes,
        Err(refusal) => return *refusal,
    };
    let order = match which {
        Maintenance::Schedule | Maintenance::Status => {
            maintenance::windows_of_body(&bytes).map(MaintenanceOrder::Schedule)
        }
        Maintenance::Down => maintenance::machines_of_body(&bytes).map(MaintenanceOrder::Down),
        Maintenance::Up => maintenance::machines_of_body(&bytes).map(MaintenanceOrder::Up),
    };
    ask(master, order).await
}

/// Answers a call of version 1 that changes something.
pub async fn call(master: &Mailbox, call: Call) -> Reply {
    let order = match call.r#type() {
        Type::UpdateMaintenanceSchedule => {
            let update = call.update_maintenance_schedule.unwrap_or_default();
            let schedule = update.schedule.unwrap_or_default();
            maintenance::windows(&schedule).map(MaintenanceOrder::Schedule)
        }
        Type::StartMaintenance => {
            let start = call.start_maintenance.unwrap_or_default();
            let machines = maintenance::machines(&start.machines);
            Ok(MaintenanceOrder::Down(machines))
        }
        _ => {
            let stop = call.stop_maintenance.unwrap_or_default();
            let machines = maintenance::machines(&stop.machines);
            Ok(MaintenanceOrder::Up(machines))
        }
    };
    ask(master, order).await
}

async fn ask(master: &Mailbox, order: Result<MaintenanceOrder, String>) -> Reply {
    match order.inspect(crate::audit::maintenance) {
        Ok(order) => responses::changed(master.ask(Asked::Maintain(order)).await, StatusCode::OK),
        Err(why) => reply::text(StatusCode::BAD_REQUEST, why),
    }
}

/// The schedule, if the caller may see it.
pub fn schedule(state: &State, sight: &Sight) -> Schedule {
    if !sight.sees_all(List::GetMaintenanceSchedules) {
        return Schedule::default();
    }
    maintenance::schedule(&state.offers.windows())
}

/// The maintenance status of each scheduled machine, if the caller may see it.
pub fn status(state: &State, sight: &Sight) -> ClusterStatus {
    if !sight.sees_all(List::GetMaintenanceStatuses) {
        return ClusterStatus::default();
    }
    maintenance::status(state.offers.machines().map(|row| MachineEntry {
        machine: &row.machine,
        is_down: row.mode == MachineMode::Down,
        answers: answers(state, &row.machine),
    }))
}
