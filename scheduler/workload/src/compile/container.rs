//! The keys that configure a container as Docker's options do.

use core::net::IpAddr;
use std::collections::BTreeSet;

use shoal_api::container::{
    Access, CapabilityChange, Device, HOST_GATEWAY, Namespace, Setting, Sysctl,
};
use shoal_api::isolation::{CapabilitySet, Mount, Mounted};
use shoal_api::signal::signal_number;
use shoal_api::task::{Demand, Limited, ProcessLimit};

use super::extension::shares_secret;
use super::key::Key;
use super::volumes::mount_point;
use crate::limits::{CONTAINER_ENTRIES, HOSTNAME_BYTES};
use crate::model::{self, Container, Ipc, Limit, Mode, NetworkMode, Short, Ulimit, Word};

const ULIMITS: [(&str, Limited); 16] = [
    ("as", Limited::AddressSpace),
    ("core", Limited::Core),
    ("cpu", Limited::Cpu),
    ("data", Limited::Data),
    ("fsize", Limited::FileSize),
    ("locks", Limited::Locks),
    ("memlock", Limited::LockedMemory),
    ("msgqueue", Limited::MessageQueues),
    ("nice", Limited::Nice),
    ("nofile", Limited::OpenFiles),
    ("nproc", Limited::Processes),
    ("rss", Limited::ResidentSet),
    ("rtprio", Limited::RealtimePriority),
    ("rttime", Limited::RealtimeTime),
    ("sigpending", Limited::PendingSignals),
    ("stack", Limited::Stack),
];

/// Adds the keys to `demands`, which already has the container's volumes.
pub(super) fn add(key: &Key, own: &Container, demands: &mut Vec<Demand>) {
    check(key, own);
    let mut all = files(key, own);
    all.extend(super::files::settings(key, own));
    all.extend(has_docker_defaults(own).then_some(Setting::ImageEnvironment));
    all.extend(image_user(own).map(|name| Setting::ImageUser(name.into())));
    all.extend(tmpfs(key, own, demands));
    all.extend(extra_hosts(&key.at("extra_hosts"), own));
    all.extend(sysctls(&key.at("sysctls"), own));
    all.extend(devices(&key.at("devices"), own));
    all.extend(capabilities(&key.at("capabilities"), &own.capabilities));
    all.extend(own.read_only.then_some(Setting::ReadOnly));
    if let Some(path) = &own.working_dir {
        key.refuse_if(
            !path.starts_with('/'),
            "working_dir",
            "must be an absolute path",
        );
        all.push(Setting::WorkingDir(path.as_str().into()));
    }
    if let Some(Word(name)) = &own.stop_signal {
        let number = signal_number(name)
            .ok_or("unknown signal; use a name such as \"SIGQUIT\", or a number from 1 to 64");
        all.extend(key.accept("stop_signal", number).map(Setting::StopSignal));
    }
    all.extend(
        own.volumes
            .iter()
            .any(|it| it.anonymous)
            .then_some(Setting::AnonymousVolumes),
    );
    all.extend(super::runtime::settings(key, own));
    all.extend(super::nfs::settings(key, own));
    let before = demands.len();
    if let Some(name) = &own.hostname {
        let why = format!("must have 1 to {HOSTNAME_BYTES} letters, digits, `-`, `_` and `.`");
        key.refuse_if(
            !is_name(name) || name.len() > HOSTNAME_BYTES,
            "hostname",
            &why,
        );
        demands.push(Demand::Hostname(name.as_str().into()));
    }
    if !own.ulimits.is_empty() {
        let limits = own
            .ulimits
            .iter()
            .filter_map(|(name, it)| ulimit(&key.at("ulimits").item(name), name, it));
        demands.push(Demand::Limits(limits.collect()));
    }
    if !all.is_empty() || demands.len() > before {
        demands.push(Demand::Container(all));
    }
}

fn has_docker_defaults(own: &Container) -> bool {
    own.image
        .as_ref()
        .is_some_and(|it| it.0.docker_defaults || it.0.docker_rules)
}

/// The name for [`Setting::ImageUser`], if the image decides which ids the task has.
fn image_user(own: &Container) -> Option<&str> {
    let name = own.user.as_deref().unwrap_or_default();
    let is_fixed = name == "root" || name.split(':').all(|it| it.parse::<u32>().is_ok());
    // A hook with a user of its own needs the same permission as a container that runs as root.
    let is_fixed = is_fixed && own.post_start.iter().all(|it| it.0.user.is_none());
    (is_non_root(own) || (has_docker_defaults(own) && !is_fixed)).then_some(name)
}

/// The user for which the task is authorized. An image can choose root, unless the agent refuses that.
pub(super) fn authorized_user(own: &Container) -> Option<&str> {
    match image_user(own) {
        Some(_) => (!is_non_root(own)).then_some("root"),
        None => own.user.as_deref(),
    }
}

fn is_non_root(own: &Container) -> bool {
    own.image.as_ref().is_some_and(|it| it.0.non_root)
}

fn check(key: &Key, own: &Container) {
    for (name, is_set) in [
        ("entrypoint", own.entrypoint.is_some()),
        ("working_dir", own.working_dir.is_some()),
        ("hostname", own.hostname.is_some()),
        ("extra_hosts", !own.extra_hosts.is_empty()),
        ("read_only", own.read_only),
        ("devices", !own.devices.is_empty()),
    ] {
        let why = "needs `image`: without one, the task starts in its sandbox and sees the agent's files and devices";
        key.refuse_if(is_set && own.image.is_none(), name, why);
    }
    for (name, count) in [
        (
            "extra_hosts",
            own.extra_hosts.values().map(|it| it.0.len()).sum(),
        ),
        ("tmpfs", own.tmpfs.len()),
        ("sysctls", own.sysctls.len()),
        ("devices", own.devices.len()),
    ] {
        key.at_most(name, count, CONTAINER_ENTRIES);
    }
    let is_privileged = own.image.as_ref().is_some_and(|it| it.0.privileged);
    key.refuse_if(
        is_privileged && !own.capabilities.drop.is_empty(),
        "capabilities.drop",
        "has no effect with `image.privileged`",
    );
}

/// Refuses the sysctls that would change the agent's own network.
pub(super) fn check_network(key: &Key, own: &Container, mode: NetworkMode) {
    for name in own.sysctls.keys().filter(|it| it.starts_with("net.")) {
        let why = "would change the agent's network; set `network = \"bridge\"`";
        key.at("sysctls")
            .item(name)
            .refuse_if(mode == NetworkMode::Host, "", why);
    }
}

pub(super) fn is_name(name: &str) -> bool {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    !name.is_empty() && !name.starts_with('-') && name.chars().all(is_plain)
}

fn access(key: &Key, path: &str, mode: Option<Mode>, owner: Option<&Word>) -> Setting {
    let is_valid = owner.is_none_or(|it| it.0.splitn(2, ':').all(is_name));
    key.refuse_if(
        !is_valid,
        "owner",
        "must be `USER` or `USER:GROUP`, each a name or a number",
    );
    Setting::Access(Access {
        path: path.into(),
        mode: mode.map(|it| it.0),
        owner: owner.map(|it| it.0.as_str().into()),
    })
}

fn files(key: &Key, own: &Container) -> Vec<Setting> {
    let mut all = Vec::new();
    let mut add = |key: Key, path: &str, mode: Option<Mode>, owner| {
        key.refuse_if(
            mode.is_some_and(|it| it.0 > 0o777),
            "mode",
            "must be at most 0777",
        );
        all.push(access(&key, path, mode, owner));
    };
    for (index, it) in own.volumes.iter().enumerate() {
        if it.mode.is_some() || it.owner.is_some() {
            let key = key.at("volumes").item(index);
            key.refuse_if(
                it.secret.is_none(),
                it.mode.map_or("owner", |_| "mode"),
                "needs `secret`",
            );
            add(
                key,
                &mount_point(&it.path).unwrap_or_default(),
                it.mode,
                it.owner.as_ref(),
            );
        }
    }
    for (path, it) in &own.templates {
        if it.owner.is_some() || shares_secret(it, &own.env) {
            add(
                key.at("templates").item(path),
                path,
                it.mode,
                it.owner.as_ref(),
            );
        }
    }
    all
}

fn tmpfs(key: &Key, own: &Container, demands: &mut Vec<Demand>) -> Vec<Setting> {
    if own.tmpfs.is_empty() {
        return Vec::new();
    }
    let (mut settings, mut mounts) = (Vec::new(), Vec::new());
    if let Some(Demand::Mounts(volumes)) = demands
        .extract_if(.., |it| matches!(it, Demand::Mounts(_)))
        .next()
    {
        mounts = volumes;
    }
    let paths = own
        .volumes
        .iter()
        .map(|it| &it.path)
        .chain(own.templates.keys());
    let others = BTreeSet::from_iter(paths.filter_map(|it| mount_point(it).ok()));
    for (index, Short(it)) in own.tmpfs.iter().enumerate().take(CONTAINER_ENTRIES) {
        let key = key.at("tmpfs").item(index);
        let at = key
            .accept("path", mount_point(&it.path))
            .unwrap_or_default();
        key.refuse_if(
            at.contains(':'),
            "path",
            "cannot contain `:`; write options as `{ path = \"/run\", size = \"16MiB\" }`",
        );
        let is_used = others.contains(&at) || mounts.iter().any(|it| *it.at == *at);
        key.refuse_if(is_used, "path", "is used by another mount");
        // Only in an image are mount points created after the mounts above them.
        let (is_in_image, inside) = (own.image.is_some() && at.starts_with('/'), format!("{at}/"));
        key.refuse_if(
            !is_in_image && others.iter().any(|it| it.starts_with(&inside)),
            "path",
            "would hide a volume or a template below it",
        );
        let bytes = it.size.map(|size| (size.0 * 1024.0 * 1024.0) as u64);
        key.refuse_if(bytes == Some(0), "size", "must be more than 0");
        let is_docker = is_in_image && own.image.as_ref().is_some_and(|it| it.0.docker_rules);
        let why = "needs `image.docker_rules` and an absolute path";
        key.refuse_if(it.noexec && !is_docker, "noexec", why);
        settings.extend(it.noexec.then(|| Setting::NoExec(at.as_str().into())));
        let mode = it.mode.or((!is_docker).then_some(Mode(0o1777)));
        settings.push(access(&key, &at, mode, it.owner.as_ref()));
        mounts.push(Mounted {
            at: at.into(),
            read_only: false,
            what: Mount::Memory(bytes),
        });
    }
    demands.push(Demand::Mounts(mounts));
    settings
}

fn extra_hosts(key: &Key, own: &Container) -> Vec<Setting> {
    let mut all = Vec::new();
    for (name, addresses) in &own.extra_hosts {
        let key = key.item(name);
        key.refuse_if(
            !is_name(name),
            "",
            "a hostname consists of letters, digits, `-`, `_` and `.`",
        );
        key.refuse_if(addresses.0.is_empty(), "", "needs an address");
        for address in &addresses.0 {
            let is_valid = address == HOST_GATEWAY || address.parse::<IpAddr>().is_ok();
            key.refuse_if(!is_valid, "", "must be an IP address, or \"host-gateway\"");
            all.push(Setting::ExtraHost(
                name.as_str().into(),
                address.as_str().into(),
            ));
        }
    }
    all
}

fn sysctls(key: &Key, own: &Container) -> Vec<Setting> {
    let has_ipc = own
        .ipc
        .map_or(own.image.is_some() || own.shm_size.is_some(), |it| {
            it == Ipc::Private
        });
    let all = own.sysctls.iter().map(|(name, Word(value))| {
        let key = key.item(name);
        let sysctl = Sysctl { name: name.as_str().into(), value: value.as_str().into() };
        let why = "a task can set only `net.*`, `fs.mqueue.*`, `kernel.msg*`, `kernel.sem` and `kernel.shm*`; set others on the host";
        key.refuse_if(sysctl.namespace().is_none(), "", why);
        key.refuse_if(sysctl.namespace() == Some(Namespace::Ipc) && !has_ipc, "", "needs `ipc = \"private\"`");
        key.refuse_if(value.is_empty(), "", "needs a value");
        Setting::Sysctl(sysctl)
    });
    all.collect()
}

fn devices(key: &Key, own: &Container) -> Vec<Setting> {
    let mut paths = BTreeSet::new();
    let all = own.devices.iter().enumerate().filter_map(|(index, Short(it))| {
        let key = key.item(index);
        let below_dev = |name, path: &str| {
            let why = "to rename a device, write `{ host = \"/dev/ttyUSB0\", path = \"/dev/modem\" }`";
            key.refuse_if(path.contains(":/"), name, why);
            let path = mount_point(path).ok().filter(|it| it.starts_with("/dev/"));
            key.accept(name, path.ok_or("must be a path below /dev, without `..`"))
        };
        let host = below_dev("host", &it.host)?;
        let path = it.path.as_ref().map_or(Some(host.clone()), |it| below_dev("path", it))?;
        key.refuse_if(!paths.insert(path.clone()), "path", "is used by another device");
        Some(Setting::Device(Device { host: host.into(), path: path.into(), read_only: it.read_only }))
    });
    all.collect()
}

fn capabilities(key: &Key, own: &model::Capabilities) -> Option<Setting> {
    let set = |list, names: &[String]| {
        let sets = names.iter().filter_map(|written| {
            let found = match written.to_ascii_uppercase().trim_start_matches("CAP_") {
                "ALL" => Some(CapabilitySet::ALL),
                name => CapabilitySet::named(name),
            };
            key.accept(
                list,
                found.ok_or(format!(
                    "unknown capability `{written}`; see capabilities(7)"
                )),
            )
        });
        CapabilitySet(sets.fold(0, |all, it| all | it.0))
    };
    let (mut add, drop) = (set("add", &own.add), set("drop", &own.drop));
    if add == CapabilitySet::ALL {
        add.0 &= !drop.0;
    }
    (add.0 | drop.0 != 0).then_some(Setting::Capabilities(CapabilityChange { drop, add }))
}

fn ulimit(key: &Key, name: &str, own: &Ulimit) -> Option<ProcessLimit> {
    let known = ULIMITS.iter().find(|it| it.0 == name);
    let unknown = || {
        format!(
            "unknown limit; use one of {}",
            ULIMITS.map(|it| it.0).join(", ")
        )
    };
    let of = key.accept("", known.ok_or_else(unknown))?.1;
    let (soft, hard) = match own {
        Ulimit::Both(limit) => (*limit, *limit),
        Ulimit::Range(it) => key.accept(
            "",
            it.soft.zip(it.hard).ok_or("needs both `soft` and `hard`"),
        )?,
    };
    let [soft, hard] = [soft, hard].map(|limit| match limit {
        Limit::At(number) => Some(number),
        Limit::Unlimited => None,
    });
    key.refuse_if(
        soft.unwrap_or(u64::MAX) > hard.unwrap_or(u64::MAX),
        "soft",
        "must not exceed `hard`",
    );
    key.refuse_if(
        of == Limited::OpenFiles && hard.is_none(),
        "",
        "Linux always limits open files; use a number such as 1048576",
    );
    Some(ProcessLimit { of, soft, hard })
}
