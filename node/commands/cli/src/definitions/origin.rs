//! Identifies the directory of a Compose project, so that every checkout of one repository has the same origin.

use std::path::{Path, PathBuf};
use std::process::Command;

use shoal_spec::origin::Origin;

/// The directory of a Compose project.
#[derive(Debug, Default)]
pub(crate) struct Location {
    pub directory: PathBuf,
    /// Whether the project is named after it.
    pub names_project: bool,
}

impl Location {
    /// Asks git for the repository. Without git or a remote `origin`, only the directory identifies the project.
    pub fn origin(&self, project: &str) -> Origin {
        let remote = self.git(&["config", "--get", "remote.origin.url"]);
        let repository = remote.and_then(|url| {
            let inside = self.git(&["rev-parse", "--show-prefix"])?;
            Some(
                format!("{}/{inside}", repository(&url))
                    .trim_end_matches('/')
                    .to_owned(),
            )
        });
        Origin {
            project: format!("/{project}"),
            repository,
            directory: local(&self.directory),
            names_project: self.names_project,
        }
    }

    /// A pipeline often runs as another user than the checkout's owner, and these commands execute nothing from it.
    fn git(&self, arguments: &[&str]) -> Option<String> {
        let mut command = Command::new("git");
        command.args(["-c", "safe.directory=*"]).args(arguments);
        // A hook has these variables for another repository.
        command.env_remove("GIT_DIR").env_remove("GIT_WORK_TREE");
        let output = command.current_dir(&self.directory).output().ok()?;
        output
            .status
            .success()
            .then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }
}

fn local(path: &Path) -> String {
    let real = path.canonicalize();
    format!(
        "{}:{}",
        host_name(),
        real.as_deref().unwrap_or(path).display()
    )
}

#[cfg(unix)]
fn host_name() -> String {
    rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned()
}

#[cfg(windows)]
fn host_name() -> String {
    std::env::var("COMPUTERNAME").unwrap_or_default()
}

/// A remote without what differs between its clones: the protocol, the credentials, the port and `.git`.
fn repository(url: &str) -> String {
    let url = url.trim_end_matches('/');
    let remote = match url.split_once("://") {
        Some(("file", path)) => return repository(path),
        Some((_, rest)) => rest.split_once('/'),
        None => url
            .split_once(':')
            .filter(|_| !Path::new(url).is_absolute()),
    };
    let Some((authority, path)) = remote else {
        return local(Path::new(url.strip_suffix("/.git").unwrap_or(url)));
    };
    let host = authority.rsplit('@').next().unwrap_or_default();
    let host = host
        .rsplit_once(':')
        .filter(|it| it.1.parse::<u16>().is_ok())
        .map_or(host, |it| it.0);
    let path = path.strip_suffix(".git").unwrap_or(path);
    format!("{host}/{}", path.trim_matches('/')).to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_address_of_a_repository_gives_the_same_origin() {
        for url in [
            "https://git.example.org/acme/shop",
            "https://ci:secret@Git.example.org/Acme/shop.git/",
            "ssh://git@git.example.org:2222/acme/shop.git",
            "git@git.example.org:acme/shop.git",
        ] {
            assert_eq!(repository(url), "git.example.org/acme/shop", "{url}");
        }
        for url in ["/srv/none", "/srv/none/.git", "file:///srv/none/"] {
            assert_eq!(repository(url), local(Path::new("/srv/none")), "{url}");
        }
    }
}
