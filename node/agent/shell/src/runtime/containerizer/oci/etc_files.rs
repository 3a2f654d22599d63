//! What Docker adds to the files of an image: private copies of the name resolution files, and `VOLUME` directories.

use std::fs::{self, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _, fchown};
use std::path::Path;

use shoal_agent::image::Process;
use shoal_api::container::HOST_GATEWAY;
use shoal_api::{HostPort, TaskSpec};
use shoal_keeper::protocol::Part;
use shoal_network::with_dns_settings;

use crate::runtime::containerizer::dns::resolv_conf;
use crate::runtime::sandbox::private;

/// The name of this host, which a task without a network of its own has too.
pub fn host_name() -> String {
    let uname = rustix::system::uname();
    uname.nodename().to_string_lossy().into_owned()
}

/// Prepares `/etc/hosts`, `/etc/hostname` and `/etc/resolv.conf` in a sandbox, for a task whose root is user `root`.
/// A task with a network of its own has them already. Returns each path in the image with its source.
///
/// # Errors
/// The sandbox cannot be written.
pub fn name_files(
    spec: &TaskSpec,
    agent: &HostPort,
    sandbox: &Path,
    has_network: bool,
    root: u32,
) -> io::Result<Vec<(String, String)>> {
    let own = sandbox.join(private::DIRECTORY);
    private::create_dir(&own, 0o755)?;
    let own = fs::canonicalize(own)?;
    let mut files = Vec::new();
    for name in ["resolv.conf", "hosts", "hostname"] {
        let source = own.join(name);
        let mut text = Vec::new();
        if has_network {
            let mut options = OpenOptions::new();
            let options = options.read(true).custom_flags(libc::O_NOFOLLOW);
            options.open(&source)?.read_to_end(&mut text)?;
        } else {
            text = of_host(name, spec);
        }
        // A fetched archive may have put a link there.
        let _absent = fs::remove_file(&source);
        let mut options = OpenOptions::new();
        let mut file = options.write(true).create_new(true).open(&source)?;
        if name == "hosts" {
            // The first entry of a name wins.
            file.write_all(extra_hosts(spec, agent, has_network)?.as_bytes())?;
        }
        file.write_all(&text)?;
        file.set_permissions(fs::Permissions::from_mode(0o644))?;
        fchown(&file, Some(root), Some(root))?;
        files.push((format!("etc/{name}"), source.display().to_string()));
    }
    Ok(files)
}

fn extra_hosts(spec: &TaskSpec, agent: &HostPort, has_network: bool) -> io::Result<String> {
    let gateway = match has_network {
        true => agent
            .ip()
            .filter(|ip| !ip.is_loopback())
            .map(|ip| ip.to_string()),
        false => Some("127.0.0.1".to_owned()),
    };
    let own = spec
        .hostname()
        .filter(|_| !has_network)
        .map(|name| (&**name, "127.0.1.1"));
    let lines = spec
        .settings()
        .extra_hosts
        .into_iter()
        .chain(own)
        .map(|(name, address)| {
            let address = if address == HOST_GATEWAY {
                gateway.as_deref()?
            } else {
                address
            };
            Some(format!("{address} {name}\n"))
        });
    let why = "host-gateway needs an agent that advertises an IP address other than loopback; set advertise_agent_http";
    lines
        .collect::<Option<_>>()
        .ok_or_else(|| io::Error::other(why))
}

fn of_host(name: &str, spec: &TaskSpec) -> Vec<u8> {
    let hostname = spec.hostname().map(|it| &**it);
    let text = fs::read(Path::new("/etc").join(name));
    match name {
        "hostname" => format!("{}\n", hostname.map_or_else(host_name, str::to_owned)).into_bytes(),
        "hosts" => text.unwrap_or_else(|_| b"127.0.0.1 localhost\n::1 localhost\n".to_vec()),
        _ => {
            let text = with_dns_settings(&String::from_utf8_lossy(&text.unwrap_or_default()), spec);
            resolv_conf::stamped(&text).into_bytes()
        }
    }
}

/// The `VOLUME` directories that the task's own `mounts` do not replace. One that the image has keeps its owner and
/// mode. A missing one is created in the task's writable layer, and any user can write to it unless it `is_closed`.
pub fn volume_directories(process: &Process, mounts: &[Part], is_closed: bool) -> Vec<Part> {
    let is_mounted = |path: &Path| {
        mounts.iter().any(|part| {
            let at = |target: &str| Path::new(target.trim_start_matches('/')) == path;
            matches!(part, Part::Bind { target, .. } if at(target))
        })
    };
    let is_possible = |path: &&str| {
        let path = Path::new(path);
        !path.starts_with("proc") && !path.starts_with("sys") && !is_mounted(path)
    };
    let paths = process.volume_paths().filter(is_possible);
    let folder = |path: &str| Part::Folder {
        path: path.to_owned(),
        mode: if is_closed { 0o755 } else { 0o777 },
    };
    paths.map(folder).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volumes_are_created_unless_something_else_is_mounted_there() {
        let config = r#"{"Volumes": {"/data/": {}, "cache": {}, "/": {}, "/a/../b": {}, "/sys/fs/x": {},
                         "/run/app.sock": null}}"#;
        let process: Process = serde_json::from_str(config).unwrap();
        let socket = Part::Bind {
            source: "/run/other.sock".to_owned(),
            target: "/run/app.sock".to_owned(),
            is_folder: false,
            read_only: false,
        };
        let expected = ["data", "cache"].map(|path| Part::Folder {
            path: path.to_owned(),
            mode: 0o777,
        });
        assert_eq!(volume_directories(&process, &[socket], false), expected);
    }
}
