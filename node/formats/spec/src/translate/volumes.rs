//! The volumes of apps, pods and jobs.

use std::collections::BTreeSet;

use super::output::{At, Output};
use crate::defaults::volume_name;
use crate::model::{Constraint, Container, Volume};

/// What a volume mounts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind<'a> {
    Persistent,
    Host(&'a str),
    Secret(&'a str),
    Scratch,
}

fn kind<'a>(out: &mut Output, at: &At, volume: &'a Volume) -> Kind<'a> {
    if volume.path.is_empty() {
        out.refuse(at, "path", "is required");
    }
    let kind = match (volume.size, &volume.host, &volume.secret) {
        (Some(_), None, None) => Kind::Persistent,
        (None, Some(host), None) => Kind::Host(host),
        (None, None, Some(secret)) => Kind::Secret(secret),
        (None, None, None) => Kind::Scratch,
        _ => {
            out.refuse(at, "", "set only one of `size`, `host` and `secret`");
            return Kind::Persistent;
        }
    };
    out.refuse_any(at, &[("host", kind == Kind::Host(""))], "is empty");
    if kind != Kind::Persistent {
        let of_disks = [
            ("disk_type", volume.disk_type.is_some()),
            ("disk_profile", volume.disk_profile.is_some()),
            ("max_size", volume.max_size.is_some()),
            ("disk_constraints", !volume.disk_constraints.is_empty()),
        ];
        out.refuse_any(
            at,
            &of_disks,
            "needs `size`, which makes a persistent volume",
        );
    }
    if volume.read_only && matches!(kind, Kind::Persistent | Kind::Scratch) {
        out.refuse(at, "read_only", "needs `host`");
    }
    if volume.name.is_some() && matches!(kind, Kind::Host(_) | Kind::Secret(_)) {
        out.refuse(at, "name", "has no effect with `host` or `secret`");
    }
    kind
}

fn persistent(out: &mut Output, at: &At, volume: &Volume) {
    let at = at.join("persistent", "");
    out.set_whole(&at, "size", "size", volume.size);
    out.set(&at, "type", "disk_type", volume.disk_type);
    out.set(&at, "profileName", "disk_profile", &volume.disk_profile);
    out.set_whole(&at, "maxSize", "max_size", volume.max_size);
    let constraints = Vec::from_iter(volume.disk_constraints.iter().map(Constraint::words));
    out.set(&at, "constraints", "disk_constraints", constraints);
}

fn name(volume: &Volume) -> String {
    let name = volume.name.clone();
    name.unwrap_or_else(|| volume_name(&volume.path))
}

/// Sets a volume in the form that apps and jobs share.
fn mount(out: &mut Output, at: &At, volume: &Volume, kind: Kind<'_>) {
    out.name(at, "", "");
    out.set(at, "containerPath", "path", &volume.path);
    if let Kind::Secret(source) = kind {
        let name = out.secret(at, "secret", source);
        return out.set(at, "secret", "secret", name);
    }
    if let Kind::Host(host) = kind {
        out.set(at, "hostPath", "host", host);
    }
    let mode = if volume.read_only { "RO" } else { "RW" };
    out.set(at, "mode", "read_only", mode);
}

pub(super) fn of_app(out: &mut Output, volumes: &[Volume]) {
    let list = At::default().join("container/volumes", "volumes");
    out.name(&list, "", "");
    for (index, volume) in volumes.iter().enumerate() {
        let at = out.next(&list).item(index);
        let kind = kind(out, &at, volume);
        if kind == Kind::Scratch {
            let why =
                "set one of `size`, `host` and `secret`; only pods and jobs have scratch volumes";
            out.refuse(&at, "", why);
        }
        let is_direct = !volume.path.contains('/')
            && (volume.name.as_ref()).is_none_or(|name| *name == volume.path);
        if kind != Kind::Persistent || is_direct {
            mount(out, &at, volume, kind);
            if kind == Kind::Persistent {
                persistent(out, &at, volume);
            }
            continue;
        }
        // A persistent volume is a directory in the sandbox. A second entry mounts that directory at the path.
        let name = name(volume);
        out.set(&at, "containerPath", "name", &name);
        persistent(out, &at, volume);
        let second = out.next(&list).item(index);
        mount(out, &second, volume, Kind::Host(&name));
    }
}

pub(super) fn of_job(out: &mut Output, volumes: &[Volume]) {
    let list = At::default().join("container/volumes", "volumes");
    for (index, volume) in volumes.iter().enumerate() {
        let at = out.next(&list).item(index);
        let kind = kind(out, &at, volume);
        let keys = [
            ("size", volume.size.is_some()),
            ("name", volume.name.is_some()),
        ];
        out.refuse_any(
            &at,
            &keys,
            "a job cannot keep or share a volume; use `host`",
        );
        mount(out, &at, volume, kind);
    }
}

pub(super) fn of_pod(out: &mut Output, containers: &[(At, &Container)]) {
    let list = At::default().join("volumes", "volumes");
    out.name(&list, "", "");
    let all = containers.iter().flat_map(|(_, one)| &one.volumes);
    let sized: Vec<&Volume> = all.filter(|volume| volume.size.is_some()).collect();
    let mut declared = BTreeSet::new();
    for (position, (container, one)) in containers.iter().enumerate() {
        for (index, volume) in one.volumes.iter().enumerate() {
            let at = out.next(&container.join("volumeMounts", "volumes"));
            let at = at.item(index);
            let kind = kind(out, &at, volume);
            let own = match kind {
                Kind::Persistent | Kind::Scratch => name(volume),
                Kind::Host(_) | Kind::Secret(_) => format!("mount-{position}-{index}"),
            };
            out.set(&at, "name", "name", &own);
            out.set(&at, "mountPath", "path", &volume.path);
            out.set(&at, "readOnly", "read_only", volume.read_only);
            // The first mount with a size declares a persistent volume, and the others refer to it.
            let owner = sized.iter().find(|other| name(other) == own);
            if kind == Kind::Persistent && owner.is_some_and(|owner| owner.size != volume.size) {
                out.refuse(
                    &at,
                    "size",
                    format!("the volume `{own}` already has another size"),
                );
            }
            if (kind == Kind::Scratch && owner.is_some()) || !declared.insert(own.clone()) {
                continue;
            }
            let at = at.moved(format!("/volumes/{}", declared.len() - 1));
            out.set(&at, "name", "name", own);
            match kind {
                Kind::Persistent => persistent(out, &at, volume),
                Kind::Host(host) => out.set(&at, "host", "host", host),
                Kind::Secret(source) => {
                    let name = out.secret(&at, "secret", source);
                    out.set(&at, "secret", "secret", name);
                }
                Kind::Scratch => {}
            }
        }
    }
}
