//! `GET /shoal/v1/tasks/{task}/terminal` and `agents/{agent}/terminal`: an exec session over a WebSocket. Source: RFC 6455.
//!
//! A browser cannot read the response to a failed handshake. A refusal of the command is therefore sent as the only
//! message of a successful one.

mod bridge;

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::header::{
    HeaderValue, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL,
    SEC_WEBSOCKET_VERSION, UPGRADE,
};
use http::{HeaderMap, Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use shoal_auth::authorize::Caller;
use shoal_client::exec::{Size, Terminal, Wanted};
use shoal_http::query::{queries, query};
use shoal_http::reply::{self, Reply};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::audit::RefusedWith;
use shoal_serve_core::lease::Lease;
use shoal_serve_core::responses::switching_to;
use shoal_serve_core::route::{Door, HostSession, Ours};
use shoal_serve_core::state::Api;
use shoal_serve_core::websocket::subprotocols;
use shoal_v1::responses::ErrorBody;
use shoal_v1::tasks::TerminalEnd;

use super::Call;
use super::inside;
use super::inside::{Session, Target};
use crate::limits;
use bridge::Socket;

const SUBPROTOCOL: &str = "shoal-terminal";
const VERSION: &str = "13";
const ACCEPT_SUFFIX: &[u8] = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// Where the terminal of an endpoint runs.
pub(super) fn target_of(ours: &Ours) -> Option<Target<'_>> {
    if let Ours::TaskTerminal(task) = ours {
        Some(Target::Task(task))
    } else if let Ours::OnHost(HostSession::Terminal, agent) = ours {
        Some(Target::Host(agent))
    } else {
        None
    }
}

/// Starts the command, and answers the handshake.
pub(super) async fn open(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    target: Target<'_>,
    mut request: Request<Incoming>,
) -> Reply {
    if request.method() != Method::GET {
        return reply::method_not_allowed("GET");
    }
    let mut accepted = match handshake(request.headers()) {
        Ok(accepted) => accepted,
        Err(refusal) => return *refusal,
    };
    let upgrade = hyper::upgrade::on(&mut request);
    let (parts, _body) = request.into_parts();
    let call = &Call {
        api,
        caller,
        master,
        query: parts.uri.query(),
        review: Default::default(),
        headers: &parts.headers,
        body: &[],
    };
    let begun = match wanted(call.query) {
        Ok(wanted) => {
            let body = serde_json::to_vec(&wanted).expect("a command is plain data");
            inside::begin(call, Session::Exec, target, body.into()).await
        }
        Err(refusal) => Err(refusal),
    };
    if let Err(refusal) = &begun {
        api.authenticator.count_forbidden(refusal.status());
        (accepted.extensions_mut()).insert(RefusedWith(refusal.status()));
    } else {
        target.log(Session::Exec, caller);
    }
    tokio::spawn(serve(upgrade, begun, Lease::of(api, Door::Node, caller)));
    accepted
}

async fn serve(client: OnUpgrade, begun: Result<Response<Incoming>, Box<Reply>>, lease: Lease) {
    let Ok(client) = client.await else {
        return;
    };
    let mut socket = Socket::new(TokioIo::new(client));
    let end = match begun {
        Ok(response) => match hyper::upgrade::on(response).await {
            Ok(agent) => match lease.during(socket.bridge(TokioIo::new(agent))).await {
                Some(end) => end,
                None => Some(bridge::error(
                    "the token was revoked or has expired".to_owned(),
                )),
            },
            Err(_) => Some(bridge::agent_lost()),
        },
        Err(refusal) => Some(end_of(*refusal).await),
    };
    tracing::debug!(?end, "a terminal closed");
    let _late = tokio::time::timeout(limits::TERMINAL_CLOSE, socket.close(end)).await;
}

/// An HTTP refusal as the last message.
async fn end_of(refusal: Reply) -> TerminalEnd {
    let status = refusal.status();
    let body = Limited::new(refusal.into_body(), limits::TERMINAL_REFUSAL_BYTES);
    let bytes = body.collect().await.map(|body| body.to_bytes());
    let bytes = bytes.unwrap_or_default();
    TerminalEnd::Error(serde_json::from_slice(&bytes).unwrap_or_else(|_| {
        let text = String::from_utf8_lossy(&bytes);
        ErrorBody {
            error: format!("the command was refused with status {status}"),
            detail: text.trim().to_owned(),
            code: reply::ErrorCode::of_status(status.as_u16())
                .as_str()
                .to_owned(),
            ..ErrorBody::default()
        }
    }))
}

/// The response that accepts a valid handshake.
fn handshake(headers: &HeaderMap) -> Result<Reply, Box<Reply>> {
    let is = |name, wanted: &str| {
        let value = headers.get(name).map(HeaderValue::as_bytes);
        value.is_some_and(|value| value.eq_ignore_ascii_case(wanted.as_bytes()))
    };
    let is_websocket = is(UPGRADE, "websocket") && is(SEC_WEBSOCKET_VERSION, VERSION);
    let Some(key) = headers.get(SEC_WEBSOCKET_KEY).filter(|_| is_websocket) else {
        let why = "this route needs a WebSocket handshake";
        let hint = "use the console or `shoal exec`; a proxy must pass the Upgrade header on";
        let mut refusal = reply::problem(StatusCode::UPGRADE_REQUIRED, why, "", hint);
        let version = HeaderValue::from_static(VERSION);
        refusal.headers_mut().insert(SEC_WEBSOCKET_VERSION, version);
        return Err(Box::new(refusal));
    };
    let hashed = [key.as_bytes(), ACCEPT_SUFFIX].concat();
    let accept = STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, &hashed));
    let accept = HeaderValue::try_from(accept).expect("base64 is ASCII");
    let mut accepted = switching_to("websocket");
    accepted.headers_mut().insert(SEC_WEBSOCKET_ACCEPT, accept);
    if subprotocols(headers).any(|name| name == SUBPROTOCOL) {
        let name = HeaderValue::from_static(SUBPROTOCOL);
        accepted.headers_mut().insert(SEC_WEBSOCKET_PROTOCOL, name);
    }
    Ok(accepted)
}

/// The command and the terminal in the query.
fn wanted(parameters: Option<&str>) -> Result<Wanted, Box<Reply>> {
    let number = |name, default| {
        let Some(text) = query(parameters, name) else {
            return Ok(default);
        };
        let number = text.parse().ok().filter(|number: &u16| *number > 0);
        number.ok_or_else(|| {
            let why = format!("`{name}` must be a number from 1 to 65535, not '{text:.40}'");
            Box::new(reply::problem(StatusCode::BAD_REQUEST, why, "", ""))
        })
    };
    let mut command = queries(parameters, "command");
    if command.is_empty() {
        command.push("sh".to_owned());
    }
    let terminal = Terminal {
        kind: "xterm-256color".to_owned(),
        size: Size {
            columns: number("columns", 80)?,
            rows: number("rows", 24)?,
        },
    };
    Ok(Wanted {
        command,
        terminal: Some(terminal),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_handshake_answers_the_key_and_never_repeats_the_token() {
        let mut headers = HeaderMap::new();
        for (name, value) in [
            (SEC_WEBSOCKET_PROTOCOL, "shoal-token.aHVzaA, shoal-terminal"),
            (UPGRADE, "WebSocket"),
            (SEC_WEBSOCKET_VERSION, "13"),
            // The example of RFC 6455.
            (SEC_WEBSOCKET_KEY, "dGhlIHNhbXBsZSBub25jZQ=="),
        ] {
            assert_eq!(handshake(&headers).unwrap_err().status(), 426);
            headers.insert(name, HeaderValue::from_static(value));
        }
        let accepted = handshake(&headers).unwrap();
        assert_eq!(accepted.status(), 101);
        let headers = accepted.headers();
        assert_eq!(headers[SEC_WEBSOCKET_PROTOCOL], SUBPROTOCOL);
        assert_eq!(
            headers[SEC_WEBSOCKET_ACCEPT],
            "s3pPLMBiTxaQ9kYGzzhZRbK+xOo="
        );
    }

    #[test]
    fn each_command_parameter_is_one_argument() {
        let given = wanted(Some("command=ls&command=a%20b&rows=50")).unwrap();
        assert_eq!(given.command, ["ls", "a b"]);
        let (columns, rows) = (80, 50);
        assert_eq!(given.terminal.unwrap().size, Size { columns, rows });
        assert_eq!(wanted(None).unwrap().command, ["sh"]);
        assert_eq!(wanted(Some("columns=0")).unwrap_err().status(), 400);
    }
}
