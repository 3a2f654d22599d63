//! Sessions over HTTP. A session's key is its id and its password.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::StatusCode;
use shoal_host::entropy;
use shoal_http::reply;
use shoal_kv::{Action, Caller, Close, Error, Open, limits};
use shoal_master::KvRequest;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_v1::kv::{KvOpen, KvSession, KvSessionKey};

use crate::store::{self, Served};

fn key_of(id: i64, password: &[u8]) -> String {
    format!("{id}.{}", URL_SAFE_NO_PAD.encode(password))
}

fn expired() -> Box<reply::Reply> {
    store::refusal("use the session", Error::SessionExpired)
}

pub(crate) async fn open(master: &Mailbox, caller: Caller, open: KvOpen) -> Served {
    let timeout_ms = (open.timeout_ms).clamp(
        limits::TIMEOUT_MIN.as_millis() as u32,
        limits::TIMEOUT_MAX.as_millis() as u32,
    );
    let password = entropy::bits().to_be_bytes();
    let address = caller.ids.into_iter().next().unwrap_or_default().id;
    let action = Action::Open(Open {
        timeout_ms,
        password: password.into(),
        address,
        ..Open::default()
    });
    let outcome = store::ask(master, "open a session", KvRequest::Change(action)).await?;
    let id = *outcome.sessions.first().ok_or_else(expired)?;
    Ok(reply::json(
        StatusCode::OK,
        &KvSession {
            id,
            key: key_of(id, &password),
            timeout_ms,
        },
    ))
}

/// The open session with this key, and its epoch.
pub(crate) async fn find(master: &Mailbox, key: &str) -> Served<Close> {
    let id = key
        .split('.')
        .next()
        .and_then(|id| id.parse().ok())
        .ok_or_else(expired)?;
    let kv = store::read(master).await?;
    let session = kv
        .session(id)
        .filter(|it| key_of(id, &it.password) == key)
        .ok_or_else(expired)?;
    Ok(Close {
        session: id,
        epoch: session.epoch,
    })
}

pub(crate) async fn renew(master: &Mailbox, KvSessionKey { key }: KvSessionKey) -> Served<()> {
    let touch = KvRequest::Touch(vec![find(master, &key).await?.session]);
    let outcome = store::ask(master, "renew the session", touch).await?;
    outcome.sessions.first().map(drop).ok_or_else(expired)
}

pub(crate) async fn close(master: &Mailbox, KvSessionKey { key }: KvSessionKey) -> Served<()> {
    let close = KvRequest::Change(Action::Close(find(master, &key).await?));
    store::ask(master, "close the session", close)
        .await
        .map(drop)
}
