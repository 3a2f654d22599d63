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
        let repository = inside_checkout(&self.directory).and_then(|inside| {
            let whole = format!("{}/{inside}", repository(&self.remote()?));
            Some(whole.trim_end_matches('/').to_owned())
        });
        Origin {
            project: format!("/{project}"),
            repository,
            directory: local(&self.directory),
            names_project: self.names_project,
        }
    }

    /// A pipeline often runs as another user than the checkout's owner, and this command executes nothing from it.
    fn remote(&self) -> Option<String> {
        let mut command = Command::new("git");
        command.args([
            "-c",
            "safe.directory=*",
            "config",
            "--get",
            "remote.origin.url",
        ]);
        // A hook has these variables for another repository.
        command.env_remove("GIT_DIR").env_remove("GIT_WORK_TREE");
        let output = command.current_dir(&self.directory).output().ok()?;
        output
            .status
            .success()
            .then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }
}

/// The path of a directory below the root of its git checkout.
fn inside_checkout(directory: &Path) -> Option<String> {
    let real = directory.canonicalize().ok()?;
    // In a worktree or a submodule, `.git` is a file.
    let is_root = |it: &&Path| it.join(".git").is_file() || it.join(".git").join("HEAD").exists();
    let inside = real.strip_prefix(real.ancestors().find(is_root)?).ok()?;
    Some(Vec::from_iter(inside.iter().map(|it| it.to_string_lossy())).join("/"))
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
    fn the_nearest_checkout_is_the_root_of_a_directory() {
        let root = tempfile::tempdir().unwrap();
        for path in [".git", "a/.git", "a/deploy", "module/deploy"] {
            std::fs::create_dir_all(root.path().join(path)).unwrap();
        }
        for path in [".git/HEAD", "module/.git"] {
            std::fs::write(root.path().join(path), "").unwrap();
        }
        for (path, inside) in [
            ("", ""),
            ("a/deploy", "a/deploy"),
            ("module/deploy", "deploy"),
        ] {
            assert_eq!(inside_checkout(&root.path().join(path)).unwrap(), inside);
        }
    }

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
