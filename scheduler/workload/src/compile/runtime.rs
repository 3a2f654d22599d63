//! The keys for a container's confinement, processes and resolver.

use core::net::IpAddr;

use shoal_api::container::{Hook, Setting};

use super::container::is_name;
use super::key::Key;
use crate::limits::CONTAINER_ENTRIES;
use crate::model::{self, Container, Dns, Image, Pid, Short, Word, is_default};

pub(super) fn settings(key: &Key, own: &Container) -> Vec<Setting> {
    let Some(Short(image)) = &own.image else {
        for (name, is_set) in [
            ("init_process", own.init_process),
            ("groups", !own.groups.is_empty()),
            ("pids_limit", own.pids_limit.is_some()),
            ("pid", own.pid.is_some()),
            ("no_new_privileges", own.no_new_privileges),
            ("dns", !is_default(&own.dns)),
            ("post_start", !own.post_start.is_empty()),
        ] {
            key.refuse_if(is_set, name, "needs `image`");
        }
        return Vec::new();
    };
    let mut all = of_image(&key.at("image"), image);
    all.extend(processes(key, own));
    all.extend(dns(&key.at("dns"), &own.dns));
    key.at_most("post_start", own.post_start.len(), CONTAINER_ENTRIES);
    for (index, Short(one)) in own.post_start.iter().enumerate() {
        let key = key.at("post_start").item(index);
        all.extend(hook(&key, one, image).map(Setting::PostStart));
    }
    all
}

fn is_confined(image: &Image) -> bool {
    image.docker_rules || image.confined || image.non_root
}

/// Checks the keys that concern the other containers of a pod. The main container comes first.
pub(super) fn check_pod(all: &[(Key, &Container)]) {
    let mut with_volumes = all.iter().filter(|(_, it)| !it.volumes.is_empty());
    let is_closed =
        with_volumes.any(|(_, it)| it.image.as_ref().is_some_and(|it| is_confined(&it.0)));
    for (index, (key, own)) in all.iter().enumerate() {
        let why = "needs `image`: the volumes of a pod with a confined container are closed to the agent's users";
        key.refuse_if(
            is_closed && own.image.is_none() && !own.volumes.is_empty(),
            "volumes",
            why,
        );
        key.refuse_if(
            index == 0 && own.pid == Some(Pid::Pod),
            "pid",
            "only a sidecar can join the pod's namespace",
        );
    }
}

fn of_image(key: &Key, own: &Image) -> Vec<Setting> {
    let mut all = Vec::from_iter(own.docker_rules.then_some(Setting::DockerRules));
    all.extend(is_confined(own).then_some(Setting::Confined));
    all.extend(own.non_root.then_some(Setting::NonRoot));
    if let Some(platform) = &own.platform {
        let why = "must have the form \"linux/arm64\" or \"linux/arm/v7\"";
        key.refuse_if(!platform.splitn(3, '/').all(is_name), "platform", why);
        all.push(Setting::Platform(platform.as_str().into()));
    }
    all
}

fn processes(key: &Key, own: &Container) -> Vec<Setting> {
    let mut all = Vec::from_iter(own.init_process.then_some(Setting::Init));
    all.extend(own.no_new_privileges.then_some(Setting::NoNewPrivileges));
    key.at_most("groups", own.groups.len(), CONTAINER_ENTRIES);
    for Word(group) in &own.groups {
        key.refuse_if(!is_name(group), "groups", "each must be a name or a number");
        all.push(Setting::Group(group.as_str().into()));
    }
    key.refuse_if(
        own.pids_limit == Some(0),
        "pids_limit",
        "must be more than 0",
    );
    all.extend(own.pids_limit.map(Setting::PidsLimit));
    all.extend(own.pid.and_then(|it| match it {
        Pid::Host => Some(Setting::HostPid),
        Pid::Pod => Some(Setting::PodPid),
        Pid::Private => None,
    }));
    all
}

fn hook(key: &Key, own: &model::Hook, image: &Image) -> Option<Hook> {
    if let Some(Word(user)) = &own.user {
        let why = "needs `image.docker_rules`, and cannot be combined with `image.non_root`";
        key.refuse_if(!image.docker_rules || image.non_root, "user", why);
        let why = "must be `USER` or `USER:GROUP`, each a name or a number";
        key.refuse_if(!user.splitn(2, ':').all(is_name), "user", why);
    }
    let is_relative = own
        .working_dir
        .as_ref()
        .is_some_and(|it| !it.starts_with('/'));
    key.refuse_if(is_relative, "working_dir", "must be an absolute path");
    let why = "a variable's name cannot be empty or contain `=`";
    key.refuse_if(
        own.env.keys().any(|it| it.is_empty() || it.contains('=')),
        "env",
        why,
    );
    let command = key.accept("command", own.command.as_ref().ok_or("is required"))?;
    Some(Hook {
        command: super::task::program(key, command),
        user: own.user.as_ref().map(|it| it.0.as_str().into()),
        working_dir: own.working_dir.as_deref().map(Into::into),
        environment: own
            .env
            .iter()
            .map(|(name, value)| (name.as_str().into(), value.as_str().into()))
            .collect(),
    })
}

fn dns(key: &Key, own: &Dns) -> Vec<Setting> {
    let mut all = Vec::new();
    for it in &own.servers {
        key.refuse_if(
            it.parse::<IpAddr>().is_err(),
            "servers",
            "each must be an IP address",
        );
        all.push(Setting::NameServer(it.as_str().into()));
    }
    for it in &own.search {
        key.refuse_if(!is_name(it), "search", "each must be a domain name");
        all.push(Setting::DnsSearch(it.as_str().into()));
    }
    for it in &own.options {
        let why = "each must have the form `NAME` or `NAME:VALUE`";
        key.refuse_if(!it.splitn(2, ':').all(is_name), "options", why);
        all.push(Setting::DnsOption(it.as_str().into()));
    }
    key.at_most("", all.len(), CONTAINER_ENTRIES);
    all
}
