//! Runs the init steps of a task in a shell that then becomes its command.
//!
//! The steps thereby share the task's user, image, limits, environment and logs.

use std::sync::Arc;

use shoal_api::{Command, TaskSpec};
use shoal_builtin::jobs::arguments::quote;
use shoal_keeper::protocol::Spec;

use super::command::argv;

/// Puts the init steps of `task` before the process that the keeper is to start.
pub fn wrap_process(task: &TaskSpec, process: &mut Spec) {
    if let Some(arguments) = shell_arguments(task, &process.program, &process.arguments) {
        (process.program, process.arguments) = ("/bin/sh".to_owned(), arguments);
    }
}

/// The command of a task that the Docker daemon runs, with its init steps.
///
/// # Errors
/// The task has init steps and runs the entrypoint of its image, which only the daemon knows.
pub fn wrap_command(task: &TaskSpec, command: &Command) -> Result<Command, String> {
    let (program, arguments) = argv(command);
    match shell_arguments(task, &program, &arguments) {
        None => Ok(command.clone()),
        Some(_) if matches!(command, Command::Image { .. }) => {
            Err("under the Docker daemon, `init` needs an explicit `command`".to_owned())
        }
        Some(arguments) => Ok(Command::Exec {
            program: Arc::from("/bin/sh"),
            arguments: arguments.into_iter().map(Arc::from).collect(),
        }),
    }
}

/// The shell's arguments, its own name first. The command follows the script, so the shell never parses it.
fn shell_arguments(task: &TaskSpec, program: &str, arguments: &[String]) -> Option<Vec<String>> {
    let steps = &task.lifecycle().filter(|own| !own.init.is_empty())?.init;
    let mut script = String::new();
    for (number, step) in (1..).zip(steps) {
        let (program, arguments) = argv(step);
        let all = [&program].into_iter().chain(&arguments[1..]);
        let line = all.map(|word| quote(word)).collect::<Vec<_>>().join(" ");
        let report = format!("echo \"shoal: init step {number} failed with exit code $1\" >&2");
        script += &format!("(exec {line}) || {{ set -- $?; {report}; exit $1; }}\n");
    }
    script += "exec \"$@\"";
    let head = ["sh", "-c", &script, "sh", program].map(str::to_owned);
    let rest = arguments.iter().skip(1).cloned();
    Some(head.into_iter().chain(rest).collect())
}

#[cfg(test)]
mod tests {
    use shoal_api::lifecycle::Lifecycle;
    use shoal_api::task::Demand;

    use super::*;
    use crate::runtime::sample;

    fn exec(words: &[&str]) -> Command {
        Command::Exec {
            program: words[0].into(),
            arguments: words.iter().map(|word| Arc::from(*word)).collect(),
        }
    }

    /// The exit code, stdout and stderr of a task with these steps.
    fn run(init: Vec<Command>) -> (Option<i32>, String, String) {
        let mut task = TaskSpec::clone(&sample::assignment(None, &[]).spec);
        task.demands.push(Demand::Lifecycle(Arc::new(Lifecycle {
            init,
            ..Lifecycle::default()
        })));
        let command = wrap_command(&task, &exec(&["echo", "main $x; '"])).unwrap();
        let (program, arguments) = argv(&command);
        let mut process = std::process::Command::new(program);
        let output = process.args(&arguments[1..]).output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        let code = output.status.code();
        (code, text(output.stdout), text(output.stderr))
    }

    #[test]
    fn steps_run_in_order_and_their_arguments_stay_text() {
        let shell = Command::Shell("echo 'one' # comment".into());
        let (code, stdout, _) = run(vec![shell, exec(&["echo", "$(two) '"])]);
        assert_eq!((code, &*stdout), (Some(0), "one\n$(two) '\nmain $x; '\n"));
    }

    #[test]
    fn a_failing_step_fails_the_task_with_its_exit_code() {
        let failing = Command::Shell("exit 7".into());
        let found = run(vec![exec(&["true"]), failing, exec(&["echo"])]);
        let stderr = "shoal: init step 2 failed with exit code 7\n".to_owned();
        assert_eq!(found, (Some(7), String::new(), stderr));
    }
}
