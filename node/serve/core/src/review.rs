//! Runs the analysis of consequences for a request, and ends the request if it is a dry run or is refused.

use std::sync::Arc;

use http::StatusCode;
use http::request::Parts;
use serde::Serialize;
use shoal_api::{NodeId, Timestamp};
use shoal_auth::authorize::{Caller, Sight};
use shoal_builtin::services::Download;
use shoal_consequences::{Change, Consents, Context, Question, Reports, analyze, questions};
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_http::query::{queries, query};
use shoal_http::reply::{self, ErrorCode, Reply};
use shoal_master::View;
use shoal_v1::consequences::{ACCEPT, ALLOW_SECOND_WRITER, DryRun, Reviewed};
use shoal_v1::responses::ErrorBody;
use shoal_v1::warning::{Class, Code, Severity, Warning};
use tokio::runtime::Handle;

use crate::downloads::{self, DownloadError};
use crate::limits::{LISTED_REFUSALS, QUESTION_TIMEOUT};
use crate::state::Api;

/// Marks a request whose path is that of a dry run.
#[derive(Clone, Copy, Debug)]
pub struct IsDryRun;

/// How a request treats its consequences.
#[derive(Clone, Debug, Default)]
pub struct Review {
    /// Whether it changes nothing, and only reports them.
    pub is_dry_run: bool,
    /// Whether a second writer of a volume is a warning, and no refusal.
    pub allows_second_writer: bool,
    /// The harms that are warnings, and no refusals.
    pub consents: Consents,
}

impl Review {
    /// Reads the options from a request.
    pub fn of(request: &Parts) -> Review {
        Review {
            is_dry_run: request.extensions.get::<IsDryRun>().is_some(),
            allows_second_writer: query(request.uri.query(), ALLOW_SECOND_WRITER).as_deref()
                == Some("true"),
            consents: Consents::named(queries(request.uri.query(), ACCEPT)),
        }
    }

    /// The consequences of a change. A refusal is among them. It can take long, so call it off the threads that serve Raft.
    pub fn findings(
        &self,
        api: &Api,
        caller: &Caller,
        view: &View,
        mut change: Change,
    ) -> Vec<Warning> {
        change.allows_second_writer = self.allows_second_writer;
        change.consents.extend(&self.consents);
        with_context(api, view, &api.policy.sight(caller), |it| {
            analyze(it, &change)
        })
    }

    /// Returns the findings of a change that may be made now.
    ///
    /// # Errors
    /// The response that ends the request: a refusal, or the result of a dry run.
    pub fn conclude(&self, findings: Vec<Warning>) -> Result<Vec<Warning>, Box<Reply>> {
        if let Some(refused) = refusal_among(&findings) {
            return Err(Box::new(refusal(&refused)));
        }
        if self.is_dry_run {
            return Err(Box::new(reply::json(StatusCode::OK, &DryRun { findings })));
        }
        count(&findings);
        let accepted = findings.iter().filter(|it| !it.consent.is_empty());
        accepted.for_each(|it| shoal_auth::audit::request::name_object(&it.consent));
        Ok(findings)
    }

    /// Analyzes a change on another thread.
    ///
    /// # Errors
    /// 503 if the node is stopping.
    pub async fn analyze(
        &self,
        api: &Arc<Api>,
        caller: &Caller,
        view: &View,
        change: Change,
    ) -> Result<Vec<Warning>, Box<Reply>> {
        let (api, caller, view) = (Arc::clone(api), caller.clone(), view.clone());
        let own = self.clone();
        let found = tokio::task::spawn_blocking(move || {
            let change = with_refusals(&api, &caller, &view, change);
            own.findings(&api, &caller, &view, change)
        });
        found
            .await
            .map_err(|error| Box::new(reply::unchanged(error.to_string(), "")))
    }

    /// [`Review::analyze`], and then [`Review::conclude`].
    ///
    /// # Errors
    /// The errors of those two methods.
    pub async fn check(
        &self,
        api: &Arc<Api>,
        caller: &Caller,
        view: &View,
        change: Change,
    ) -> Result<Vec<Warning>, Box<Reply>> {
        self.conclude(self.analyze(api, caller, view, change).await?)
    }
}

/// Asks agents whether they would start the services of a change that the caller may make. An agent that does not answer
/// in time refuses nothing. It blocks, so call it in [`tokio::task::spawn_blocking`].
pub fn with_refusals(api: &Arc<Api>, caller: &Caller, view: &View, mut change: Change) -> Change {
    let all = with_context(api, view, &api.policy.sight(caller), |it| {
        questions(it, &change)
    });
    let asking = Vec::from_iter(
        all.into_iter()
            .map(|it| tokio::spawn(refusal_of(Arc::clone(api), it))),
    );
    for task in asking {
        if let Ok(Some((asked, why))) = Handle::current().block_on(task) {
            change
                .refusals
                .entry(asked.service)
                .or_default()
                .push((asked.agent, why));
        }
    }
    change
}

async fn refusal_of(api: Arc<Api>, asked: Question) -> Option<(Question, String)> {
    let needed = [Download::Prerequisites(asked.needed.clone())];
    let request = downloads::request(
        &api,
        api.master.get()?,
        asked.agent,
        &needed,
        (Timestamp::from_nanos(0), 0),
    );
    match tokio::time::timeout(QUESTION_TIMEOUT, request)
        .await
        .ok()?
        .err()?
    {
        DownloadError::Failed(why) => Some((asked, why)),
        DownloadError::Unreachable(_) => None,
    }
}

/// Counts and describes the refusal of a change, if one of its findings forbids it.
///
/// A refusal that no consent overrides is reported alone. Otherwise the error names every consent that the change needs.
pub fn refusal_among(findings: &[Warning]) -> Option<ErrorBody> {
    let all = Vec::from_iter(
        findings
            .iter()
            .filter(|it| it.severity == Severity::Refusal),
    );
    let first = all
        .iter()
        .find(|it| it.consent.is_empty())
        .or(all.first())?;
    counter(&catalogue::REFUSED_CHANGES, &[first.class.as_str()]).increment(1);
    let mut body = ErrorBody {
        error: first.message.clone(),
        hint: first.remedy.clone(),
        ..ErrorBody::default()
    };
    let code = if !first.consent.is_empty() {
        body.accept = Vec::from_iter(all.iter().map(|it| it.consent.clone()));
        body.accept.sort();
        body.accept.dedup();
        let flags = Vec::from_iter(body.accept.iter().map(|it| format!("--accept {it}")));
        let listed = all.iter().take(LISTED_REFUSALS);
        body.error = Vec::from_iter(listed.map(|it| it.line())).join("\n");
        body.hint = format!(
            "nothing was changed; to make the change anyway, pass {} (`?accept=` in the API)",
            flags.join(" ")
        );
        ErrorCode::NeedsConsent
    } else if first.code == Code::SecondWriter {
        ErrorCode::SecondWriter
    } else {
        ErrorCode::Conflict
    };
    code.as_str().clone_into(&mut body.code);
    Some(body)
}

/// The response with the result of [`refusal_among`].
pub fn refusal(body: &ErrorBody) -> Reply {
    reply::json(StatusCode::CONFLICT, body)
}

/// The response to a change that was made.
pub fn made(result: impl Serialize, findings: Vec<Warning>) -> Reply {
    reply::json(StatusCode::OK, &Reviewed { result, findings })
}

/// Exports the counters of consequences before the first one, so that a rate sees it.
pub fn register_metrics() {
    for class in Class::MODELS {
        counter(&catalogue::CONSEQUENCES, &[class.as_str()]).increment(0);
        counter(&catalogue::REFUSED_CHANGES, &[class.as_str()]).increment(0);
    }
}

fn count(findings: &[Warning]) {
    for finding in findings
        .iter()
        .filter(|it| it.severity == Severity::Warning)
    {
        counter(&catalogue::CONSEQUENCES, &[finding.class.as_str()]).increment(1);
    }
}

/// Calls `work` with what this master knows now.
pub fn with_context<T>(
    api: &Api,
    view: &View,
    sight: &Sight,
    work: impl FnOnce(&Context<'_>) -> T,
) -> T {
    let now = shoal_host::clock::calendar();
    work(&Context::new(
        (view, now),
        sight,
        api,
        api.secrets_key(),
        &api.links,
    ))
}

impl Reports for Api {
    fn database_in(&self, node: NodeId, volume: &str) -> Option<String> {
        self.routes.database_in(node, volume)
    }

    fn has_secret_file(&self, name: &str) -> bool {
        let reports = self.routes.secret_files.by_node();
        reports
            .values()
            .any(|files| files.iter().any(|it| it == name))
    }

    fn image_volumes(&self, agent: shoal_api::AgentId, image: &str) -> Vec<String> {
        let known = &self.image_findings().running;
        let found = known.get(&(agent, image.to_owned()));
        found.cloned().unwrap_or_default()
    }
}
