//! Creates, shows and kills runs.

use std::sync::Arc;

use http::StatusCode;
use shoal_agent::image::ImageName;
use shoal_api::policy::Priority;
use shoal_api::secret::{Secret, SecretPlace};
use shoal_api::task::Demand;
use shoal_api::{
    AgentId, Command, Image, Resources, Role, RunId, RunRefusal, RunSpec, Slot, SlotState,
};
use shoal_auth::authorize::{List, Object};
use shoal_auth::workload::Workload;
use shoal_client::secrets::RunSecret;
use shoal_http::reply;
use shoal_master::{Answer, Refused, Request, State};
use shoal_serve_core::authorization::demanded_role;
use shoal_serve_core::loaded_images;
use shoal_serve_core::visibility::Seen;
use shoal_v1::runs::{CreatedRun, NewRun, RunProgress, RunSlot, RunTask};
use shoal_workload::model::Constraint;

use super::{Call, Outcome, allowed, done, listing, refusal, unexpected};
use crate::limits::{COMMAND_BYTES, RUN_CONSTRAINTS, RUN_SECRET_PLACE_BYTES, RUN_SECRETS};

fn spec(run: NewRun) -> Result<RunSpec, String> {
    if run.name.is_empty() {
        return Err("the name is empty".to_owned());
    }
    let words = run.command.iter().map(String::len).sum::<usize>();
    let variables = run
        .environment
        .iter()
        .map(|v| v.name.len() + v.value.len())
        .sum::<usize>();
    if words + variables > COMMAND_BYTES {
        return Err(format!(
            "the command and environment exceed {COMMAND_BYTES} bytes"
        ));
    }
    let nul = |text: &String| text.contains('\0');
    if run.command.iter().any(nul)
        || run
            .environment
            .iter()
            .any(|v| nul(&v.name) || nul(&v.value))
    {
        return Err("the command or environment contains a NUL byte".to_owned());
    }
    let is_level = |level: i16| (-Priority::MOST..=Priority::MOST).contains(&level);
    if !run.priority.is_none_or(is_level) {
        return Err(format!(
            "the priority must be from -{0} to {0}",
            Priority::MOST
        ));
    }
    let command = command(&run)?;
    let kill_grace = match run.kill_grace {
        None => None,
        Some(seconds) => Some(
            std::time::Duration::try_from_secs_f64(seconds)
                .map_err(|_| "kill_grace must be a number of seconds")?,
        ),
    };
    Ok(RunSpec {
        name: Arc::from(run.name),
        command,
        environment: run
            .environment
            .into_iter()
            .map(|variable| (Arc::from(variable.name), Arc::from(variable.value)))
            .collect(),
        resources: resources(&run.resources)?,
        user: run.user.map(Arc::from),
        kill_grace,
        count: run.count,
        image: run.image.as_deref().map(Image::named),
        priority: run.priority,
    })
}

/// The role and the constraints of a run.
fn demands(run: &NewRun) -> Result<Vec<Demand>, String> {
    let mut demands = Vec::new();
    if let Some(name) = run.role.as_deref().filter(|name| *name != "*") {
        let role = Role::new(name).map_err(|why| format!("invalid role: {why}"))?;
        demands.push(Demand::Role(role));
    }
    if run.constraints.len() > RUN_CONSTRAINTS {
        return Err(format!(
            "a run can have at most {RUN_CONSTRAINTS} constraints"
        ));
    }
    if !run.constraints.is_empty() {
        let all = serde_json::from_value(run.constraints.clone().into());
        let all: Vec<Constraint> = all.map_err(|why| why.to_string())?;
        demands.push(Demand::Constraints(
            all.iter().map(Constraint::compile).collect(),
        ));
    }
    Ok(demands)
}

fn secrets(given: &[RunSecret]) -> Result<Vec<Secret>, String> {
    if given.len() > RUN_SECRETS {
        return Err(format!("a run can have at most {RUN_SECRETS} secrets"));
    }
    let mut secrets: Vec<Secret> = Vec::new();
    for one in given {
        let source = &one.source;
        let (place, text) = match (&one.variable, &one.file) {
            (Some(name), None) => (SecretPlace::Variable(Arc::from(&**name)), name),
            (None, Some(path)) => (SecretPlace::File(Arc::from(&**path)), path),
            (Some(_), Some(_)) | (None, None) => {
                return Err(format!("secret {source} needs either `variable` or `file`"));
            }
        };
        if text.len() > RUN_SECRET_PLACE_BYTES {
            return Err(format!(
                "the variable or path of secret {source} has more than {RUN_SECRET_PLACE_BYTES} bytes"
            ));
        }
        if secrets.iter().any(|other| other.place == place) {
            return Err(format!("'{text}' receives more than one secret"));
        }
        let name = Arc::from(source.as_str().trim_start_matches('/'));
        secrets.push(Secret { name, place });
    }
    secrets.iter().try_for_each(Secret::check)?;
    Ok(secrets)
}

/// The command of a run's tasks. With an image, it follows the rules of `docker run`.
fn command(run: &NewRun) -> Result<Command, String> {
    let arguments: Vec<Arc<str>> = run.command.iter().map(|word| Arc::from(&**word)).collect();
    if let Some(image) = &run.image {
        ImageName::parse(image)?;
        return Ok(Command::Image { arguments });
    }
    let program = arguments.first().filter(|program| !program.is_empty());
    let program = Arc::clone(program.ok_or("the command is empty")?);
    Ok(Command::Exec { program, arguments })
}

/// The run that a body asks for, if it can be created.
#[cfg(feature = "fuzzing")]
pub fn read_run(body: &[u8]) -> Option<RunSpec> {
    let spec = spec(serde_json::from_slice(body).ok()?).ok()?;
    spec.check().is_ok().then_some(spec)
}

fn resources(text: &str) -> Result<Resources, String> {
    let resources = Resources::parse(text).map_err(|error| error.to_string())?;
    match resources.iter().find(|resource| resource.terms.is_some()) {
        None => Ok(resources),
        Some(reserved) => Err(format!(
            "resource '{reserved}' names a reservation: omit the (ROLE), and set `role` instead"
        )),
    }
}

pub(super) async fn create_run(call: &Call<'_>) -> Outcome {
    let bad = |why: String| {
        let error = "cannot create the run";
        Box::new(reply::problem(StatusCode::BAD_REQUEST, error, why, ""))
    };
    let mut run: NewRun = call.json()?;
    if let Some(image) = &mut run.image {
        let (state, prefix) = (call.view().await?.state, call.caller.prefix());
        super::images::records::visible(&state, prefix)
            .resolve(prefix.map_or(&run.name, |it| it.stem()), image);
        let image = Image::named(image);
        let task = Workload {
            image: Some(&image),
            ..Workload::default()
        };
        allowed(loaded_images::may_run(call.caller, &state, [task], None))?;
    }
    let secrets = secrets(&run.secrets).map_err(bad)?;
    let demands = demands(&run).map_err(bad)?;
    let mut spec = spec(run).map_err(bad)?;
    if let Some(prefix) = call
        .caller
        .prefix()
        .filter(|it| !it.covers_name(&spec.name))
    {
        spec.name = format!("{}_{}", prefix.stem(), spec.name).into();
    }
    spec.check().map_err(|refused| bad(refused.to_string()))?;
    let user = spec.user.as_deref().unwrap_or_default();
    call.may(List::RunTasks, Object::Named(user))?;
    allowed(call.caller.may_run(&Workload {
        secrets: &secrets,
        ..Workload::of_user(user)
    }))?;
    allowed(demanded_role(&call.api.policy, call.caller, &demands))?;
    if call.caller.prefix().is_some() && !demands.is_empty() {
        let view = call.view().await?;
        allowed(shoal_serve_core::teams::may_demand(
            call.caller,
            &view.state,
            &demands,
        ))?;
    }
    let (name, count) = (Arc::clone(&spec.name), spec.count);
    let request = match secrets.is_empty() && demands.is_empty() {
        true => Request::CreateRun(Box::new(spec)),
        false => Request::CreateRunWith(Box::new(spec), secrets, demands),
    };
    match call.master.ask(request).await {
        Answer::RunCreated(run) => {
            let tasks = (0..count)
                .filter_map(|number| Slot { run, number }.task_id(&name).ok())
                .map(|task| task.to_string())
                .collect();
            let document = CreatedRun { run: run.0, tasks };
            Ok(reply::json(StatusCode::CREATED, &document))
        }
        Answer::Refused(refused) => Err(Box::new(refusal(&refused))),
        Answer::Done
        | Answer::State(_)
        | Answer::Deployed(_)
        | Answer::Batch(_)
        | Answer::File(_)
        | Answer::Explained(_) => Err(Box::new(unexpected())),
    }
}

pub(super) async fn run(call: &Call<'_>, run: &str) -> Outcome {
    let run = number(run)?;
    let view = call.view().await?;
    let runs = &view.state.runs;
    let sight = call.sight();
    let seen = Seen::new(&view.state, &sight);
    let Some(row) = runs.run(run).filter(|_| seen.run(run)) else {
        return Err(Box::new(refusal(&Refused::Run(RunRefusal::NotFound(run)))));
    };
    let tasks = runs.slots_of(run).map(|(key, task)| RunTask {
        id: key.task_id(&row.spec.name).ok().map(|id| id.to_string()),
        slot: slot(&view.state, &task.state),
    });
    let document = RunProgress {
        run: run.0,
        name: row.spec.name.to_string(),
        count: row.spec.count,
        unfinished: row.unfinished,
        killed: row.killed,
        tasks: tasks.collect(),
    };
    Ok(listing(&view, &document))
}

pub(super) async fn kill_run(call: &Call<'_>, run: &str) -> Outcome {
    let run = number(run)?;
    if call.api.policy.restricts(call.caller) {
        let view = call.view().await?;
        let name = view.state.runs.run(run).map_or("", |row| &row.spec.name);
        if !call.sight().covers_name(name) {
            return Err(Box::new(refusal(&Refused::Run(RunRefusal::NotFound(run)))));
        }
        let demands = view.state.runs.demands_of(run);
        allowed(demanded_role(&call.api.policy, call.caller, demands))?;
        let user = user_of(&view.state, run);
        allowed(
            call.caller
                .may_run(&Workload::of_user(user.unwrap_or_default())),
        )?;
        call.may(
            List::RunTasks,
            user.map_or(Object::Everything, Object::Named),
        )?;
    }
    done(&call.master.ask(Request::KillRun(run)).await)
}

/// The state of one task of a run.
pub(super) fn slot(state: &State, slot: &SlotState) -> RunSlot {
    let on = |agent: Option<AgentId>| {
        let row = agent.and_then(|agent| state.offers.agent(agent));
        RunSlot {
            agent: Some(agent.map(|agent| agent.to_string())),
            agent_name: Some(row.map(|row| row.info.name.to_string())),
            ..RunSlot::default()
        }
    };
    match slot {
        SlotState::Waiting => RunSlot {
            state: "WAITING".to_owned(),
            ..RunSlot::default()
        },
        SlotState::Placed { agent, state } => RunSlot {
            state: state.as_str().to_owned(),
            started: true,
            ..on(Some(*agent))
        },
        SlotState::Ended {
            agent,
            state,
            exit,
            message,
            at,
        } => RunSlot {
            state: state.as_str().to_owned(),
            terminal: true,
            started: exit.is_some(),
            exit: Some(exit.map(Into::into)),
            message: Some(message.to_string()),
            ended: Some(at.as_seconds()),
            ..on(*agent)
        },
    }
}

/// The user of a run's tasks, or an empty string if the run names none.
pub(super) fn user_of(state: &State, run: RunId) -> Option<&str> {
    let run = state.runs.run(run)?;
    Some(run.spec.user.as_deref().unwrap_or_default())
}

fn number(text: &str) -> Result<RunId, Box<reply::Reply>> {
    text.parse().map(RunId).map_err(|_| {
        let error = format!("'{text}' is not a run id");
        Box::new(reply::problem(
            StatusCode::BAD_REQUEST,
            error,
            "",
            "a run id is a number",
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<RunSpec, String> {
        spec(serde_json::from_str(text).map_err(|error| error.to_string())?)
    }

    #[test]
    fn each_secret_of_a_run_has_one_valid_place_of_its_own() {
        let read = |list: &str| secrets(&serde_json::from_str::<Vec<RunSecret>>(list).unwrap());
        let expected = Secret {
            name: Arc::from("shop/db"),
            place: SecretPlace::File(Arc::from("keys/db")),
        };
        let found = read(r#"[{"source":"/shop/db","file":"keys/db"}]"#);
        assert_eq!(found, Ok(vec![expected]));
        for bad in [
            r#"[{"source":"a"}]"#,
            r#"[{"source":"a","file":"f","variable":"V"}]"#,
            r#"[{"source":"a","file":"../f"}]"#,
            r#"[{"source":"a","variable":"A=B"}]"#,
            r#"[{"source":"a","variable":"V"},{"source":"b","variable":"V"}]"#,
        ] {
            assert!(read(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_run_needs_a_command_and_resources() {
        let good = read(r#"{"name":"a","command":["ls","-l"],"resources":"cpus:1"}"#).unwrap();
        assert_eq!(good.count, 1);
        for bad in [
            r#"{"name":"a","command":[],"resources":"cpus:1"}"#,
            r#"{"name":"a","command":["a\u0000"],"resources":"cpus:1"}"#,
            r#"{"name":"a","command":["a"],"resources":"cpus:x"}"#,
            r#"{"name":"a","command":["a"],"resources":"cpus:1","kill_grace":-1}"#,
            r#"{"name":"a","command":"ls","resources":"cpus:1"}"#,
            r#"{"command":["a"],"resources":"cpus:1"}"#,
            r#"{"name":"","command":["a"],"resources":"cpus:1"}"#,
            r#"{"name":"a","command":["a"],"resources":"cpus:1","retries":3}"#,
            r#"{"name":"a","image":"UPPER","resources":"cpus:1"}"#,
        ] {
            assert!(read(bad).is_err(), "{bad}");
        }
        let good = read(r#"{"name":"a","image":"alpine","resources":"cpus:1"}"#).unwrap();
        assert_eq!(
            good.command,
            Command::Image {
                arguments: Vec::new()
            }
        );
    }
}
