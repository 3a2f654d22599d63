//! `shoal jobs` and `shoal job`.

pub mod lanes;
pub(crate) mod one_off;
pub mod run;
pub mod show;
pub mod start;

use clap::{Args, Subcommand, ValueEnum};
use serde_json::{Value, json};
use shoal_api::job::{JobName, Schedule, Trigger};
use shoal_api::{FormatLevel, Timestamp};
use shoal_builtin::jobs::{JobWrite, WriteMode, calendar as zones};
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_spec::apply::Outcome;
use shoal_v1::jobs::{BackfillJob, JobHistory, JobInfo, JobList, JobRun, Ordered, RerunJob};
use shoal_v1::responses::Empty;
use shoal_v1::warning::Warning;

use self::start::RunJobFlags;
use crate::definitions::Definition;
use crate::foreign;
use crate::foreign::jobs::{is_unchanged, shown};
use crate::list::confirm;
use crate::output::{
    ColumnOf, OutputForm, calendar, optional, print_json, print_rows, print_text, report, say,
    table, text_at,
};
use crate::response::{parse, read, to_json};

/// `shoal job`.
#[derive(Clone, Debug, Subcommand)]
pub enum JobCommand {
    /// List jobs; the same as `shoal jobs`.
    List,
    /// Show a job's definition, its next run and its run times.
    Show(JobFlags),
    /// Run a job now, regardless of its schedule.
    Run(RunJobFlags),
    /// Kill a job's active runs.
    Kill(JobFlags),
    /// Remove a job and kill its runs.
    Remove(JobFlags),
    /// List a job's recent runs, including skipped and missed ones.
    History(HistoryFlags),
    /// List a job's next scheduled times.
    Next(NextFlags),
    /// Enable a job's schedule.
    Enable(JobFlags),
    /// Disable a job's schedule, and keep the job.
    Disable(JobFlags),
    /// Repeat a failed or missed run; the jobs that depend on it follow.
    Rerun(RerunFlags),
    /// Run a job for past scheduled times, one at a time.
    Backfill(BackfillFlags),
    /// Print the dependencies between jobs.
    Graph(GraphFlags),
    /// Pause all jobs: no new run starts.
    Pause,
    /// Resume all jobs after `shoal job pause`.
    Resume,
}

/// The argument of the subcommands that take only a job's name.
#[derive(Args, Clone, Debug)]
pub struct JobFlags {
    /// The name of the job.
    pub job: String,
}

/// `shoal job history`.
#[derive(Args, Clone, Debug)]
pub struct HistoryFlags {
    /// The name of the job.
    pub job: String,
    /// Also print the end of each run's logs.
    #[arg(long)]
    pub tail: bool,
}

/// `shoal job next`.
#[derive(Args, Clone, Debug)]
pub struct NextFlags {
    /// The name of the job.
    pub job: String,
    /// The number of times to list, at most 1000.
    #[arg(default_value = "10", value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1_000))]
    pub count: u16,
}

/// `shoal job rerun`.
#[derive(Args, Clone, Debug)]
pub struct RerunFlags {
    /// The name of the job.
    pub job: String,
    /// The scheduled time to repeat. Default: that of the last failed or missed run.
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub due: Option<Timestamp>,
}

/// `shoal job backfill`.
#[derive(Args, Clone, Debug)]
pub struct BackfillFlags {
    /// The name of the job.
    pub job: String,
    /// The start of the range: 2026-01-31, 2026-01-31T13:00 or 2026-01-31T13:00:00+01:00.
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub from: Timestamp,
    /// The end of the range. Default: now.
    #[arg(long, value_name = "TIME", value_parser = time)]
    pub to: Option<Timestamp>,
    /// Include the times whose run succeeded.
    #[arg(long)]
    pub all: bool,
}

/// `shoal job graph`.
#[derive(Args, Clone, Debug)]
pub struct GraphFlags {
    /// The output format.
    #[arg(long, value_enum, default_value = "csv")]
    pub form: GraphForm,
}

/// The output format of `shoal job graph`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum GraphForm {
    /// One line for each job, then one for each dependency.
    Csv,
    /// For Graphviz.
    Dot,
}

fn time(text: &str) -> Result<Timestamp, String> {
    let read = zones::start(text, "");
    read.ok_or_else(|| "expected a time such as 2026-01-31 or 2026-01-31T13:00:00+01:00".to_owned())
}

/// `shoal job`. Returns the exit code.
///
/// # Errors
/// The API refuses the request.
pub fn run(client: &Client, form: OutputForm, command: &JobCommand) -> Result<u8, Failure> {
    let own = |job: &str, verb: &str| format!("/shoal/v1/jobs/{}/{verb}", encode(job));
    let done = |line: String| confirm(form, &to_json(&Empty {}), &line);
    let result = match command {
        JobCommand::List => jobs(client, form),
        JobCommand::Show(flags) => show::show(client, form, &flags.job),
        JobCommand::Run(flags) => return start::run(client, form, flags),
        JobCommand::Kill(flags) => {
            client
                .post(&own(&flags.job, "kill"), &to_json(&Empty {}))
                .or_else(|failure| foreign::jobs::kill(client, failure, &flags.job))?;
            done(format!("killing the runs of job {}\n", flags.job))
        }
        JobCommand::Remove(flags) => {
            let kind = shoal_spec::read::Kind::Job;
            if let Some(rollout) = crate::site_rollouts::find_exact(client, kind, &flags.job)? {
                return crate::site_rollouts::remove(client, form, &rollout.wanted, None)
                    .map(|()| 0);
            }
            report(remove(client, &flags.job)?);
            done(format!("job {} is removed\n", flags.job))
        }
        JobCommand::History(flags) => history(client, form, flags),
        JobCommand::Next(flags) => next(client, form, flags),
        JobCommand::Enable(flags) => {
            client.post(&own(&flags.job, "enable"), &to_json(&Empty {}))?;
            done(format!("job {} is enabled\n", flags.job))
        }
        JobCommand::Disable(flags) => {
            client.post(&own(&flags.job, "disable"), &to_json(&Empty {}))?;
            done(format!("job {} is disabled\n", flags.job))
        }
        JobCommand::Rerun(flags) => {
            let due = flags.due.map(Timestamp::as_seconds);
            let made = client.post(&own(&flags.job, "rerun"), &to_json(&RerunJob { due }))?;
            let Ordered {
                times, findings, ..
            } = read(&made)?;
            report(findings);
            let times = calendar(times.first().copied());
            let line = format!("job {} queued again for {times}\n", flags.job);
            confirm(form, &made, &line)
        }
        JobCommand::Backfill(flags) => backfill(client, form, flags),
        JobCommand::Graph(flags) => graph(client, form, flags.form),
        JobCommand::Pause => {
            client.post("/shoal/v1/jobs/pause", &to_json(&Empty {}))?;
            done("all jobs are paused until `shoal job resume`\n".to_owned())
        }
        JobCommand::Resume => {
            client.post("/shoal/v1/jobs/resume", &to_json(&Empty {}))?;
            done("all jobs resumed\n".to_owned())
        }
    };
    result.map(|()| 0)
}

fn backfill(client: &Client, form: OutputForm, flags: &BackfillFlags) -> Result<(), Failure> {
    let to = flags.to.unwrap_or_else(shoal_host::clock::calendar);
    let body = BackfillJob {
        from: flags.from.as_seconds(),
        to: to.as_seconds(),
        all: flags.all,
    };

    let path = format!("/shoal/v1/jobs/{}/backfill", encode(&flags.job));
    let made = client.post(&path, &to_json(&body))?;
    let Ordered {
        times, findings, ..
    } = read(&made)?;
    report(findings);
    let count = times.len();
    let line = format!("job {} queued for {count} scheduled times\n", flags.job);
    confirm(form, &made, &line)
}

fn report_pause(form: OutputForm, is_paused: bool) {
    if form == OutputForm::Table && is_paused {
        say("all jobs are paused until `shoal job resume`");
    }
}

fn next(client: &Client, form: OutputForm, flags: &NextFlags) -> Result<(), Failure> {
    let (job, count) = (encode(&flags.job), flags.count);
    let document = client.get(&format!("/shoal/v1/jobs/{job}/runs?count={count}"))?;
    if form == OutputForm::Json {
        return print_json(&document);
    }
    let history: JobHistory = parse(document)?;
    report_pause(form, history.paused);
    let upcoming = history.upcoming.iter();
    let lines: String = upcoming.map(|at| calendar(Some(*at)) + "\n").collect();
    match (lines.is_empty(), history.job.parents.is_empty()) {
        (false, _) => print_text(&lines),
        (true, false) => print_text("after the jobs that it depends on succeed\n"),
        (true, true) => print_text("never: the job is disabled, or has no scheduled time left\n"),
    }
}

fn history(client: &Client, form: OutputForm, flags: &HistoryFlags) -> Result<(), Failure> {
    let column = |heading, cell| ColumnOf::<JobRun> { heading, cell };
    let columns = [
        column("DUE", |run| match run.times {
            0 | 1 => calendar(Some(run.due)),
            times => format!("{} and {} more", calendar(Some(run.due)), times - 1),
        }),
        column("RESULT", |run| match run.duplicate {
            true => format!("{} (duplicate)", run.state),
            false => run.state.clone(),
        }),
        column("LATE", |run| {
            optional(run.late.map(|late| format!("{late:.3}s")))
        }),
        column("TOOK", |run| {
            let took = run.ended.zip(run.started);
            optional(took.map(|(end, start)| format!("{:.1}s", end - start)))
        }),
        column("HOST", |run| optional(run.host.as_ref())),
        column("EXIT", |run| optional(run.exit_code)),
        column("TASK", |run| optional(run.task.as_ref())),
        column("MESSAGE", |run| run.message.clone()),
    ];
    let document = client.get(&format!("/shoal/v1/jobs/{}/runs", encode(&flags.job)))?;
    let JobHistory { runs, .. } = read(&document)?;
    print_rows(form, &document, &runs, &columns)?;
    match flags.tail && form == OutputForm::Table {
        true => print_text(&show::wrote(&runs)),
        false => Ok(()),
    }
}

fn graph(client: &Client, form: OutputForm, written: GraphForm) -> Result<(), Failure> {
    if form == OutputForm::Json {
        return print_json(&client.get("/shoal/v1/jobs")?);
    }
    let (jobs, _) = list(client)?;
    print_text(&match written {
        GraphForm::Dot => dot(&jobs),
        GraphForm::Csv => csv(&jobs).map_or_else(|| foreign::jobs::graph(client), Ok)?,
    })
}

/// `None` if the master is too old to send the details.
fn csv(jobs: &[JobInfo]) -> Option<String> {
    let (mut nodes, mut links) = (String::new(), String::new());
    for job in jobs {
        let (name, details) = (&job.name, job.details.as_ref()?);
        let state = match (job.running, details.queued) {
            (0, 0) => "idle".to_owned(),
            (0, _) => "queued".to_owned(),
            (running, _) => format!("{running} running"),
        };
        nodes += &format!("node,{name},{},{state}\n", details.result);
        links.extend(job.parents.iter().map(|it| format!("link,{it},{name}\n")));
    }
    Some(nodes + &links)
}

fn dot(jobs: &[JobInfo]) -> String {
    let mut text = "digraph G {\n".to_owned();
    for JobInfo { name, parents, .. } in jobs {
        text += &format!("  \"{name}\";\n");
        text.extend(
            parents
                .iter()
                .map(|it| format!("  \"{it}\" -> \"{name}\";\n")),
        );
    }
    text + "}\n"
}

/// The jobs that the caller can see, and whether all jobs are paused.
fn list(client: &Client) -> Result<(Vec<JobInfo>, bool), Failure> {
    let JobList { jobs, paused, .. } = parse(client.get("/shoal/v1/jobs")?)?;
    Ok((jobs.into_iter().map(|it| it.job).collect(), paused))
}

/// Removes a job and kills its runs.
pub(crate) fn remove(client: &Client, name: &str) -> Result<Vec<Warning>, Failure> {
    let path = format!("/shoal/v1/jobs/{}/remove", encode(name));
    match client.post(&path, &to_json(&Empty {})) {
        Ok(document) => Ok(parse::<Ordered>(document).unwrap_or_default().findings),
        Err(failure) => foreign::jobs::remove(client, failure, name).map(|_| Vec::new()),
    }
}

/// The job of that name, if there is one.
pub(crate) fn known(client: &Client, name: &str) -> Result<Option<JobInfo>, Failure> {
    match client.get(&format!("/shoal/v1/jobs/{}/runs?count=1", encode(name))) {
        Ok(document) => parse(document).map(Some),
        Err(failure) if failure.exit == Exit::NotFound => Ok(None),
        Err(failure) => Err(failure),
    }
}

/// The next time and the number of remaining times after a write. `old` describes the job, if it exists.
fn start_after(
    write: &JobWrite,
    schedule: &Schedule,
    old: Option<&JobInfo>,
) -> (Option<Timestamp>, Option<u32>) {
    let Some(old) = old else {
        return write.start_of_new();
    };
    // Any other unchanged schedule has the same upcoming times as an edit.
    if !schedule.has_empty_start() || old.schedule != shown(schedule) {
        return write.start_of_edit();
    }
    (old.next.map(Timestamp::from_seconds), old.left)
}

/// The change that `shoal apply` would make to a job, and its upcoming times. `outcome` is known
/// for a native job.
pub(crate) fn planned(
    client: &Client,
    one: &Definition,
    outcome: Option<Outcome>,
) -> Result<Value, Failure> {
    let (name, now) = (&one.name, shoal_host::clock::calendar());
    let given = one.document.as_object().cloned().unwrap_or_default();
    let (job, old) = (one.job(FormatLevel::NEWEST, now)?, known(client, name)?);
    let outcome = match (outcome, &old) {
        (None, Some(old)) => {
            let listed = foreign::jobs::definition(client, name)?;
            Outcome::of(Some(is_unchanged(&given, &listed, old, now)))
        }
        (outcome, _) => outcome.unwrap_or(Outcome::Created),
    };
    let changes = match outcome {
        Outcome::Created => "new",
        Outcome::Updated => "written anew",
        Outcome::Unchanged => "none",
    };
    let stays_disabled =
        outcome == Outcome::Unchanged && old.as_ref().is_some_and(|it| !it.enabled);
    let (upcoming, parents) = match &job.spec.trigger {
        Trigger::Schedule(_) if stays_disabled => (Vec::new(), Vec::new()),
        Trigger::Schedule(schedule) => {
            let write = JobWrite::new(job.name, job.spec.clone(), job.past, WriteMode::Apply, now);
            let start = start_after(&write, schedule, old.as_ref());
            let mut schedule = schedule.clone();
            if schedule.has_empty_start() {
                schedule.first = start.0.unwrap_or(schedule.first);
            }
            (
                zones::runs_from(&job.spec, &schedule, start, now, 10),
                Vec::new(),
            )
        }
        Trigger::Parents(parents) => (Vec::new(), parents.clone()),
    };
    let upcoming: Vec<f64> = upcoming.into_iter().map(Timestamp::as_seconds).collect();
    let parents: Vec<&str> = parents.iter().map(JobName::as_str).collect();
    let mut plan =
        json!({ "job": name, "changes": changes, "upcoming": upcoming, "parents": parents });
    plan["notes"] = json!(shoal_chronos::idle(&given));
    Ok(plan)
}

/// Formats the result of `planned` as text.
pub fn tell(planned: &Value) -> String {
    let name = text_at(planned, "/job");
    let changes = match planned["changes"].as_str() {
        Some("none") => "unchanged",
        Some("written anew") => "changed",
        changes => changes.unwrap_or_default(),
    };
    let times = planned["upcoming"].as_array().into_iter().flatten();
    let times: String = times
        .map(|at| format!("  {}\n", calendar(at.as_f64())))
        .collect();
    let parents = planned["parents"].as_array().into_iter().flatten();
    let parents: Vec<&str> = parents.filter_map(Value::as_str).collect();
    match (times.is_empty(), parents.is_empty()) {
        (false, _) => format!("job {name} is {changes}; next runs:\n{times}"),
        (true, false) => format!(
            "job {name} is {changes}; it runs after {}\n",
            parents.join(" and ")
        ),
        (true, true) => format!("job {name} is {changes}; it has no upcoming runs\n"),
    }
}

/// `shoal jobs`.
///
/// # Errors
/// The API refuses.
pub fn jobs(client: &Client, form: OutputForm) -> Result<(), Failure> {
    if form == OutputForm::Json {
        let JobList { paused, .. } = parse(client.get("/shoal/v1/jobs?limit=0")?)?;
        return print_json(&json!({ "jobs": foreign::jobs::list(client)?, "paused": paused }));
    }
    let column = ColumnOf::<JobInfo>::new;
    let columns = [
        column("JOB", |job| job.name.clone()),
        column("NEXT", |job| {
            let details = job.details.clone().unwrap_or_default();
            match details.remaining {
                None => format!("after {}", job.parents.join(" ")),
                Some(schedule) if details.local => format!("{schedule} on each agent"),
                Some(schedule) => schedule,
            }
        }),
        column("ON", |job| {
            if job.enabled { "yes" } else { "no" }.to_owned()
        }),
        column("SUCCEEDED", |job| job.successes.to_string()),
        column("FAILED", |job| job.errors.to_string()),
    ];
    let (mut jobs, paused) = list(client)?;
    if jobs.iter().any(|job| job.details.is_none()) {
        foreign::jobs::add_details(client, &mut jobs)?;
    }
    print_text(&table(&jobs, &columns))?;
    report_pause(form, paused);
    Ok(())
}

#[cfg(test)]
mod tests {
    use shoal_chronos::Dialect;
    use shoal_v1::jobs::JobSchedule;

    use super::*;

    #[test]
    fn a_plan_starts_where_apply_would() {
        let at = |time: &str| {
            format!("2026-01-01T{time}:00Z")
                .parse::<Timestamp>()
                .unwrap()
        };
        let now = at("02:30");
        let start = |schedule: &str, old: Option<&JobInfo>| {
            let given = json!({ "name": "a", "command": "x", "schedule": schedule });
            let job = shoal_chronos::read(given.as_object().unwrap(), Dialect::Three, now).unwrap();
            let write = JobWrite::new(job.name, job.spec, job.past, WriteMode::Apply, now);
            let Trigger::Schedule(schedule) = &write.spec.trigger else {
                panic!("it has a schedule");
            };
            start_after(&write, schedule, old)
        };
        let old = JobInfo {
            schedule: Some(JobSchedule {
                expression: "R9//PT1H".to_owned(),
                runs_skipped_hour: true,
                ..JobSchedule::default()
            }),
            next: Some(at("03:10").as_seconds()),
            left: Some(4),
            ..JobInfo::default()
        };
        let written = "R9/2026-01-01T00:00:00Z/PT1H";
        assert_eq!(start(written, None), (Some(at("02:00")), Some(7)));
        assert_eq!(start(written, Some(&old)), (Some(at("03:00")), Some(6)));
        assert_eq!(start("R9//PT1H", Some(&old)), (Some(at("03:10")), Some(4)));
    }
}
