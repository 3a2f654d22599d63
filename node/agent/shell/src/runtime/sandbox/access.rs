//! Lets the users of tasks reach their sandboxes and volumes, and nothing else in the data directory.
//!
//! Every directory on the way to a sandbox needs search permission for other users. Before the agent grants that, it
//! closes the entries that the directory protected. Directories above the data directory are never changed.

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Once;

use rustix::fs::Mode;

/// Search permission for the group and for other users.
const SEARCH: u32 = 0o011;
/// The init program in the agent's directory. A container executes this file as its own user.
pub(crate) const INIT_FILE: &str = "container-init";
/// The entries of the agent's directory that tasks must traverse or execute. `spare` is a pre-created executor
/// directory, which becomes an ancestor of a sandbox.
const SHARED: [&str; 4] = ["slaves", "volumes", "spare", INIT_FILE];

/// Prepares the data directory of an agent that is root, and sets the umask of the process to 022.
///
/// Sandboxes, volumes, fetched files and images must be usable by other users, whatever umask the node was started
/// with. That umask still decides whether a new data directory can be listed. Private files have explicit modes.
pub fn prepare(data: &Path) {
    let umask = rustix::process::umask(Mode::from_raw_mode(0o022));
    if let Err(error) = open_data(data, 0o755 & !umask.bits()) {
        tracing::warn!(data = %data.display(), %error, "cannot give the users of tasks access to their sandboxes");
    }
}

/// Warns if a task that is not root cannot reach `data`. It checks only for the first such task.
pub(super) fn warn_if_unreachable(data: &Path) {
    static CHECKED: Once = Once::new();
    CHECKED.call_once(|| {
        if let Some(directory) = closed_ancestor(data) {
            tracing::warn!(
                directory = %directory.display(),
                "non-root tasks cannot use $MESOS_SANDBOX: run `chmod o+x` on the directory, or move `data`"
            );
        }
    });
}

/// The first directory above `data` that other users cannot pass through.
pub fn closed_ancestor(data: &Path) -> Option<PathBuf> {
    let data = fs::canonicalize(data).ok()?;
    let is_closed = |path: &&Path| mode(path).is_ok_and(|mode| mode & 0o001 == 0);
    data.ancestors().skip(1).find(is_closed).map(Path::to_owned)
}

fn open_data(data: &Path, new_mode: u32) -> io::Result<()> {
    let create = |path: &Path, mode| DirBuilder::new().recursive(true).mode(mode).create(path);
    data.parent().map_or(Ok(()), fs::create_dir_all)?;
    create(data, new_mode)?;
    let (agent, before) = (data.join("agent"), mode(data)?);
    create(&agent, 0o755)?;
    // If the group or other users could not enter the directory before, they lose access to its
    // entries, so that they gain only the path to the sandboxes.
    let classes = [0o070, 0o007].into_iter();
    let excluded: u32 = classes.filter(|class| before & class & SEARCH == 0).sum();
    close_entries(data, &["agent"], excluded)?;
    close_entries(&agent, &SHARED, 0o007 | excluded)?;
    if before & 0o004 == 0 {
        for shared in ["slaves", "volumes"].map(|name| agent.join(name)) {
            create(&shared, 0o711)?;
            change(&shared, |mode| mode & !0o004)?;
        }
    }
    change(&agent, |mode| mode | SEARCH)?;
    change(data, |mode| mode | SEARCH)
}

/// Removes permission bits from the entries of a directory, except from links and from those named in `kept`.
fn close_entries(directory: &Path, kept: &[&str], bits: u32) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        if !entry.file_type()?.is_symlink() && !kept.iter().any(|name| entry.file_name() == *name) {
            change(&entry.path(), |mode| mode & !bits)?;
        }
    }
    Ok(())
}

/// Makes the directories between the agent's and `target` searchable. An earlier release may have created them under a
/// strict umask.
pub(super) fn open_way(agent: &Path, target: &Path) -> io::Result<()> {
    let above = target.ancestors().skip(1);
    let mut way = above.take_while(|path| path.starts_with(agent) && *path != agent);
    way.try_for_each(|path| change(path, |mode| mode | SEARCH))
}

pub(crate) fn mode(path: &Path) -> io::Result<u32> {
    Ok(fs::metadata(path)?.permissions().mode() & 0o7777)
}

fn change(path: &Path, new: impl Fn(u32) -> u32) -> io::Result<()> {
    match mode(path) {
        Ok(old) if new(old) != old => fs::set_permissions(path, Permissions::from_mode(new(old))),
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(_) | Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_way_to_a_sandbox_is_opened() {
        let top = tempfile::tempdir().unwrap();
        let data = top.path().join("data");
        let tree = [
            ("", 0o750, 0o751),
            ("master", 0o755, 0o750),
            ("left-by-operator", 0o755, 0o750),
            ("agent", 0o700, 0o711),
            ("agent/networks", 0o755, 0o750),
            ("agent/slaves", 0o755, 0o751),
            ("agent/slaves/a", 0o700, 0o711),
            ("agent/slaves/a/sandbox", 0o700, 0o700),
            ("agent/slaves/b", 0o700, 0o700),
        ];
        for (name, before, _) in tree {
            fs::create_dir(data.join(name)).unwrap();
            change(&data.join(name), |_| before).unwrap();
        }
        change(top.path(), |_| 0o700).unwrap();
        open_data(&data, 0o755).unwrap();
        open_way(&data.join("agent"), &data.join("agent/slaves/a/sandbox")).unwrap();
        for (name, _, after) in tree {
            assert_eq!(mode(&data.join(name)).unwrap(), after, "{name}");
        }
        assert_eq!(closed_ancestor(&data), top.path().canonicalize().ok());
    }

    #[test]
    fn every_user_can_execute_the_init_program_after_a_restart() {
        let top = tempfile::tempdir().unwrap();
        let data = top.path().join("data");
        open_data(&data, 0o700).unwrap();
        let init = data.join("agent").join(INIT_FILE);
        fs::write(&init, "").unwrap();
        change(&init, |_| 0o755).unwrap();
        open_data(&data, 0o700).unwrap();
        assert_eq!(mode(&init).unwrap(), 0o755);
    }

    #[test]
    fn a_strict_umask_leaves_a_new_directory_searchable_only() {
        let top = tempfile::tempdir().unwrap();
        let data = top.path().join("data");
        open_data(&data, 0o700).unwrap();
        assert_eq!(mode(&data).unwrap(), 0o711);
    }
}
