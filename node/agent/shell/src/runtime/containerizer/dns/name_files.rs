//! Mounts the `hosts`, `hostname` and `resolv.conf` of a task's network over those of the host.

use std::fs::{self, OpenOptions, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use shoal_api::TaskSpec;
use shoal_keeper::protocol::Fixture;
use shoal_network::{NameFile, Place, RESOLV_CONF, with_dns_settings};

use super::resolv_conf;
use crate::runtime::sandbox::private;

/// The files of a task's network, with the task's DNS settings, and its own hostname in place of its pod's.
pub fn of_network(place: &Place, spec: &TaskSpec, sandbox: &Path) -> Result<Vec<Fixture>, String> {
    let mut files = place.files.clone();
    if let Some(name) = spec.hostname() {
        for file in &mut files {
            file.text = file.text.replace(&place.network.hostname, name);
        }
    }
    for file in files.iter_mut().filter(|it| it.path == RESOLV_CONF) {
        file.text = with_dns_settings(&file.text, spec);
    }
    fixtures(&files, sandbox)
        .map_err(|error| format!("cannot set up name resolution for the task's network: {error}"))
}

/// Writes the files into a sandbox, and returns the bind mounts over the host's files.
///
/// # Errors
/// An I/O error, or another entry is in the way.
fn fixtures(files: &[NameFile], sandbox: &Path) -> io::Result<Vec<Fixture>> {
    let own = sandbox.join(private::DIRECTORY);
    private::create_dir(&own, 0o755)?;
    let mut fixtures = Vec::new();
    for NameFile { path, text } in files {
        let name = Path::new(path).file_name().expect("it has a name");
        let source = own.join(name);
        match fs::remove_file(&source) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
            Ok(()) | Err(_) => {}
        }
        // A fetched archive may have put a link there.
        let mut new = OpenOptions::new();
        let mut file = new.write(true).create_new(true).open(&source)?;
        let stamped = (*path == RESOLV_CONF).then(|| resolv_conf::stamped(text));
        file.write_all(stamped.as_ref().unwrap_or(text).as_bytes())?;
        // The task must be able to read the file under any umask of the agent.
        file.set_permissions(Permissions::from_mode(0o644))?;
        // A file that the host lacks has no mount point. A container with an image mounts it separately.
        let Ok(target) = fs::canonicalize(path) else {
            continue;
        };
        let (source, target) = (source.display().to_string(), target.display().to_string());
        fixtures.push(Fixture::Bind {
            source,
            target,
            read_only: true,
        });
    }
    Ok(fixtures)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_in_the_place_of_a_file_is_replaced() {
        let files = [NameFile {
            path: "/etc/hosts",
            text: "10.0.0.2 web-1\n".to_owned(),
        }];
        let sandbox = tempfile::tempdir().unwrap();
        let own = sandbox.path().join(private::DIRECTORY);
        fs::create_dir(&own).unwrap();
        let precious = sandbox.path().join("precious");
        fs::write(&precious, "x").unwrap();
        std::os::unix::fs::symlink(&precious, own.join("hosts")).unwrap();
        let found = fixtures(&files, sandbox.path()).unwrap();
        assert!(
            found
                .iter()
                .any(|one| matches!(one, Fixture::Bind { target, .. } if target == "/etc/hosts"))
        );
        assert_eq!(fs::read_to_string(precious).unwrap(), "x");
    }
}
