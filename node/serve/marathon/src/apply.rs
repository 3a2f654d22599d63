//! `POST /shoal/v1/apply`: creates and updates services and jobs from their native definitions.
//!
//! It lives in this crate because it shares the authorization and the commit path of the Marathon and Chronos routes.

use std::collections::BTreeMap;
use std::sync::Arc;

use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use serde_json::Value;
use shoal_auth::authorize::{Action, Caller, List, Object};
use shoal_http::body;
use shoal_http::bounds::Bounds;
use shoal_http::reply::{self, Reply, ReplyBody};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::state::Api;
use shoal_serve_core::{audit, lanes, page};
use shoal_spec::apply::{Applied, Apply};
use shoal_spec::translate::{self, KeyError};

use crate::{chronos, marathon};

/// Answers a request.
pub async fn answer(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    request: Request<Incoming>,
) -> Reply {
    match apply(api, caller, master, request).await {
        Ok(applied) => reply::json(StatusCode::OK, &applied),
        Err(refusal) => *refusal,
    }
}

async fn apply(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    request: Request<Incoming>,
) -> Result<Applied, Box<Reply>> {
    let (parts, incoming) = request.into_parts();
    if parts.method != Method::POST {
        return Err(Box::new(reply::method_not_allowed("POST")));
    }
    let (action, any) = (Action::Ruled(List::RunTasks), Object::Something);
    let allowed = api.policy.authorize(caller, action, any);
    allowed.map_err(|denied| reply::forbidden(&denied))?;
    page::refuse_form(&parts.headers)?;
    let bytes = body::read_text(Bounds::DOCUMENT, &parts.headers, incoming).await;
    let bytes = bytes.map_err(|error| reply::problem(error.status(), error.to_string(), "", ""))?;
    let wanted: Apply = serde_json::from_slice(&bytes)
        .map_err(|error| invalid("invalid request", reply::excerpt(&error)))?;
    let services = translate_all("service", &wanted.service, translate::service)?;
    let jobs = translate_all("job", &wanted.job, translate::job)?;
    let lanes = translate_all("lane", &wanted.lane, |name, lane| {
        Ok(lanes::Definition {
            name: name.to_owned(),
            spec: translate::lane(name, lane)?,
            native: serde_json::to_value(lane)
                .expect("a lane is plain data")
                .to_string(),
        })
    })?;
    if wanted.indexes.is_some() && (services.len() != 1 || !jobs.is_empty()) {
        let detail = "it needs a request with exactly one service and no job";
        return Err(invalid("invalid `indexes`", detail.to_owned()));
    }
    let mut applied = Applied::default();
    if !services.is_empty() {
        let deployed = marathon::native::apply(api, caller, master, &wanted, &services).await;
        applied = deployed.map_err(in_native_form)?;
    }
    let saved = chronos::native::apply(api, caller, master, &jobs).await;
    applied.jobs = saved.map_err(in_native_form)?;
    if !lanes.is_empty() {
        wanted.lane.keys().for_each(|name| audit::name_object(name));
        applied.lanes = lanes::save(api, caller, master, &lanes).await?;
    }
    Ok(applied)
}

fn translate_all<T, U>(
    table: &str,
    objects: &BTreeMap<String, T>,
    translate: fn(&str, &T) -> Result<U, Vec<KeyError>>,
) -> Result<Vec<U>, Box<Reply>> {
    let all = objects.iter().map(|(name, object)| {
        translate(name, object).map_err(|errors| {
            audit::name_object(name);
            let errors: Vec<String> = errors.iter().map(KeyError::to_string).collect();
            let detail = reply::excerpt(&errors.join("; "));
            invalid(&format!("invalid {table} '{name:.200}'"), detail)
        })
    });
    all.collect()
}

fn invalid(error: &str, detail: String) -> Box<Reply> {
    Box::new(reply::problem(StatusCode::BAD_REQUEST, error, detail, ""))
}

/// Gives a refusal in the form of Marathon or Chronos the body that all errors of `/shoal/v1` have.
pub(crate) fn in_native_form(refusal: Box<Reply>) -> Box<Reply> {
    let ReplyBody::Whole(Some(bytes)) = refusal.body() else {
        return refusal;
    };
    let body: Value = serde_json::from_slice(bytes).unwrap_or_default();
    if body["error"].is_string() {
        return refusal;
    }
    let text = String::from_utf8_lossy(bytes);
    let (error, status) = (body["message"].as_str().unwrap_or(&text), refusal.status());
    Box::new(match body["unchanged"] == true {
        true => reply::unchanged(error, ""),
        false => reply::problem(status, error, "", ""),
    })
}
