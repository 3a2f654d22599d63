//! The keys of one container, which mean the same in a service, a sidecar, a job and a lane.

use std::sync::Arc;

use shoal_api::image::{self, DaemonOptions, Rules};
use shoal_api::isolation::{Ceiling, ResourceLimits, SystemCalls};
use shoal_api::linux::{Ipc as IpcMode, Terminal};
use shoal_api::secret::{Secret, SecretPlace};
use shoal_api::service::TaskTemplate;
use shoal_api::task::Demand;
use shoal_api::task::Uri;
use shoal_api::{Amount, Resources};

use super::key::Key;
use super::volumes::{self, Scratch};
use crate::defaults::{CPUS, MEMORY};
use crate::limits::ARGUMENT_BYTES;
use crate::model::{
    Command, Container, EnvValue, Fetch, Image, Ipc, Limit, Pull, Runtime, Short, Size,
};

/// A compiled container.
pub(super) struct Task {
    pub template: TaskTemplate,
    /// What it needs from its agent, apart from the next two fields. A job stores those separately.
    pub demands: Vec<Demand>,
    pub secrets: Vec<Secret>,
    pub cached: Vec<Arc<str>>,
}

impl Task {
    pub fn compile(key: &Key, own: &Container, scratch: Scratch) -> Task {
        let command = command(key, own);
        let amounts = [
            ("cpus", own.cpus.unwrap_or(CPUS).0),
            ("memory", own.memory.unwrap_or(MEMORY).0),
            ("disk", own.disk.unwrap_or_default().0),
            ("gpus", own.gpus.unwrap_or(0).into()),
        ];
        key.refuse_if(amounts[0].1 < 0.001, "cpus", "must be at least 0.001");
        let (resources, mut secrets) = (resources(key, &amounts), Vec::new());
        let environment = environment(key, own, &mut secrets);
        let mut demands = volumes::mounts(key, own, scratch, &mut secrets);
        demands.extend(limits(key, own, &resources));
        demands.extend(own.tty.then(|| Demand::Terminal(Terminal::default())));
        demands.extend(ipc(key, own.ipc, own.shm_size).map(Demand::Ipc));
        demands.extend(own.seccomp.as_deref().and_then(|profile| match profile {
            "unconfined" => Some(Demand::SystemCalls(SystemCalls::All)),
            name => key.accept("seccomp", Demand::seccomp_profile(name)),
        }));
        super::container::add(key, own, &mut demands);
        let downloads = own.fetch.iter().map(|Short(fetch)| fetch);
        // Agents identify a cached file without its digest.
        let cached = downloads
            .clone()
            .filter(|it| it.cache)
            .filter_map(|it| it.url.split("#sha256=").next());
        let uris = downloads
            .enumerate()
            .map(|(index, it)| uri(&key.at("fetch").item(index), it));
        let template = TaskTemplate {
            command,
            context: Vec::new(),
            environment,
            user: super::container::authorized_user(own).map(Arc::from),
            resources,
            uris: uris.collect(),
            constraints: Vec::new(),
            kill_grace: own.kill_timeout.map(|it| key.time("kill_timeout", it)),
            image: (own.image.as_ref()).map(|Short(it)| image(&key.at("image"), it, &mut secrets)),
        };
        Task {
            template,
            demands,
            secrets,
            cached: cached.map(Arc::from).collect(),
        }
    }

    /// The template, and all demands in one list.
    pub fn into_parts(mut self) -> (TaskTemplate, Vec<Demand>) {
        self.demands
            .extend((!self.cached.is_empty()).then_some(Demand::Kept(self.cached)));
        self.demands
            .extend((!self.secrets.is_empty()).then_some(Demand::Secrets(self.secrets)));
        (self.template, self.demands)
    }
}

/// A command that runs without an image's entrypoint.
pub(super) fn program(key: &Key, command: &Command) -> shoal_api::Command {
    let (is_empty, program) = match command {
        Command::Shell(line) => (
            line.trim().is_empty(),
            shoal_api::Command::Shell(line.as_str().into()),
        ),
        Command::Exec(words) => {
            let arguments = shared(words);
            let program = arguments.first().cloned().unwrap_or_default();
            (
                program.is_empty(),
                shoal_api::Command::Exec { program, arguments },
            )
        }
    };
    key.refuse_if(is_empty, "command", "is empty; name the program to run");
    program
}

fn shared(words: &[String]) -> Vec<Arc<str>> {
    words.iter().map(|word| word.as_str().into()).collect()
}

fn command(key: &Key, own: &Container) -> shoal_api::Command {
    let overrides = own.image.as_ref().map(|image| image.0.override_entrypoint);
    let is_list = matches!(own.command, Some(Command::Exec(_)));
    key.refuse_if(
        overrides == Some(true) && !is_list,
        "image.override_entrypoint",
        "needs a `command` that is a list",
    );
    let mut whole = own.command_line();
    if let (Some(entrypoint), Command::Exec(words)) = (&own.entrypoint, &mut whole) {
        words.splice(..0, entrypoint.iter().cloned());
    }
    let is_shell = matches!(whole, Command::Shell(_));
    let has_entrypoint = own.entrypoint.as_ref().is_some_and(|it| !it.is_empty());
    key.refuse_if(
        is_shell && has_entrypoint,
        "command",
        "must be a list to follow `entrypoint`",
    );
    let words = match &whole {
        Command::Shell(line) => std::slice::from_ref(line),
        Command::Exec(words) => words,
    };
    if words.iter().any(|word| word.len() >= ARGUMENT_BYTES) {
        let why = format!(
            "exceeds the kernel's limit of {ARGUMENT_BYTES} bytes; run a script from `fetch`"
        );
        key.refuse("command", why);
    }
    let for_entrypoint = shoal_api::Command::Image {
        arguments: shared(words),
    };
    if own.command.is_none() && own.entrypoint.is_none() {
        key.refuse_if(
            own.image.is_none(),
            "",
            "nothing to run; set `command` or `image`",
        );
        return for_entrypoint;
    }
    let why = "cannot follow a `command` that is a string; add them to it, or make it a list";
    key.refuse_if(is_shell && !own.args.is_empty(), "args", why);
    let program = program(key, &whole);
    if is_list && overrides == Some(false) && own.entrypoint.is_none() {
        for_entrypoint
    } else {
        program
    }
}

fn image(key: &Key, own: &Image, secrets: &mut Vec<Secret>) -> image::Image {
    key.refuse_if(
        own.name.trim().is_empty(),
        "",
        "needs the image's name, such as \"nginx:1.27\"",
    );
    let is_mesos = own.runtime == Some(Runtime::Mesos);
    let why = "needs `runtime = \"docker\"`";
    key.refuse_if(
        is_mesos && !own.docker_options.is_empty(),
        "docker_options",
        why,
    );
    let auth = own.auth_secret.as_ref();
    secrets.extend(auth.map(|name| secret(&key.at("auth_secret"), name, SecretPlace::PullConfig)));
    let parameters = own.options().map(|(key, value)| (key.into(), value.into()));
    image::Image {
        fresh: own.pull == Some(Pull::Always),
        rules: if is_mesos {
            Rules::Mesos
        } else {
            Rules::Docker
        },
        daemon: DaemonOptions {
            is_privileged: own.privileged,
            parameters: parameters.collect(),
        },
        ..image::Image::named(&own.name)
    }
}

pub(super) fn secret(key: &Key, written: &str, place: SecretPlace) -> Secret {
    let name: Arc<str> = written.trim_start_matches('/').into();
    if name.split('/').any(|part| matches!(part, "" | "." | "..")) {
        key.refuse(
            "",
            format!("`{written}` is not the name of a secret; write one such as \"shop/db\""),
        );
    }
    Secret { name, place }
}

pub(super) fn resources(key: &Key, amounts: &[(&str, f64)]) -> Resources {
    let mut all = Resources::new();
    for &(name, value) in amounts {
        let amount = Amount::from_f64(value).filter(|_| value < 1e12);
        if let Some(amount) = key.accept(name, amount.ok_or("is too large")) {
            let resource = if name == "memory" { "mem" } else { name };
            key.accept(name, all.add(&Resources::scalar_of(resource, amount)));
        }
    }
    all
}

fn environment(key: &Key, own: &Container, secrets: &mut Vec<Secret>) -> Vec<(Arc<str>, Arc<str>)> {
    let why = "only the command line reads files; send the variables as `env`";
    key.refuse_if(!own.env_file.0.is_empty(), "env_file", why);
    let mut plain = Vec::new();
    for (name, value) in &own.env {
        let (key, name) = (key.at("env").item(name), Arc::<str>::from(name.as_str()));
        key.refuse_if(
            name.is_empty() || name.contains('='),
            "",
            "a variable's name cannot be empty or contain `=`",
        );
        match value {
            EnvValue::Text(text) if name.len() + text.len() + 2 > ARGUMENT_BYTES => {
                key.refuse(
                    "",
                    format!("exceeds the kernel's limit of {ARGUMENT_BYTES} bytes"),
                );
            }
            EnvValue::Text(text) => plain.push((name, text.as_str().into())),
            EnvValue::Secret(from) => secrets.push(secret(
                &key.at("secret"),
                &from.secret,
                SecretPlace::Variable(name),
            )),
        }
    }
    plain
}

fn uri(key: &Key, fetch: &Fetch) -> Uri {
    key.refuse_if(fetch.url.is_empty(), "url", "is required");
    let path = fetch.url.split(['?', '#']).next().unwrap_or_default();
    let file = fetch.path.as_deref();
    Uri {
        value: fetch.url.as_str().into(),
        file: file.or(path.rsplit('/').next()).unwrap_or_default().into(),
        executable: fetch.executable,
        extract: fetch.extract.unwrap_or(true) && !fetch.executable,
    }
}

fn limits(key: &Key, own: &Container, reserved: &Resources) -> Option<Demand> {
    let ceiling = |name: &str, reserved: Amount, limit: f64| {
        let (key, amount) = (key.at("limits"), Amount::from_f64(limit));
        let amount = key
            .accept(name, amount.ok_or("is too large"))
            .unwrap_or(reserved);
        key.refuse_if(
            amount < reserved,
            name,
            &format!("must not be less than `{name}`"),
        );
        Ceiling::Amount(amount)
    };
    let cpus = own.limits.cpus.map(|limit| match limit {
        Limit::At(cpus) => ceiling("cpus", reserved.scalar("cpus"), cpus.0),
        Limit::Unlimited => Ceiling::Infinite,
    });
    let mem = own.limits.memory.map(|limit| match limit {
        Limit::At(size) => ceiling("memory", reserved.scalar("mem"), size.0),
        Limit::Unlimited => Ceiling::Infinite,
    });
    (cpus.is_some() || mem.is_some())
        .then_some(Demand::ResourceLimits(ResourceLimits { cpus, mem }))
}

pub(super) fn ipc(key: &Key, ipc: Option<Ipc>, shm_size: Option<Size>) -> Option<IpcMode> {
    let size = shm_size.map(|size| key.whole_mebibytes("shm_size", size));
    key.refuse_if(size > Some(i32::MAX as u64), "shm_size", "is too large");
    key.refuse_if(
        ipc == Some(Ipc::Shared) && size.is_some(),
        "shm_size",
        "needs `ipc = \"private\"`",
    );
    Some(match ipc.or(size.map(|_| Ipc::Private))? {
        Ipc::Private => IpcMode::Private(size.map(|size| size as u32)),
        Ipc::Shared => IpcMode::Host,
    })
}
