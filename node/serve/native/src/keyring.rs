//! Lists and changes the gossip keys of all members. Every node serves these routes.

use std::sync::Arc;

use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use shoal_api::member::Member;
use shoal_auth::key_text;
use shoal_gossip_shell::keyring::cluster::{Answers, AskError, ask};
use shoal_gossip_shell::keyring::{Change, ChangeError, Keys};
use shoal_http::body;
use shoal_http::query::query;
use shoal_http::reply::{self, Reply};
use shoal_membership::KeyId;
use shoal_serve_core::page;
use shoal_serve_core::route::KeyringRoute;
use shoal_serve_core::state::Api;
use shoal_v1::keyring::{
    ClusterKeyring, GossipKeyId, KeyUsage, KeyringFailure, KeyringMember, LocalKey, LocalKeyring,
    NewGossipKey,
};

/// Answers a request to the keyring.
pub async fn answer(api: &Api, route: KeyringRoute, request: Request<Incoming>) -> Reply {
    let Some(keys) = api.keys.get() else {
        return reply::problem(
            StatusCode::SERVICE_UNAVAILABLE,
            "this node is starting",
            "",
            "",
        );
    };
    match route {
        KeyringRoute::List if request.method() == Method::GET => {
            match query(request.uri().query(), "local").as_deref() {
                Some("true") => reply::json(StatusCode::OK, &own(keys)),
                Some(_) | None => list(keys).await,
            }
        }
        KeyringRoute::List => reply::method_not_allowed("GET"),
        KeyringRoute::Install | KeyringRoute::Use | KeyringRoute::Remove => {
            if request.method() != Method::POST {
                return reply::method_not_allowed("POST");
            }
            if let Some(refusal) = refuse_managed(keys) {
                return refusal;
            }
            let change = match change(route, request).await {
                Ok(change) => change,
                Err(refused) => return *refused,
            };
            make(keys, &change).await
        }
    }
}

/// The response to any change, if the masters manage the keys.
pub fn refuse_managed(keys: &Keys) -> Option<Reply> {
    let hint = "run `shoal cluster rotate-gossip-key`, which sends the new key over mutual TLS";
    keys.is_managed().then(|| {
        reply::problem(
            StatusCode::CONFLICT,
            ChangeError::Managed.to_string(),
            "",
            hint,
        )
    })
}

/// Lists the keys of all members.
pub async fn list(keys: &Arc<Keys>) -> Reply {
    listed(ask(keys, None).await)
}

/// The keyring of this node.
fn own(keys: &Keys) -> LocalKeyring {
    let ids = keys.ids().into_iter().enumerate();
    let rows = ids.map(|(at, id)| LocalKey {
        id,
        primary: at == 0,
    });
    LocalKeyring {
        encryption: key_text::policy(keys.secrecy().policy()).to_owned(),
        keys: rows.collect(),
    }
}

async fn change(route: KeyringRoute, request: Request<Incoming>) -> Result<Change, Box<Reply>> {
    let (parts, incoming) = request.into_parts();
    let bytes = body::read(&parts.headers, incoming).await;
    let bytes = bytes
        .map_err(|error| Box::new(reply::problem(error.status(), error.to_string(), "", "")))?;
    if !bytes.is_empty() {
        page::refuse_form(&parts.headers)?;
    }
    // The parser's message is dropped, because it may quote the key.
    let invalid = |_| bad("the body must be a JSON object with \"key\" or \"id\"".to_owned());
    let id = || -> Result<KeyId, Box<Reply>> {
        let GossipKeyId { id } = serde_json::from_slice(&bytes).map_err(invalid)?;
        key_text::parse_id(&id).map_err(bad)
    };
    match route {
        KeyringRoute::Install => {
            let NewGossipKey { key } = serde_json::from_slice(&bytes).map_err(invalid)?;
            key_text::parse(&key).map(Change::Install).map_err(bad)
        }
        KeyringRoute::Use => id().map(Change::Use),
        KeyringRoute::Remove | KeyringRoute::List => id().map(Change::Remove),
    }
}

fn bad(error: String) -> Box<Reply> {
    Box::new(reply::problem(StatusCode::BAD_REQUEST, error, "", ""))
}

/// Applies a change on all members, unless it would cut one off.
pub async fn make(keys: &Arc<Keys>, change: &Change) -> Reply {
    if matches!(change, Change::Use(_) | Change::Remove(_)) {
        match ask(keys, None).await {
            Ok(answers) => {
                if let Some(refusal) = refusal(&answers, change) {
                    return refusal;
                }
            }
            Err(error) => return unasked(error),
        }
    }
    match keys.check(change) {
        Ok(()) => listed(ask(keys, Some(change)).await),
        Err(error) => refused(&error),
    }
}

/// Refuses a change after which some members could not decrypt the gossip of others.
fn refusal(answers: &Answers, change: &Change) -> Option<Reply> {
    let silent: Vec<String> = answers.silent().map(name).collect();
    let told = |wanted: &dyn Fn(&[String]) -> bool| -> Vec<String> {
        let members = answers.members.iter().filter(|member| {
            let told = answers.told.get(&member.id);
            told.is_some_and(|told| wanted(&told.keys))
        });
        members.map(name).collect()
    };
    let (error, who, hint) = match change {
        Change::Install(_) => return None,
        Change::Use(id) => {
            let id = id.to_string();
            let without = told(&|keys| !keys.contains(&id));
            let error = format!("key {id} is not installed on every member");
            (error, without, "run `shoal keyring install` with it first")
        }
        Change::Remove(id) => {
            let id = id.to_string();
            let sealing = told(&|keys| keys.first() == Some(&id));
            let error = format!("key {id} is the primary key of some members");
            (
                error,
                sealing,
                "run `shoal keyring use` with another key first",
            )
        }
    };
    if !who.is_empty() {
        let detail = who.join(", ");
        return Some(reply::problem(StatusCode::CONFLICT, error, detail, hint));
    }
    (!silent.is_empty()).then(|| {
        reply::problem(
            StatusCode::CONFLICT,
            "some live members did not report their keys, so the change could cut them off",
            format!("no response from: {}", silent.join(", ")),
            "nothing was changed; retry when they respond or are marked as failed",
        )
    })
}

fn name(member: &Member) -> String {
    match &member.name {
        Some(name) => name.to_string(),
        None => member.id.to_string(),
    }
}

fn listed(answers: Result<Answers, AskError>) -> Reply {
    let answers = match answers {
        Ok(answers) => answers,
        Err(error) => return unasked(error),
    };
    let describe = |member: &Member| KeyringMember {
        id: member.id.to_string(),
        name: name(member),
    };
    let keys = answers
        .keys()
        .into_iter()
        .map(|(id, (members, primary))| KeyUsage {
            id: id.to_owned(),
            members,
            primary,
        });
    let failed = answers.failed().map(|(member, error)| KeyringFailure {
        member: describe(member),
        error: error.to_owned(),
    });
    let silent: Vec<KeyringMember> = answers.silent().map(describe).collect();
    let document = ClusterKeyring {
        members: answers.members.len(),
        answered: answers.members.len() - silent.len(),
        complete: answers.is_complete(),
        failed: failed.collect(),
        silent,
        keys: keys.collect(),
    };
    reply::json(StatusCode::OK, &document)
}

fn unasked(error: AskError) -> Reply {
    let (status, hint) = match error {
        AskError::Ended => (StatusCode::SERVICE_UNAVAILABLE, "try another node"),
        AskError::NotEncrypted(_) => (
            StatusCode::CONFLICT,
            "set gossip_key_file on each node; keys are sent by gossip only when \
             gossip_encryption is required on every node",
        ),
    };
    reply::problem(status, error.to_string(), "", hint)
}

fn refused(error: &ChangeError) -> Reply {
    reply::problem(
        StatusCode::CONFLICT,
        error.to_string(),
        "",
        "`shoal keyring list` lists the keys",
    )
}
