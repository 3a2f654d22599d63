//! The command, image, resources and environment of an app or of a container in a pod.

use serde_json::{Map, Value, json};

use super::output::{At, Output, number, seconds};
use crate::defaults::{CPUS, MEMORY};
use crate::model::{Command, Container, EnvValue, Image, Ipc, Limit, Pull, Runtime, Short, Size};

pub(super) const NOT_IN_PODS: &str = "is not supported in a service with `sidecars` or `pod`";
pub(super) const NEEDS_DOCKER: &str = "needs `runtime = \"docker\"`";

/// `command` and `args` as one command. It is an empty list if only the image says what to run.
pub(super) fn command(out: &mut Output, at: &At, own: &Container) -> Command {
    let image = own.image.as_ref().map(|image| &image.0);
    if image.is_some_and(|image| image.name.trim().is_empty()) {
        out.refuse(
            at,
            "image",
            "needs the image's name, such as \"nginx:1.27\"",
        );
    }
    if image.is_some_and(|image| image.override_entrypoint)
        && !matches!(own.command, Some(Command::Exec(_)))
    {
        let why = "needs a `command` that is a list";
        out.refuse(at, "image.override_entrypoint", why);
    }
    match &own.command {
        None => {
            if image.is_none() {
                out.refuse(at, "", "nothing to run; set `command` or `image`");
            }
            Command::Exec(own.args.clone())
        }
        Some(command) if is_empty(command) => {
            out.refuse(at, "command", "is empty; name the program to run");
            command.clone()
        }
        Some(Command::Exec(words)) => Command::Exec([&words[..], &own.args].concat()),
        Some(shell @ Command::Shell(_)) => {
            if !own.args.is_empty() {
                let why =
                    "cannot follow a `command` that is a string; add them to it, or make it a list";
                out.refuse(at, "args", why);
            }
            shell.clone()
        }
    }
}

pub(super) fn is_empty(command: &Command) -> bool {
    match command {
        Command::Shell(line) => line.trim().is_empty(),
        Command::Exec(words) => words.first().is_none_or(String::is_empty),
    }
}

/// A command in the form of a pod's `exec.command`.
pub(super) fn shell_or_argv(command: &Command) -> Value {
    match command {
        Command::Shell(line) => json!({ "shell": line }),
        Command::Exec(words) => json!({ "argv": words }),
    }
}

/// Docker's options as a list of keys and values.
pub(super) fn docker_options(image: &Image) -> Vec<Value> {
    let options = image.docker_options.iter().flat_map(|(key, values)| {
        let values = values.0.iter();
        values.map(move |value| json!({ "key": key, "value": value }))
    });
    options.collect()
}

pub(super) fn of_app(out: &mut Output, own: &Container) {
    let root = At::default();
    match command(out, &root, own) {
        Command::Shell(line) => out.set(&root, "cmd", "command", line),
        Command::Exec(words) => out.set(&root, "args", "command", words),
    }
    if let Some(Short(image)) = &own.image {
        let at = root.join("container/docker", "image");
        let is_mesos = image.runtime == Some(Runtime::Mesos);
        let kind = if is_mesos { "MESOS" } else { "DOCKER" };
        out.set(&root, "container/type", "image.runtime", kind);
        out.set(&at, "image", "", &image.name);
        let always = image.pull == Some(Pull::Always);
        out.set(&at, "forcePullImage", "pull", always);
        out.set(&at, "privileged", "privileged", image.privileged);
        out.set(&at, "parameters", "docker_options", docker_options(image));
        pull_secret(out, &at, image);
        let of_docker = [
            ("privileged", is_mesos && image.privileged),
            (
                "docker_options",
                is_mesos && !image.docker_options.is_empty(),
            ),
        ];
        out.refuse_any(&at, &of_docker, NEEDS_DOCKER);
        if image.override_entrypoint {
            let why = "is supported only in a pod; add `pod = {}`, or write `command` as a string";
            out.refuse(&at, "override_entrypoint", why);
        }
    }
    resources(out, &root, own);
    shared(out, &root, own, ["env", "fetch"]);
    linux(out, &root.join("container", ""), own);
    let grace = own.kill_timeout.map(seconds);
    out.set(&root, "taskKillGracePeriodSeconds", "kill_timeout", grace);
}

pub(super) fn of_pod(out: &mut Output, at: &At, own: &Container) {
    let command = command(out, at, own);
    if command != Command::Exec(Vec::new()) {
        out.set(at, "exec/command", "command", shell_or_argv(&command));
    }
    if let Some(Short(image)) = &own.image {
        if image.override_entrypoint {
            out.set(at, "exec/overrideEntrypoint", "image", true);
        }
        let at = at.join("image", "image");
        out.set(&at, "kind", "", "DOCKER");
        out.set(&at, "id", "", &image.name);
        let always = image.pull == Some(Pull::Always);
        out.set(&at, "forcePull", "pull", always.then_some(true));
        pull_secret(out, &at, image);
        let of_docker = [
            ("runtime", image.runtime == Some(Runtime::Docker)),
            ("privileged", image.privileged),
            ("docker_options", !image.docker_options.is_empty()),
        ];
        out.refuse_any(&at, &of_docker, NOT_IN_PODS);
    }
    resources(out, &at.join("resources", ""), own);
    shared(out, at, own, ["environment", "artifacts"]);
    linux(out, at, own);
    out.set(at, "labels", "labels", &own.labels);
    let grace = own.kill_timeout.map(seconds);
    out.set(
        at,
        "lifecycle/killGracePeriodSeconds",
        "kill_timeout",
        grace,
    );
}

fn pull_secret(out: &mut Output, at: &At, image: &Image) {
    if let Some(source) = &image.auth_secret {
        let name = out.secret(at, "auth_secret", source);
        out.set(at, "pullConfig/secret", "auth_secret", name);
    }
}

fn resources(out: &mut Output, at: &At, own: &Container) {
    out.set(at, "cpus", "cpus", own.cpus.unwrap_or(CPUS));
    out.set(at, "mem", "memory", number(own.memory.unwrap_or(MEMORY).0));
    out.set(at, "disk", "disk", own.disk.map(|disk| number(disk.0)));
    out.set(at, "gpus", "gpus", own.gpus);
}

/// The fields that have one form in apps and pods, apart from the two names.
fn shared(out: &mut Output, at: &At, own: &Container, [env, fetch]: [&str; 2]) {
    out.set(at, "user", "user", &own.user);
    out.set(at, "tty", "tty", own.tty.then_some(true));
    out.set(at, "resourceLimits/cpus", "limits.cpus", own.limits.cpus);
    let memory = own.limits.memory.map(|limit| match limit {
        Limit::At(size) => number(size.0),
        Limit::Unlimited => json!("unlimited"),
    });
    out.set(at, "resourceLimits/mem", "limits.memory", memory);
    let variables = own.env.iter().map(|(name, value)| {
        let at = at.join("", "env").item(name);
        if name.is_empty() || name.contains('=') {
            out.refuse(&at, "", "a variable's name cannot be empty or contain `=`");
        }
        let value = match value {
            EnvValue::Text(text) => json!(text),
            EnvValue::Secret(from) => json!({ "secret": out.secret(&at, "secret", &from.secret) }),
        };
        (name.clone(), value)
    });
    let variables: Map<String, Value> = variables.collect();
    out.set(at, env, "env", variables);
    downloads(out, &at.join(fetch, "fetch"), own, "destPath");
}

/// Sets the list at `at`. `path` is the field for a file's path.
pub(super) fn downloads(out: &mut Output, at: &At, own: &Container, path: &str) {
    out.name(at, "", "");
    for (index, Short(fetch)) in own.fetch.iter().enumerate() {
        let at = out.next(at).item(index);
        if fetch.url.is_empty() {
            out.refuse(&at, "url", "is required");
        }
        out.set(&at, "uri", "url", &fetch.url);
        out.set(&at, path, "path", &fetch.path);
        out.set(&at, "extract", "extract", fetch.extract.unwrap_or(true));
        out.set(&at, "executable", "executable", fetch.executable);
        out.set(&at, "cache", "cache", fetch.cache);
    }
}

fn linux(out: &mut Output, at: &At, own: &Container) {
    let seccomp = own.seccomp.as_deref().map(|profile| match profile {
        "unconfined" => json!({ "unconfined": true }),
        name => json!({ "profileName": name }),
    });
    out.set(at, "linuxInfo/seccomp", "seccomp", seccomp);
    ipc(out, at, own.ipc, own.shm_size);
}

pub(super) fn ipc(out: &mut Output, at: &At, ipc: Option<Ipc>, shm_size: Option<Size>) {
    if ipc == Some(Ipc::Shared) && shm_size.is_some() {
        out.refuse(at, "shm_size", "needs `ipc = \"private\"`");
    }
    let mode = ipc.or(shm_size.map(|_| Ipc::Private)).map(|ipc| match ipc {
        Ipc::Private => "PRIVATE",
        Ipc::Shared => "SHARE_PARENT",
    });
    out.set(at, "linuxInfo/ipcInfo/mode", "ipc", mode);
    out.set_whole(at, "linuxInfo/ipcInfo/shmSize", "shm_size", shm_size);
}
