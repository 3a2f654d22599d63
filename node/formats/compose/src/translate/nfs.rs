//! Volumes whose `driver_opts` name an NFS export.

use serde_json::json;
use shoal_document::Node;

use super::names;
use crate::context::{Context, Rules};
use crate::load::Project;
use crate::tree::{Tree, placed};

/// Whether a declared volume names an export.
pub(super) fn is_export(declared: &Node) -> bool {
    matches!(declared.str("driver_opts.type"), "nfs" | "nfs4")
        && matches!(declared.str("driver"), "" | "local")
}

/// Whether a declared volume is mounted from its export.
pub(super) fn is_mounted(project: &Project, context: &Context, declared: &Node) -> bool {
    let mut services = project.root.entries("services");
    is_export(declared)
        && !context
            .local_volumes
            .contains(&names::resource(project, declared))
        && services.any(|(name, _)| context.rules(name) == Rules::Docker)
}

/// The native keys of such a volume. The native reader validates them.
pub(super) fn volume(project: &Project, declared: &Node, mount: &Node) -> Node {
    let device = declared.str("driver_opts.device");
    let (mut server, path) = device.split_once(":/").unwrap_or(("", device));
    let (mut options, mut read_only) = (Vec::new(), None);
    for option in declared.str("driver_opts.o").split(',').map(str::trim) {
        match (option, option.strip_prefix("addr=")) {
            // The kernel connects to `addr`, whatever the device names.
            (_, Some(address)) => server = address,
            ("ro", _) => read_only = Some(true),
            ("" | "rw" | "defaults", _) => {}
            _ => options.push(option),
        }
    }
    if declared.str("driver_opts.type") == "nfs4" && !options.iter().any(|it| it.contains("vers="))
    {
        options.insert(0, "vers=4");
    }
    let mut export = match server.contains(':') && !server.starts_with('[') {
        true => format!("[{server}]:/{path}"),
        false => format!("{server}:/{path}"),
    };
    if mount.has("volume.subpath") {
        export.extend(["/", mount.str("volume.subpath")]);
    }
    let name = names::resource(project, declared);
    let keys =
        json!({ "name": name, "nfs": export, "nfs_options": options, "read_only": read_only });
    placed(keys, declared.position)
}
