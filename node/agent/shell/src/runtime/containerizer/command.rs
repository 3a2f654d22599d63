//! The command line and the environment of a task's process.

use std::path::Path;
use std::time::Duration;

use shoal_agent::limits::SHUTDOWN_GRACE;
use shoal_api::task::{Assignment, Command};
use shoal_api::{Environment, HostPort, TaskSpec};
use shoal_keeper::protocol::{Identity, Spec};

/// The default search path. Source: the recorded environment of a Mesos executor.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// The process specification for the keeper.
///
/// # Panics
/// If the task has no command. The state machine never spawns such a task.
pub fn spec(
    assignment: &Assignment,
    sandbox: &Path,
    agent: &HostPort,
    identity: Option<Identity>,
) -> Spec {
    let command = assignment.spec.command.as_ref().expect("it has a command");
    let (program, arguments) = argv(command);
    let directory = text(sandbox);
    Spec {
        program,
        arguments,
        environment: environment(assignment, &directory, agent),
        stdout: text(&sandbox.join("stdout")),
        stderr: text(&sandbox.join("stderr")),
        directory,
        identity,
        umask: 0o022,
    }
}

/// The program and its `argv`.
pub fn argv(command: &Command) -> (String, Vec<String>) {
    match command {
        Command::Shell(line) => {
            let arguments = vec!["sh".to_owned(), "-c".to_owned(), line.to_string()];
            ("/bin/sh".to_owned(), arguments)
        }
        Command::Exec { program, arguments } if arguments.is_empty() => {
            (program.to_string(), vec![program.to_string()])
        }
        Command::Exec { program, arguments } => (
            program.to_string(),
            arguments.iter().map(ToString::to_string).collect(),
        ),
        // The image supplies the program. A task without one is never started.
        Command::Image { arguments } => {
            let arguments = arguments.iter().map(ToString::to_string);
            (String::new(), arguments.collect())
        }
    }
}

fn text(path: &Path) -> String {
    path.to_str()
        .expect("the agent's directory is valid UTF-8")
        .to_owned()
}

/// Formats a duration as Mesos does: in the largest unit that divides it.
fn duration(duration: Duration) -> String {
    let nanoseconds = duration.as_nanos();
    let units = [("secs", 1_000_000_000), ("ms", 1_000_000), ("us", 1_000)];
    let whole = |(_, unit): &&(&str, u128)| nanoseconds.is_multiple_of(*unit);
    match units.iter().find(whole) {
        Some((name, unit)) => format!("{}{name}", nanoseconds / unit),
        None => format!("{nanoseconds}ns"),
    }
}

/// The environment that Mesos gives an executor. A command task is its own executor. The task's variables take
/// precedence.
pub fn environment(
    assignment: &Assignment,
    sandbox: &str,
    agent: &HostPort,
) -> Vec<(String, String)> {
    let key = &assignment.key;
    let mut all: Vec<(String, String)> = Vec::new();
    let mut add = |name: &str, value: String| all.push((name.to_owned(), value));
    if let Some(ip) = agent.ip() {
        add("LIBPROCESS_IP", ip.to_string());
    }
    add("LIBPROCESS_PORT", "0".to_owned());
    add("MESOS_AGENT_ENDPOINT", agent.to_string());
    if !key.task.is_executor() {
        add("MESOS_ALLOCATION_ROLE", assignment.role.to_string());
    }
    add("MESOS_CHECKPOINT", "1".to_owned());
    add("MESOS_DIRECTORY", sandbox.to_owned());
    add("MESOS_EXECUTOR_ID", key.task.executor().to_string());
    let grace = assignment.spec.kill_grace;
    let grace = grace.filter(|_| key.task.is_executor());
    let grace = duration(grace.unwrap_or(SHUTDOWN_GRACE));
    add("MESOS_EXECUTOR_SHUTDOWN_GRACE_PERIOD", grace);
    add("MESOS_FRAMEWORK_ID", key.framework.to_string());
    add("MESOS_HTTP_COMMAND_EXECUTOR", "0".to_owned());
    add("MESOS_RECOVERY_TIMEOUT", "15mins".to_owned());
    add("MESOS_SANDBOX", sandbox.to_owned());
    add("MESOS_SLAVE_ID", assignment.agent.to_string());
    add("MESOS_SLAVE_PID", format!("slave(1)@{agent}"));
    add("MESOS_SUBSCRIPTION_BACKOFF_MAX", "2secs".to_owned());
    add("PATH", PATH.to_owned());
    // The agent's address may have changed since the task was placed. The built-in schedulers put their `HOST` directly
    // after `MESOS_TASK_ID`, which distinguishes it from one that the workload sets.
    let is_built_in = matches!(
        key.framework.as_str(),
        "shoal-services" | "shoal-jobs" | "shoal-pins"
    );
    let mut previous = "";
    for (name, mut value) in assignment.spec.environment.iter() {
        if is_built_in && (previous, name) == ("MESOS_TASK_ID", "HOST") {
            if assignment.spec.settings().image_environment {
                previous = name;
                continue;
            }
            value = &agent.host;
        }
        previous = name;
        set_variable(&mut all, (name.to_string(), value.to_string()));
    }
    all
}

/// Under Docker's rules, removes what the agent and the scheduler have added. Returns the task's remaining variables.
pub fn hide_variables(task: &TaskSpec, environment: &mut Vec<(String, String)>) -> Environment {
    let settings = task.settings();
    if !settings.docker_rules {
        return task.environment.clone();
    }
    let own = task
        .environment
        .iter()
        .filter(|(name, _)| settings.hidden_variables.iter().all(|it| **it != **name));
    let own = Environment::from_iter(own.map(|(name, value)| (name.into(), value.into())));
    environment.retain(|(name, _)| name == "PATH" || name == "TERM" || own.get(name).is_some());
    own
}

/// The program followed by its arguments, without a separate `argv[0]`.
pub fn command_line(command: &Command) -> Vec<String> {
    let (program, arguments) = argv(command);
    let rest = arguments.into_iter().skip(1);
    [program].into_iter().chain(rest).collect()
}

/// Sets a variable, replacing any previous value.
pub fn set_variable(environment: &mut Vec<(String, String)>, variable: (String, String)) {
    environment.retain(|(name, _)| *name != variable.0);
    environment.push(variable);
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::runtime::sample;

    fn assignment(command: Command, environment: &[(&str, &str)]) -> Assignment {
        sample::assignment(Some(command), environment)
    }

    #[test]
    fn task_variables_override_those_of_mesos() {
        let own = [("PATH", "/mine"), ("A", "1"), ("A", "2")];
        let assignment = assignment(Command::Shell(Arc::from("true")), &own);
        let agent = HostPort::new("127.0.0.2", 5051);
        let spec = spec(&assignment, Path::new("/s"), &agent, None);
        let get = |name: &str| {
            let mut all = spec.environment.iter().filter(|(n, _)| n == name);
            let value = all.next().map(|(_, value)| value.as_str());
            assert!(all.next().is_none(), "{name} is set twice");
            value
        };
        assert_eq!(get("PATH"), Some("/mine"));
        assert_eq!(get("A"), Some("2"));
        assert_eq!(get("MESOS_SANDBOX"), Some("/s"));
        assert_eq!(get("MESOS_SLAVE_PID"), Some("slave(1)@127.0.0.2:5051"));
        assert_eq!(get("MESOS_EXECUTOR_ID"), Some("t1"));
        assert_eq!(get("LIBPROCESS_IP"), Some("127.0.0.2"));
        assert_eq!(spec.arguments, ["sh", "-c", "true"]);
    }

    #[test]
    fn host_is_the_current_address_unless_the_workload_sets_it() {
        let variables = [("MESOS_TASK_ID", "t"), ("HOST", "old"), ("HOST", "own")];
        for (framework, count, expected) in [
            ("shoal-services", 2, "new"),
            ("shoal-services", 3, "own"),
            ("external", 2, "old"),
        ] {
            let mut task = sample::assignment(None, &variables[..count]);
            task.key.framework = shoal_api::FrameworkId::new(framework).unwrap();
            let all = environment(&task, "/s", &HostPort::new("new", 1));
            assert_eq!(all.last(), Some(&("HOST".into(), expected.into())));
        }
    }

    #[test]
    fn programs_keep_their_arguments() {
        let exec = |arguments: &[&str]| {
            let command = Command::Exec {
                program: Arc::from("/bin/echo"),
                arguments: arguments.iter().map(|a| Arc::from(*a)).collect(),
            };
            let agent = HostPort::new("a", 1);
            spec(&assignment(command, &[]), Path::new("/s"), &agent, None)
        };
        assert_eq!(exec(&[]).arguments, ["/bin/echo"]);
        assert_eq!(exec(&["echo", "x y"]).arguments, ["echo", "x y"]);
        assert_eq!(exec(&[]).program, "/bin/echo");
    }
}
