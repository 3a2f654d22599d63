//! The host directories that the instances of services have left behind.

use crate::conditions::HOST_DIRECTORY_LEFT;
use shoal_api::ServiceId;
use shoal_api::service::ServiceKind;
use shoal_builtin::services::ServiceRow;
use shoal_master::State;
use shoal_v1::status::{Object, Problem, Severity};

use super::problem;

/// One problem for all the agents that a service has left.
pub(super) fn left(state: &State, id: &ServiceId, row: &ServiceRow) -> Option<Problem> {
    let all = state.services.left_directories(id);
    let (first, others) = all.split_first()?;
    let (from, to) = (state.agent_label(first.from), state.agent_label(first.to));
    let others = match others.len() {
        0 => String::new(),
        1 => " and 1 other agent".to_owned(),
        count => format!(" and {count} other agents"),
    };
    let remedy = match row.spec.kind == ServiceKind::Counted && row.spec.instances <= 1 {
        true => "copy the data and set `stay_on_agent = true`",
        false => "give each instance a volume",
    };
    let message = format!(
        "{id} moved from {from} to {to}, but the data in its host directory {:.200} stayed on {from}{others}; {remedy}, \
         or set `stay_on_agent = false` if it does not need the data",
        first.paths.join(", ")
    );
    let next = format!("shoal get {id}");
    Some(problem(Severity::Warning, HOST_DIRECTORY_LEFT, message, next).about(Object::service(id)))
}
