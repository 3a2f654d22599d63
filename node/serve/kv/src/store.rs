//! Reads and changes the store for an HTTP request, and turns refusals into responses.

use http::StatusCode;
use shoal_http::reply::{self, ErrorCode, Reply};
use shoal_kv::{Action, Done, Error, Kv, Outcome, Write};
use shoal_master::{KvRequest, Refused};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::{listing, responses};

/// A result, or an error response.
pub(crate) type Served<T = Reply> = Result<T, Box<Reply>>;

pub(crate) fn invalid(error: impl Into<String>) -> Box<Reply> {
    Box::new(reply::problem(StatusCode::BAD_REQUEST, error, "", ""))
}

/// `what` completes "cannot …".
pub(crate) fn refusal(what: &str, error: Error) -> Box<Reply> {
    let (status, hint) = match error {
        Error::BadArguments | Error::InvalidAcl | Error::ClientAhead => (
            StatusCode::BAD_REQUEST,
            "a path starts with `/` and has no empty names; a value has at most 1 MiB",
        ),
        Error::NoNode | Error::SessionExpired | Error::SessionMoved => (StatusCode::NOT_FOUND, ""),
        Error::NoAuth => (
            StatusCode::FORBIDDEN,
            "use a path under the token's prefix; only an admin is exempt from ACLs",
        ),
        Error::BadVersion | Error::NodeExists | Error::NoChildrenForEphemerals => {
            (StatusCode::CONFLICT, "")
        }
        Error::NotEmpty => (
            StatusCode::CONFLICT,
            "delete them first, or delete recursively",
        ),
        Error::QuotaExceeded => (
            StatusCode::INSUFFICIENT_STORAGE,
            "delete nodes, or raise `kv_quota` on every master",
        ),
        Error::ShareExceeded => (
            StatusCode::INSUFFICIENT_STORAGE,
            "delete nodes, or ask an admin to run `shoal team set PREFIX --kv-quota SIZE`",
        ),
        Error::RateExceeded => (
            StatusCode::TOO_MANY_REQUESTS,
            "try again, or raise `kv_write_rate`",
        ),
    };
    let code = match error == Error::NodeExists {
        true => ErrorCode::AlreadyExists,
        false => ErrorCode::of_status(status.as_u16()),
    };
    Box::new(reply::coded(
        code,
        status,
        format!("cannot {what:.300}: {error}"),
        "",
        hint,
    ))
}

/// The store, by a linearizable read.
pub(crate) async fn read(master: &Mailbox) -> Served<Kv> {
    read_with_level(master).await.map(|(kv, _)| kv)
}

/// The same, and the format level.
pub(crate) async fn read_with_level(master: &Mailbox) -> Served<(Kv, u32)> {
    let view = listing::read(master, "no leader can be reached").await;
    view.map(|view| (view.state.kv.clone(), view.state.level().0.into()))
        .map_err(|why| Box::new(reply::unchanged(why, "")))
}

/// The response when the ledger does not take a request.
pub(crate) fn unanswered(refused: Refused) -> Box<Reply> {
    Box::new(match refused {
        Refused::Unavailable | Refused::Busy => reply::unchanged(refused.to_string(), ""),
        Refused::NeedsLevel(_) => responses::refused(StatusCode::CONFLICT, &refused, ""),
        _ => responses::refused(responses::status_of(&refused), &refused, ""),
    })
}

pub(crate) async fn ask(master: &Mailbox, what: &str, request: KvRequest) -> Served<Outcome> {
    let outcome = master.kv(request).await.map_err(unanswered)?;
    outcome
        .refusal()
        .map_or(Ok(outcome), |error| Err(refusal(what, error)))
}

/// Commits one transaction, and returns the result of its last operation. `verb` is for the error.
pub(crate) async fn write(master: &Mailbox, verb: &str, write: Write) -> Served<Done> {
    let operations = write.transactions.iter().flat_map(|it| &it.operations);
    let paths: Vec<String> = operations.map(|it| it.path.clone()).collect();
    let what = |at: usize| format!("{verb} {}", paths.get(at).map_or("", String::as_str));
    let outcome = ask(master, &what(0), KvRequest::Change(Action::Write(write))).await?;
    let mut verdict = outcome.verdicts.into_iter().next().unwrap_or_default();
    match verdict.failure() {
        Some(error) => Err(refusal(&what(verdict.done.len()), error)),
        None => Ok(verdict.done.pop().unwrap_or_default()),
    }
}
