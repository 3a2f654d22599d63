//! Creates and cleans the directory of a development cluster. A marker file protects unrelated
//! directories.

use std::path::Path;
use std::{fs, io};

use shoal_auth::key_text;
use shoal_disk::atomic_write_private;
use shoal_gossip_shell::keyring::{self, file};
use shoal_host::failure::{Exit, Failure};
use shoal_membership::{Key, KeyId, Keyring, limits};
use shoal_pki::ClusterKey;

/// The marker file that shows that `shoal dev` owns a directory and may remove it.
const MARK: &str = "shoal-dev";
/// The file with the initial gossip keys of new nodes.
pub const KEY: &str = "gossip-key";
/// The file with the key that encrypts the cluster's secrets.
pub const SECRETS_KEY: &str = "secrets-key";
/// The file with the ids of the nodes that are cut off.
pub const CUT: &str = "cut";

/// Prepares the directory. With `clean`, it first removes the data of an earlier cluster.
///
/// # Errors
/// [`Exit::Failed`] if the directory has unrelated contents, or cannot be written.
pub fn prepare(folder: &Path, clean: Clean) -> Result<(), Failure> {
    let trouble = |what: &str, error: io::Error| {
        Failure::new(
            Exit::Failed,
            format!("cannot {what} {}: {error}", folder.display()),
            "choose another directory with --data",
        )
    };
    let marked = folder.join(MARK).exists();
    let filled = match fs::read_dir(folder) {
        Ok(mut entries) => entries.next().is_some(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => false,
        Err(error) => return Err(trouble("read", error)),
    };
    if filled && !marked {
        return Err(Failure::new(
            Exit::Failed,
            format!(
                "{} contains files that `shoal dev` did not create",
                folder.display()
            ),
            "choose another directory with --data",
        ));
    }
    if filled && clean == Clean::Yes {
        fs::remove_dir_all(folder).map_err(|error| trouble("remove", error))?;
    }
    create_searchable(folder).map_err(|error| trouble("create", error))?;
    fs::write(
        folder.join(MARK),
        "made by `shoal dev`, removed by `shoal dev --clean`\n",
    )
    .map_err(|error| trouble("write to", error))
}

/// Creates a directory and its missing parents. Whatever the umask, the users of tasks can pass through the new ones.
fn create_searchable(directory: &Path) -> io::Result<()> {
    let missing = directory.ancestors().take_while(|path| !path.exists());
    let missing: Vec<&Path> = missing.filter(|path| *path != Path::new("")).collect();
    fs::create_dir_all(directory)?;
    for path in missing {
        let mode = rustix::fs::stat(path)?.st_mode | 0o011;
        rustix::fs::chmod(path, rustix::fs::Mode::from_raw_mode(mode))?;
    }
    Ok(())
}

/// Rejects a directory whose cluster has a different set of masters. They would wait for the
/// masters that are not started, or bootstrap a second cluster. The number of agents may change.
///
/// # Errors
/// [`Exit::Usage`], which describes the existing cluster.
pub fn refuse_other_size(folder: &Path, masters: &[&str]) -> Result<(), Failure> {
    let (mut agents, found): (Vec<String>, Vec<String>) = nodes(folder)
        .into_iter()
        .filter(|name| !name.starts_with("site-"))
        .partition(|name| name.starts_with("agent"));
    if found.is_empty() || found == masters {
        return Ok(());
    }
    if found == ["dev"] {
        agents = found.clone();
    }
    let (count, agents) = (found.len(), agents.len());
    Err(Failure::new(
        Exit::Usage,
        format!(
            "{} holds a cluster with the masters {}, which does not match the requested masters {}",
            folder.display(),
            found.join(", "),
            masters.join(", ")
        ),
        format!(
            "resume it with --masters {count} --agents {agents}, delete it with --clean, or choose another directory \
             with --data"
        ),
    ))
}

/// The names of the nodes that have data in a cluster's directory, agents before masters.
fn nodes(folder: &Path) -> Vec<String> {
    let names = fs::read_dir(folder).into_iter().flatten().flatten();
    let names = names.filter_map(|entry| entry.file_name().into_string().ok());
    let used = |name: &String| folder.join(name).join("identity").exists();
    let mut nodes: Vec<String> = names.filter(used).collect();
    nodes.sort_by_key(|name| (!name.starts_with("site-"), name.clone()));
    nodes
}

/// Writes the initial gossip keys of new nodes. A new cluster gets a new key.
///
/// Keys may have been rotated since the file was written, so the keys of the existing nodes are
/// listed first, starting with a master's. Other keys in the file stay, unless a node has removed
/// them.
///
/// A node that was down during a rotation has only the old key. The file lists that key too, so
/// that the node accepts the new key alongside it.
///
/// # Errors
/// The keys cannot be read or written.
pub fn keys(folder: &Path) -> Result<(), Failure> {
    let path = folder.join(KEY);
    let written = match path.exists() {
        true => file::read_given(&path)?.keys().to_vec(),
        false => Vec::new(),
    };
    let (mut known, mut forgotten) = (Vec::<Key>::new(), Vec::<KeyId>::new());
    for name in nodes(folder).iter().rev() {
        let node = folder.join(name);
        let ring = file::load(&node.join(keyring::FILE))?;
        known.extend(ring.iter().flat_map(Keyring::keys).cloned());
        forgotten.extend(file::load_forgotten(&node.join(keyring::FORGOTTEN))?);
    }
    let others = written.iter().filter(|key| !forgotten.contains(&key.id()));
    known.extend(others.cloned());
    let mut keys: Vec<Key> = Vec::new();
    for key in known {
        if !keys.contains(&key) && keys.len() < limits::KEYS {
            keys.push(key);
        }
    }
    if keys.is_empty() {
        keys.push(key_text::generate());
    }
    if keys == written {
        return Ok(());
    }
    let lines: String = keys
        .iter()
        .map(|key| key_text::secret(key) + "\n")
        .collect();
    atomic_write_private(&path, lines.as_bytes()).map_err(|error| {
        Failure::new(
            Exit::Failed,
            format!("cannot write the keys {}: {error}", path.display()),
            "choose another directory with --data",
        )
    })
}

/// Creates the key of the cluster's secrets, unless it exists.
///
/// # Errors
/// The file cannot be written.
pub fn secrets_key(folder: &Path) -> Result<(), Failure> {
    let path = folder.join(SECRETS_KEY);
    if path.exists() {
        return Ok(());
    }
    atomic_write_private(&path, ClusterKey::generate().text().as_bytes()).map_err(|error| {
        let error = format!("cannot write {}: {error}", path.display());
        Failure::new(Exit::Failed, error, "choose another directory with --data")
    })
}

/// Whether to remove the data of an earlier cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clean {
    /// Remove it.
    Yes,
    /// Reuse it.
    No,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_of_another_size_is_refused() {
        let root = tempfile::tempdir().unwrap();
        let (folder, three) = (root.path(), ["master1", "master2", "master3"]);
        refuse_other_size(folder, &["dev"]).unwrap();
        for name in three.iter().chain(&["agent1", "agent2"]) {
            fs::create_dir(folder.join(name)).unwrap();
            fs::write(folder.join(name).join("identity"), "x").unwrap();
        }
        refuse_other_size(folder, &three).unwrap();
        for other in [&["dev"][..], &["master1"], &three[..2]] {
            let refused = refuse_other_size(folder, other).unwrap_err();
            assert!(refused.hint.contains("--masters 3 --agents 2"), "{refused}");
        }
    }

    #[test]
    fn new_nodes_begin_with_the_keys_that_others_have() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path();
        let given = || {
            keys(folder).unwrap();
            file::read_given(&folder.join(KEY)).unwrap().keys().to_vec()
        };
        let old = given();
        assert_eq!((old.len(), given()), (1, old.clone()), "it is kept");

        let [new, next] = [key_text::generate(), key_text::generate()];
        for (name, ring) in [
            ("agent3", vec![old[0].clone()]),
            ("agent1", vec![new.clone(), next.clone()]),
            ("master1", vec![new.clone(), next.clone()]),
        ] {
            let node = folder.join(name);
            fs::create_dir(&node).unwrap();
            fs::write(node.join("identity"), "x").unwrap();
            file::store(&node.join(keyring::FILE), &Keyring::of(ring).unwrap()).unwrap();
        }
        let forgotten = folder.join("master1").join(keyring::FORGOTTEN);
        file::forget(&forgotten, old[0].id()).unwrap();
        let all = [new.clone(), next.clone(), old[0].clone()];
        assert_eq!(given(), all, "agent3 was away, and finds its own, too");
        fs::remove_dir_all(folder.join("agent3")).unwrap();
        assert_eq!(given(), [new, next], "everybody forgot the old one");
    }

    #[test]
    fn only_our_own_folder_is_cleaned() {
        let root = tempfile::tempdir().unwrap();
        let ours = root.path().join("a/b");
        prepare(&ours, Clean::No).unwrap();
        fs::write(ours.join("x"), "x").unwrap();
        prepare(&ours, Clean::No).unwrap();
        assert!(ours.join("x").exists());
        prepare(&ours, Clean::Yes).unwrap();
        assert!(!ours.join("x").exists());
        fs::write(root.path().join("precious"), "x").unwrap();
        assert!(prepare(root.path(), Clean::Yes).is_err());
        assert!(root.path().join("precious").exists());
    }
}
