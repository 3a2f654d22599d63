//! Finds agents and frameworks by id, or by name if that is unique.

use http::StatusCode;
use shoal_api::{AgentId, FrameworkId};
use shoal_auth::authorize::Sight;
use shoal_http::reply::{self, Reply};
use shoal_master::State;
use shoal_serve_core::visibility::Seen;

/// The agent of that id or name.
///
/// # Errors
/// 404 if there is none, 409 if there are several.
pub fn agent_named(state: &State, text: &str) -> Result<AgentId, Box<Reply>> {
    let agents = || state.offers.agents();
    if let Some((id, _)) = agents().find(|(id, _)| id.to_string() == text) {
        return Ok(id);
    }
    let named = agents().filter(|(_, row)| row.info.name.as_str() == text);
    only("agent", text, named.map(|(id, _)| id).collect())
}

/// The agent of that id or name, also if it is down with its machine; or one that is gone, by its id.
///
/// # Errors
/// As [`agent_named`].
pub fn agent_named_or_gone(state: &State, text: &str) -> Result<AgentId, Box<Reply>> {
    let offers = &state.offers;
    if let Ok(id) = text.parse()
        && (offers.is_gone(id) || offers.is_down(id))
    {
        return Ok(id);
    }
    let down = offers.down_agents();
    let down = down.filter(|(_, row)| row.name.as_str() == text);
    let down: Vec<AgentId> = down.map(|(id, _)| id).collect();
    let mut there = offers.agents();
    match down.is_empty() || there.any(|(_, row)| row.info.name.as_str() == text) {
        true => agent_named(state, text),
        false => only("agent", text, down),
    }
}

/// The framework of that id or name, or a removed one of that id, among those that the caller sees.
///
/// # Errors
/// 404 if there is none, 409 if there are several.
pub fn framework_named(
    state: &State,
    sight: &Sight,
    text: &str,
) -> Result<FrameworkId, Box<Reply>> {
    let offers = &state.offers;
    if let Ok(id) = FrameworkId::new(text) {
        let removed = offers.completed_frameworks().any(|(ended, _)| *ended == id);
        let exists = removed || offers.framework(&id).is_some();
        if exists && Seen::new(state, sight).framework(&id) {
            return Ok(id);
        }
    }
    let named = offers
        .frameworks()
        .filter(|(_, row)| &*row.info.name == text && sight.framework(&row.info));
    only("framework", text, named.map(|(id, _)| id.clone()).collect())
}

fn only<T: ToString>(kind: &str, text: &str, mut found: Vec<T>) -> Result<T, Box<Reply>> {
    let text: String = text.chars().take(200).collect();
    match found.len() {
        1 => Ok(found.remove(0)),
        0 => Err(Box::new(reply::problem(
            StatusCode::NOT_FOUND,
            format!("{kind} '{text}' does not exist"),
            "",
            format!("`shoal {kind}s` lists them"),
        ))),
        several => {
            let ids: Vec<String> = found.iter().map(T::to_string).collect();
            Err(Box::new(reply::problem(
                StatusCode::CONFLICT,
                format!("{several} {kind}s are named '{text}'"),
                ids.join(", "),
                "select one by its id",
            )))
        }
    }
}
