//! The Chronos API, `/v1/scheduler` and `/scheduler`, on every master.
//!
//! `shoal-chronos` defines the JSON format, and the ledger applies changes to jobs. Source:
//! Chronos.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use serde_json::{Value, json};
use shoal_api::Timestamp;
use shoal_api::job::{JobName, JobRefusal, JobRunId};
use shoal_auth::authorize::{Action, Caller, Denied, List, Object, Sight};
use shoal_builtin::extension::parameters;
use shoal_builtin::jobs::{JobRow, RunOrder, WriteMode};
use shoal_builtin::{Jobs, JobsCommand};
use shoal_chronos::{Dialect, Job, show};
use shoal_host::clock;
use shoal_http::body;
use shoal_http::bounds::Bounds;
use shoal_http::query::query;
use shoal_http::reply::{self, Reply};
use shoal_master::{Answer, Refused, View};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::responses::not_allowed;
use shoal_serve_core::route::chronos::Chronos;
use shoal_serve_core::state::Api;
use shoal_serve_core::visibility::sees;
use shoal_serve_core::{audit, authorization, changes, listing};

/// The maximum number of queued runs that one ledger entry cancels. Ours.
const DROPPED_AT_ONCE: usize = 10_000;

/// A response, or an error response that ends the request early.
type Outcome = Result<Reply, Box<Reply>>;

/// A parsed request.
struct Call<'a> {
    api: &'a Arc<Api>,
    caller: &'a Caller,
    master: &'a Mailbox,
    dialect: Dialect,
    query: Option<&'a str>,
    body: &'a [u8],
}

/// Answers a request.
pub async fn answer(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    (dialect, which): (Dialect, Chronos),
    methods: &[&str],
    request: Request<Incoming>,
) -> Reply {
    let (parts, incoming) = request.into_parts();
    let method = match parts.method {
        Method::HEAD => Method::GET,
        method => method,
    };
    if !methods.contains(&method.as_str()) {
        return not_allowed(methods, &method);
    }
    // A caller that may not run tasks as any user can change nothing, whatever the body contains.
    if method != Method::GET {
        let (action, any) = (Action::Ruled(List::RunTasks), Object::Something);
        if let Err(denied) = api.policy.authorize(caller, action, any) {
            return reply::forbidden(&denied);
        }
    }
    let bytes = match body::read_text(Bounds::DOCUMENT, &parts.headers, incoming).await {
        Ok(bytes) => bytes,
        Err(error) => return reply::text(error.status(), error.to_string()),
    };
    audit::name_from_body(&bytes, &["name"]);
    let call = Call {
        api,
        caller,
        master,
        dialect,
        query: parts.uri.query(),
        body: &bytes,
    };
    let outcome = call.serve(which, &method).await;
    outcome.unwrap_or_else(|refusal| *refusal)
}

fn allowed(asked: Result<(), Denied>) -> Result<(), Box<Reply>> {
    asked.map_err(|denied| Box::new(reply::forbidden(&denied)))
}

impl Call<'_> {
    async fn serve(&self, which: Chronos, method: &Method) -> Outcome {
        match which {
            Chronos::Jobs => self.jobs().await,
            Chronos::Search => self.search().await,
            Chronos::Summary => self.summary().await,
            Chronos::Job(job) if method == Method::GET => self.job(&job).await,
            Chronos::Job(job) if method == Method::PUT => self.start(&job).await,
            Chronos::Job(job) => self.remove(&job).await,
            Chronos::Statistics(job) => self.statistics(&job).await,
            Chronos::Succeed(job) => self.succeed(&job).await,
            Chronos::Figure(name) => self.figure(&name).await,
            Chronos::Dot => self.drawn(show::dot).await,
            Chronos::Csv => self.drawn(show::csv).await,
            Chronos::Write => self.write().await,
            Chronos::Depend => self.depend().await,
            Chronos::Kill(job) => self.change(&job, JobsCommand::Stop).await,
            Chronos::KillAll => self.drop_waiting().await,
            Chronos::Finish(task) => self.finish(&task).await,
            Chronos::Progress(job, task) => self.progress(&job, &task).await,
            Chronos::Leader => self.leader(),
        }
    }

    /// Every master answers for the leader.
    fn leader(&self) -> Outcome {
        let leader = listing::leader(self.api).ok_or_else(|| {
            let usual = "there is no leader at the moment; try again";
            let why = listing::why_no_leader(self.api, usual);
            Box::new(reply::text(StatusCode::SERVICE_UNAVAILABLE, why))
        })?;
        let document = json!({ "leader": leader.http.to_string() });
        Ok(reply::json(StatusCode::OK, &document))
    }

    /// A refusal in Chronos' format.
    fn bad(&self, why: &str) -> Box<Reply> {
        Box::new(match self.dialect {
            Dialect::Two => reply::text(StatusCode::BAD_REQUEST, why),
            Dialect::Three => {
                let message =
                    format!("java.lang.IllegalArgumentException: requirement failed: {why}");
                let document = json!({ "message": message, "status": "Bad Request" });
                reply::json(StatusCode::BAD_REQUEST, &document)
            }
        })
    }

    fn unknown(&self, job: &str) -> Box<Reply> {
        let job: String = job.chars().take(200).collect();
        self.bad(&format!("Job '{job}' not found"))
    }

    async fn view(&self) -> Result<View, Box<Reply>> {
        listing::view(self.master).await
    }

    fn sight(&self) -> Sight {
        self.api.policy.sight(self.caller)
    }

    /// Whether the caller may manage an existing job.
    fn may(&self, jobs: &Jobs, name: &JobName, row: &JobRow) -> Result<(), Box<Reply>> {
        let (job, demands) = ((name, &*row.spec), jobs.demands_of(row.number));
        allowed(authorization::job(
            &self.api.policy,
            self.caller,
            job,
            demands,
        ))
    }

    async fn remove(&self, job: &str) -> Outcome {
        let view = self.view().await?;
        let (jobs, (name, row)) = (&view.state.jobs, self.find(&view, job)?);
        self.may(jobs, &name, row)?;
        allowed(authorization::remove_job(self.caller, jobs, &name))?;
        self.order(JobsCommand::Remove(name)).await
    }

    /// Serializes a listing on a separate thread, so that it blocks neither the state machine nor
    /// other connections.
    async fn written(
        &self,
        write: impl FnOnce(&Jobs, &Sight) -> Value + Send + 'static,
    ) -> Outcome {
        let (view, sight) = (self.view().await?, self.sight());
        let write = move || format!("{}\n", write(&view.state.jobs, &sight));
        listing::written(self.api, "application/json", write).await
    }

    async fn jobs(&self) -> Outcome {
        self.written(|jobs, sight| {
            let rows = jobs.jobs().filter(|(name, row)| sees(sight, name, row));
            Value::from_iter(rows.map(|(name, row)| show::listed(name, row)))
        })
        .await
    }

    async fn search(&self) -> Outcome {
        let part = |key| query(self.query, key).map(|text| text.to_lowercase());
        let (name, command, any) = (part("name"), part("command"), part("any"));
        let number = |key, default: usize| {
            let given = query(self.query, key).and_then(|text| text.parse().ok());
            given.unwrap_or(default)
        };
        let (offset, limit) = (number("offset", 0), number("limit", 10));
        self.written(move |jobs, sight| {
            let rows = jobs.jobs().filter(|(name, row)| sees(sight, name, row));
            let rows = rows.map(|(name, row)| show::job(name, row)).filter(|job| {
                let has = |key: &str, part: &Option<String>| {
                    // A filter on a hidden command would reveal it, letter by letter.
                    let is_shown = key == "name" || !sight.hides_values();
                    let text = job[key].as_str().filter(|_| is_shown);
                    let text = text.unwrap_or_default().to_lowercase();
                    part.as_ref().is_none_or(|part| text.contains(part))
                };
                // Source: Chronos. `any` only adds jobs that the other filters exclude.
                let is_any = any.is_some() && (has("name", &any) || has("command", &any));
                is_any || (has("name", &name) && has("command", &command))
            });
            Value::from_iter(rows.skip(offset).take(limit))
        })
        .await
    }

    async fn summary(&self) -> Outcome {
        self.written(|jobs, sight| {
            let rows = jobs.jobs().filter(|(name, row)| sees(sight, name, row));
            let rows = rows.map(|(name, row)| show::summary(jobs, name, row));
            json!({ "jobs": rows.collect::<Vec<Value>>() })
        })
        .await
    }

    async fn job(&self, job: &str) -> Outcome {
        let view = self.view().await?;
        let (name, row) = self.find(&view, job)?;
        Ok(reply::json(StatusCode::OK, &show::job(&name, row)))
    }

    fn find<'a>(&self, view: &'a View, job: &str) -> Result<(JobName, &'a JobRow), Box<Reply>> {
        let name = JobName::new(job).map_err(|_| self.unknown(job))?;
        let row = view.state.jobs.job(&name);
        let row = row.filter(|row| sees(&self.sight(), &name, row));
        let row = row.ok_or_else(|| self.unknown(job))?;
        Ok((name, row))
    }

    async fn statistics(&self, job: &str) -> Outcome {
        let view = self.view().await?;
        let (name, row) = self.find(&view, job)?;
        let document = show::statistics(&view.state.jobs, &name, row);
        Ok(reply::json(StatusCode::OK, &document))
    }

    async fn figure(&self, figure: &str) -> Outcome {
        let figure = figure.to_owned();
        self.written(move |jobs, sight| {
            let rows = jobs.jobs().filter(|(name, row)| sees(sight, name, row));
            let rows = rows.filter_map(|(name, row)| {
                let time = show::figure(jobs, row, &figure)?;
                Some((time, name.as_str()))
            });
            let mut rows: Vec<(f64, &str)> = rows.collect();
            rows.sort_by(|a, b| b.0.total_cmp(&a.0));
            let rows = rows.iter();
            let rows = rows.map(|(time, name)| json!({ "jobNameLabel": name, "time": time }));
            Value::from_iter(rows)
        })
        .await
    }

    async fn drawn(&self, draw: fn(&Jobs) -> String) -> Outcome {
        if self.sight().is_limited() {
            let why = "the graph shows all jobs, and your token or the ACLs hide some from you";
            return Err(Box::new(reply::text(StatusCode::FORBIDDEN, why)));
        }
        let view = self.view().await?;
        let write = move || draw(&view.state.jobs);
        listing::written(self.api, "text/plain; charset=utf-8", write).await
    }

    /// Writes a dependent job. One without parents is rejected, because it would run at once.
    /// Source: Chronos.
    async fn depend(&self) -> Outcome {
        let given: Value = serde_json::from_slice(self.body).unwrap_or_default();
        let parents = given["parents"].as_array();
        if parents.is_some_and(|parents| !parents.is_empty()) || !given.is_object() {
            return self.write().await;
        }
        let view = self.view().await?;
        let name = given["name"]
            .as_str()
            .and_then(|name| JobName::new(name).ok());
        let why = "Error, parent does not exist: the job names none in `parents`";
        match name.is_some_and(|name| self.find(&view, name.as_str()).is_ok()) {
            true => Err(self.bad(why)),
            false => {
                let status = StatusCode::INTERNAL_SERVER_ERROR;
                let document = json!({ "message": why, "status": "Internal Server Error" });
                Err(Box::new(reply::json(status, &document)))
            }
        }
    }

    async fn write(&self) -> Outcome {
        let mut given: Value = serde_json::from_slice(self.body)
            .map_err(|error| self.bad(&format!("the body is not valid JSON: {error}")))?;
        let given = given
            .as_object_mut()
            .ok_or_else(|| self.bad("expected a job"))?;
        shoal_chronos::keep_extension(given, None);
        let now = clock::calendar();
        let job = shoal_chronos::read(given, self.dialect, now);
        let mut job = job.map_err(|why| self.bad(&why))?;
        let mode = match query(self.query, "apply").as_deref() {
            None | Some("false") => WriteMode::Replace,
            Some("true") => WriteMode::Apply,
            Some(_) => return Err(self.bad("`apply` must be true or false")),
        };
        let view = self.view().await?;
        let (policy, state) = (&self.api.policy, &view.state);
        allowed(changes::may_write_job(policy, self.caller, state, &job))?;
        if let Some(old) = view.state.jobs.job(&job.name) {
            shoal_chronos::keep_extension(given, Some(&old.spec));
            job = shoal_chronos::read(given, self.dialect, now).map_err(|why| self.bad(&why))?;
            job.keep_listed_schedule(given, old);
            shoal_spec::store::chronos_update(&old.spec, &mut job, now)
                .map_err(|why| self.bad(&why))?;
        }
        self.commit(&view, job, mode, now).await
    }

    async fn commit(&self, view: &View, job: Job, mode: WriteMode, now: Timestamp) -> Outcome {
        if let Some(policy) = shoal_api::site::policy_in(&job.demands) {
            let checked = view.state.jobs.check_site_size(&job.name, &policy.site);
            checked.map_err(|why| self.bad(&why))?;
        }
        let (jobs, write) = (&view.state.jobs, job.into_write(mode, now));
        match jobs.write_command(write, view.state.level(), now) {
            Some(command) => self.order(command).await,
            None => Ok(reply::empty(StatusCode::NO_CONTENT)),
        }
    }

    async fn start(&self, job: &str) -> Outcome {
        let arguments = query(self.query, "arguments").map(|text| text.replace([';', '\0'], ""));
        let arguments = arguments.filter(|text| !text.is_empty()).map(Arc::from);
        let view = self.view().await?;
        let (job, row) = self.find(&view, job)?;
        self.may(&view.state.jobs, &job, row)?;
        let extension = shoal_chronos::extension(&row.spec);
        parameters::check_run(&extension, &BTreeMap::new()).map_err(|why| self.bad(&why))?;
        let order = RunOrder::Ask { job, arguments };
        self.order(JobsCommand::Runs(order)).await
    }

    async fn succeed(&self, job: &str) -> Outcome {
        let made = self.change(job, JobsCommand::Succeed).await;
        // As in Chronos, an unknown job is not an error here.
        let text = format!("marked job {job} as successful: {}", made.is_ok());
        Ok(reply::text(StatusCode::OK, text))
    }

    /// Cancels all queued runs, or none if the caller may not manage some of them.
    async fn drop_waiting(&self) -> Outcome {
        let view = self.view().await?;
        let jobs = &view.state.jobs;
        let waiting: Vec<JobRunId> = jobs.waiting().collect();
        let numbers: BTreeSet<u64> = waiting.iter().map(|run| run.job).collect();
        for (name, row) in numbers.iter().filter_map(|job| jobs.numbered(*job)) {
            self.may(jobs, name, row)?;
        }
        drop(view);
        for some in waiting.chunks(DROPPED_AT_ONCE) {
            let order = RunOrder::Drop(some.to_vec());
            self.order(JobsCommand::Runs(order)).await?;
        }
        Ok(reply::empty(StatusCode::NO_CONTENT))
    }

    /// The run of a task, if the caller may see its job.
    fn run_of(&self, view: &View, task: &str) -> Result<(JobName, JobRunId), Box<Reply>> {
        let run = JobRunId::parse(task);
        let found = run.and_then(|run| Some((run, view.state.jobs.numbered(run.job)?)));
        let found = found.filter(|(_, (name, row))| sees(&self.sight(), name, row));
        let Some((run, (name, row))) = found else {
            let task: String = task.chars().take(300).collect();
            return Err(self.bad(&format!("Task '{task}' not found")));
        };
        self.may(&view.state.jobs, name, row)?;
        Ok((name.clone(), run))
    }

    /// An integer field of the body.
    fn number(&self, key: &str) -> Result<i64, Box<Reply>> {
        let given: Value = serde_json::from_slice(self.body).unwrap_or_default();
        let number = given[key].as_i64();
        number.ok_or_else(|| self.bad(&format!("expected {{\"{key}\": NUMBER}}")))
    }

    async fn finish(&self, task: &str) -> Outcome {
        let status = self.number("statusCode")?;
        // A status that is out of range still counts as a failure.
        let status = i32::try_from(status).unwrap_or(i32::MAX);
        let (job, run) = self.run_of(&self.view().await?, task)?;
        let order = RunOrder::Finish { job, run, status };
        self.order(JobsCommand::Runs(order)).await
    }

    async fn progress(&self, job: &str, task: &str) -> Outcome {
        let more = self.number("numAdditionalElementsProcessed")?;
        let elements = u64::try_from(more)
            .map_err(|_| self.bad("numAdditionalElementsProcessed must be at least 0"))?;
        let view = self.view().await?;
        let (name, row) = self.find(&view, job)?;
        if !show::counts_elements(row) {
            let why = format!("Job '{name}' is not of dataProcessingJobType: it has no progress");
            return Err(self.bad(&why));
        }
        let (_, run) = self.run_of(&view, task)?;
        drop(view);
        let order = RunOrder::Progress {
            job: name,
            run,
            elements,
        };
        self.order(JobsCommand::Runs(order)).await
    }

    /// Applies a command to an existing job.
    async fn change(&self, job: &str, order: impl FnOnce(JobName) -> JobsCommand) -> Outcome {
        let view = self.view().await?;
        let (name, row) = self.find(&view, job)?;
        self.may(&view.state.jobs, &name, row)?;
        self.order(order(name)).await
    }

    async fn order(&self, command: JobsCommand) -> Outcome {
        match self
            .master
            .ask(shoal_master::Request::ChangeJobs(command))
            .await
        {
            Answer::Done => Ok(reply::empty(StatusCode::NO_CONTENT)),
            Answer::Refused(Refused::Job(JobRefusal::TooMany(most))) => {
                let why = format!("the cluster has {most} jobs, which is the limit");
                Err(Box::new(reply::text(StatusCode::FORBIDDEN, why)))
            }
            Answer::Refused(Refused::Job(JobRefusal::NotFound(job))) => {
                Err(self.unknown(job.as_str()))
            }
            Answer::Refused(Refused::Job(refusal)) => Err(self.bad(&refusal.to_string())),
            Answer::Refused(refused) => Err(Box::new(reply::text(
                shoal_serve_core::responses::status_of(&refused),
                refused.to_string(),
            ))),
            Answer::State(_)
            | Answer::RunCreated(_)
            | Answer::Deployed(_)
            | Answer::Batch(_)
            | Answer::File(_)
            | Answer::Explained(_) => unreachable!("a change of jobs has no such answer"),
        }
    }
}
