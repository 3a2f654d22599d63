//! Volumes, bind mounts, tmpfs, configs and secrets.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use shoal_document::Node;

use super::local::{self, Local, Reader};
use super::{Service, names, nfs, size, subpath};
use crate::context::Rules;
use crate::files::{self, Entry, Files};
use crate::limits::COPY_BYTES;
use crate::load::short;
use crate::tree::{Tree, placed};

const SOCKET: &str = "tasks do not run under Docker, so they get no Docker socket; remove this, and use `shoal ingress` for routing, or Shoal's API for logs, metrics and updates";

pub(super) fn translate(service: &mut Service<'_>, local: &Local) -> Option<()> {
    if let Some(key) = service.rest.take("use_api_socket").filter(|it| it.is("")) {
        service.refuse(&key, "use_api_socket", SOCKET);
    }
    service.rest.take("volumes");
    service.rest.take("volumes_from");
    for item in service.rest.take_list("tmpfs") {
        short_tmpfs(service, &item);
    }
    let (all, mut nested) = (collect(service)?, BTreeMap::new());
    let others = service.extension.list("volumes").iter();
    let others = others
        .chain(service.native.list("tmpfs"))
        .map(|it| it.str("path"));
    let targets = BTreeSet::from_iter(all.keys().copied().chain(others).map(PathBuf::from));
    for (owner, mut rest) in all.into_values() {
        let mount = rest.clone();
        for key in [
            "type",
            "source",
            "target",
            "read_only",
            "consistency",
            "tmpfs",
            "volume.nocopy",
            "volume.subpath",
            "bind.create_host_path",
        ] {
            rest.take(key);
        }
        rest.take_if("bind.propagation", |it| it.ends_with("private"));
        // Tasks have no SELinux label of their own, so there is nothing to relabel.
        rest.take("bind.selinux");
        service.rest.push("volumes", rest);
        let mut inner = Vec::new();
        if let Some(mut native) = volume(service, owner, &mount, local, &mut inner) {
            for (path, mut keys) in inner {
                if mount.is("read_only") {
                    keys.put("read_only", true);
                }
                nested.insert(
                    files::join(Path::new(mount.str("target")), &path.to_string_lossy()),
                    keys,
                );
            }
            if native.has("source") && service.is_global() {
                service.warn(&mount, "volumes", "each instance of a global service gets its own empty volume of 1GiB; set another `size` in `x-shoal.volumes`");
                native.put("", json!({ "size": "1GiB" }));
            } else if mount.is("read_only") && native.entries("").len() > 0 {
                native.put("read_only", true);
            }
            if native.has("source") && service.is_replicated() {
                service.warn(
                    &mount,
                    "volumes",
                    "all instances share the volume, so they run on one agent",
                );
            }
            native.position = mount.position;
            native.put("path", mount.str("target"));
            service.native.push("volumes", native);
        }
    }
    for (path, mut keys) in nested.into_iter().filter(|it| !targets.contains(&it.0)) {
        keys.put("path", path.to_string_lossy());
        service.native.push("volumes", keys);
    }
    Some(())
}

/// Tells the writable copies that the file asks for from those of an earlier release, which can hold data.
pub(super) fn mark_scratch(service: &mut Service<'_>) {
    if service.context.keeps_mounts(service.name) {
        return;
    }
    for volume in service.native.children("volumes") {
        let is_copy = (volume.has("file") || volume.has("files")) && !volume.has("source");
        if is_copy && !volume.is("read_only") {
            volume.put("scratch", true);
        }
    }
}

/// The mounts by target, each with the service that declares it. Parents come before the paths below them.
fn collect<'a>(service: &mut Service<'a>) -> Option<BTreeMap<&'a str, (&'a str, Node)>> {
    let mut all = BTreeMap::<&str, _>::new();
    let mut seen = BTreeSet::new();
    let mut next = vec![(service.name, service.written, false)];
    while let Some((owner, node, read_only)) = next.pop() {
        for mount in node
            .list("volumes")
            .iter()
            .filter(|it| !local::is_replaced(node, it))
        {
            let mut copy = service.report.copy(mount)?;
            let is_declared = !service.context.keeps_mounts(service.name)
                && local::is_read_only(service.project, mount);
            copy.put(
                "read_only",
                read_only || mount.is("read_only") || is_declared,
            );
            all.entry(mount.str("target")).or_insert((owner, copy));
        }
        for item in node.list("volumes_from") {
            let (name, mode) = item.str("").split_once(':').unwrap_or((item.str(""), ""));
            match service.project.find("services", name) {
                Some(other) => next.extend(seen.insert(name).then_some((
                    name,
                    other,
                    read_only || mode == "ro",
                ))),
                None => service.refuse(
                    item,
                    "volumes_from",
                    "can name only a service of this project; share an external volume instead",
                ),
            }
        }
    }
    if let Some(path) = super::level3::image_volume(service) {
        let others = service
            .native
            .list("tmpfs")
            .iter()
            .chain(service.extension.list("volumes"));
        let mut targets = all
            .keys()
            .copied()
            .chain(others.map(|it| it.str("path")))
            .map(Path::new);
        if !targets.any(|it| {
            it.starts_with(path) && it.extension().is_none() || Path::new(path).starts_with(it)
        }) {
            let mount = json!({ "type": "volume", "target": path });
            all.insert(
                path,
                (service.name, placed(mount, service.written.position)),
            );
        }
    }
    Some(all)
}

/// The source of a native volume, if the mount needs one. `inner` gets the separate volumes that belong inside it.
fn volume(
    service: &mut Service<'_>,
    owner: &str,
    mount: &Node,
    local: &Local,
    inner: &mut Vec<(PathBuf, Node)>,
) -> Option<Node> {
    let (project, target) = (service.project, mount.str("target"));
    check_driver(service, mount);
    if let Some(path) = local::bound(project, mount) {
        let reader = Reader::of(project, service.context, service.name);
        let Some(found) = local.get(&(path.clone(), reader)) else {
            return host(service, mount, &path.to_string_lossy());
        };
        for (path, keys) in &found.inner {
            inner.push((path.clone(), service.report.copy(keys)?));
        }
        return service.report.copy(&found.keys);
    }
    let name = match (
        mount.str("type"),
        project.find("volumes", mount.str("source")),
    ) {
        ("tmpfs", _) => {
            let mut options = placed(mount.value("tmpfs"), mount.position);
            options.put("path", target);
            tmpfs(service, options);
            return None;
        }
        ("volume", Some(declared))
            if service.rules == Rules::Docker
                && nfs::is_mounted(project, service.context, declared) =>
        {
            return Some(nfs::volume(project, declared, mount));
        }
        ("volume", Some(declared)) => names::resource(project, declared),
        ("volume", None) if has_replicas(service) && owner == service.name => {
            service.warn(mount, "volumes", &format!("with several instances, {target} is temporary, and each update discards it; for a lasting volume, set `size` in `x-shoal.volumes`"));
            return Some(placed(json!({}), mount.position));
        }
        ("volume", None) => names::segment(&format!("{owner}{target}")),
        (kind, _) => {
            service.refuse(
                mount,
                "volumes",
                &format!("the type `{kind}` is not supported; use a volume, a bind mount or tmpfs"),
            );
            return None;
        }
    };
    Some(named(service, (owner, mount), name, inner))
}

/// The native keys of a mount of the volume `name`, which `owner` declares.
fn named(
    service: &Service<'_>,
    (owner, mount): (&str, &Node),
    mut name: String,
    inner: &mut Vec<(PathBuf, Node)>,
) -> Node {
    let project = service.project;
    // A name with a slash would be one volume for all sites.
    if service.extension.has("sites") || project.root.has("x-shoal.sites") {
        name = names::segment(&name);
    }
    let parts = subpath::resolve(service, mount, &name);
    let separate = parts.inner.into_iter();
    inner.extend(separate.map(|(path, it)| {
        (
            path,
            placed(json!({ "source": it, "no_copy": true }), mount.position),
        )
    }));
    let is_external = service.rules == Rules::Docker
        && project
            .find("volumes", mount.str("source"))
            .is_some_and(|it| it.is("external"));
    let is_anonymous =
        service.rules == Rules::Docker && !mount.has("source") && owner == service.name;
    placed(
        json!({ "source": parts.source, "subpath": parts.subpath, "anonymous": is_anonymous.then_some(true), "external": is_external.then_some(true), "no_copy": mount.is("volume.nocopy").then_some(true) }),
        mount.position,
    )
}

/// Refuses a volume whose driver would be ignored, because it would be an empty local directory.
fn check_driver(service: &mut Service<'_>, mount: &Node) {
    let declared = service.project.find("volumes", mount.str("source"));
    let Some(declared) = declared.filter(|_| mount.str("type") == "volume") else {
        return;
    };
    let is_bind = local::bound(service.project, mount).is_some();
    let is_local = matches!(declared.str("driver"), "" | "local" | "default");
    let has_options = declared.entries("driver_opts").len() > 0;
    if is_bind
        || is_local && !has_options
        || nfs::is_export(declared)
        || service.context.keeps_mounts(service.name)
    {
        return;
    }
    let kind = [
        declared.str("driver_opts.type"),
        declared.str("driver"),
        "local",
    ];
    let kind = kind
        .into_iter()
        .find(|it| !it.is_empty())
        .unwrap_or_default();
    let why = format!(
        "this `{kind}` storage is not supported, and the service would start on a local directory instead; mount the storage on \
         the agents and bind its path, or remove `driver` and `driver_opts` to use a volume on one agent"
    );
    service.report.error(
        declared.position,
        &format!("volumes.{}", mount.str("source")),
        &why,
    );
}

/// Under Docker's rules, a sidecar has the replicas of its pod.
fn has_replicas(service: &Service<'_>) -> bool {
    let main = service
        .project
        .find("services", names::main(service.project, service.name));
    let counts = ["deploy.replicas", "scale", "x-shoal.instances"];
    let is_many = |it: &Node| {
        it.has("x-shoal.autoscale") || counts.iter().any(|key| it.value(key).as_i64() > Some(1))
    };
    service.is_replicated() || service.rules == Rules::Docker && main.is_some_and(is_many)
}

fn host(service: &mut Service<'_>, mount: &Node, path: &str) -> Option<Node> {
    if [path, mount.str("target")]
        .iter()
        .any(|it| it.ends_with("/docker.sock"))
    {
        service.refuse(mount, "volumes", SOCKET);
        return None;
    }
    if short::is_foreign(mount.str("source")) {
        service.refuse(
            mount,
            "volumes",
            "agents have no Windows paths; use a path that is relative to the Compose file",
        );
    }
    if matches!(path, "/etc/localtime" | "/etc/timezone") {
        service.report.warn(
            mount.position,
            path,
            "not mounted, so the service uses its image's time zone; set `TZ` in `environment`",
        );
        return None;
    }
    Some(placed(json!({ "host": path }), mount.position))
}

fn owner(options: &Node) -> Option<String> {
    let id = |key| options.get(key).map_or("0", |it| it.str(""));
    (options.has("uid") || options.has("gid")).then(|| format!("{}:{}", id("uid"), id("gid")))
}

fn short_tmpfs(service: &mut Service<'_>, item: &Node) {
    let (path, written) = item.str("").split_once(':').unwrap_or((item.str(""), ""));
    let mut options = placed(json!({ "path": path }), item.position);
    for option in written.split_terminator(',') {
        let (key, text) = option.split_once('=').unwrap_or((option, ""));
        let value = match key {
            "size" => short::bytes(text).ok(),
            "mode" | "uid" | "gid" => Some(json!(text)),
            "exec" => Some(json!(true)),
            "noexec" if service.rules == crate::Rules::Docker => continue,
            "rw" | "nosuid" | "nodev" => continue,
            _ => None,
        };
        match value {
            Some(value) => options.put(key, value),
            None => service.warn(item, "tmpfs", &format!("the option `{option}` is ignored; a size in bytes, `mode`, `uid` and `gid` apply")),
        }
    }
    tmpfs(service, options);
}

fn tmpfs(service: &mut Service<'_>, options: Node) {
    // Default to 4 GiB. The native default is the small memory reservation, whereas Docker's is
    // half of the host's memory.
    let size = options
        .get("size")
        .filter(|it| it.str("") != "0")
        .map_or(json!("4GiB"), |it| size(it).to_value());
    let mut native = json!({ "path": options.str("path"), "size": size, "mode": options.value("mode"), "owner": owner(&options) });
    if service.rules == crate::Rules::Docker {
        native["owner"] = json!(owner(&options).as_deref().unwrap_or("0:0"));
        native["noexec"] = json!(!options.has("exec"));
    }
    match options.str("path") {
        "/dev/shm" => service.native.put("shm_size", size),
        _ => service
            .native
            .push("tmpfs", placed(native, options.position)),
    }
}

/// Mounts the configs and secrets, and adds the values of the secrets to `secrets`.
pub(super) fn grants(
    service: &mut Service<'_>,
    files: &dyn Files,
    secrets: &mut BTreeMap<String, Vec<u8>>,
) -> Option<()> {
    let project = service.project;
    for kind in ["configs", "secrets"] {
        for grant in service.rest.take_list(kind) {
            let declared = project.find(kind, grant.str("source"))?;
            let (key, mut name) = (
                format!("{kind}.{}", grant.str("source")),
                declared.str("name").to_owned(),
            );
            let mut file = Value::Null;
            if !declared.is("external") {
                let content = content(service, declared, files);
                let Some((bytes, mode)) = service.report.accept(declared.position, &key, content)
                else {
                    continue;
                };
                service.report.charge(grant.position, 2 * bytes.len())?;
                let own = name
                    .strip_prefix(&format!("{}_", project.name))
                    .unwrap_or(&name);
                name = format!("{}/{}", names::label(&project.name), names::segment(own));
                match kind {
                    "configs" => {
                        file = local::file(
                            &bytes,
                            u32::from_str_radix(grant.str("mode"), 8).unwrap_or(mode),
                        )
                    }
                    _ => _ = secrets.insert(name.clone(), bytes),
                }
            } else if kind == "configs" {
                service.report.warn(declared.position, &key, &format!("an external config is read from the secret `{name}`; create it with `shoal secret`"));
            }
            local::check_private_key(&file, declared.position, &key, service.report);
            let (path, owner) = (grant.str("target"), owner(&grant));
            if !file.is_null() && owner.is_some() && service.rules == crate::Rules::Level3 {
                service.warn(&grant, kind, "`uid` and `gid` are ignored; use a `mode` that lets the service read the file, or a secret");
            }
            let mut native = match file {
                Value::Null => {
                    json!({ "path": path, "secret": name, "mode": grant.get("mode").map_or("0444", |it| it.str("")), "owner": owner })
                }
                file => json!({ "path": path, "file": file }),
            };
            if service.rules == crate::Rules::Docker {
                set_access(&mut native, (declared, &grant), service, files);
            }
            service
                .native
                .push("volumes", placed(native, grant.position));
        }
    }
    Some(())
}

/// Gives a config or a secret the owner and the mode that it has under Docker.
fn set_access(
    native: &mut Value,
    (declared, grant): (&Node, &Node),
    service: &Service<'_>,
    files: &dyn Files,
) {
    // Compose binds a `file`. Swarm copies it.
    let is_bound = declared.has("file") && !service.is_stack;
    let mut keys = native;
    if keys.get("file").is_some() {
        keys["read_only"] = json!((is_bound || service.is_stack).then_some(true));
        keys = &mut keys["file"];
    }
    match owner(grant) {
        Some(owner) => keys["owner"] = json!(owner),
        None if !is_bound => keys["owner"] = json!("0:0"),
        // Compose ignores this `mode`, so it must not lock the task's user out.
        None if grant.has("mode") => {}
        None => {
            if let Some(local) = files.attributes(Path::new(declared.str("file"))) {
                keys["owner"] = json!(local.owner);
                keys["mode"] = json!(format!("{:04o}", local.mode));
            }
        }
    }
}

/// The bytes and the default mode of a config or a secret.
fn content(
    service: &Service<'_>,
    declared: &Node,
    files: &dyn Files,
) -> Result<(Vec<u8>, u32), String> {
    match ["file", "environment", "content"].map(|key| declared.get(key).and_then(Node::text)) {
        [Some(path), None, None] => {
            let path = files::join(Path::new("/"), path);
            let is_executable =
                matches!(files.entry(&path), Ok(Entry::File { mode, .. }) if mode & 0o100 != 0);
            Ok((
                files::read(files, &path, COPY_BYTES)?,
                if is_executable { 0o555 } else { 0o444 },
            ))
        }
        [None, Some(name), None] => match declared
            .get("environment")
            .and_then(|it| service.project.contents.get(&it.position))
        {
            Some(value) => Ok((value.clone().into_bytes(), 0o444)),
            None => Err(format!(
                "variable `{name}` is not set; set it in `.env` or in the environment"
            )),
        },
        [None, None, Some(text)] => Ok((text.into(), 0o444)),
        _ => Err("set exactly one of `file`, `environment`, `content` and `external`".to_owned()),
    }
}
