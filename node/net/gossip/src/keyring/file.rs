//! Key files: the node's saved keyring, a JSON list as in Serf, and the operator's key file.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use shoal_auth::key_text;
use shoal_durable::atomic_write_private;
use shoal_host::failure::{Exit, Failure};
use shoal_membership::{Key, KeyId, Keyring};

use crate::limits::{KEY_FILE_BYTES, KEYS_FORGOTTEN};

/// Loads the saved keyring, primary key first. `None` if the file does not exist.
///
/// # Errors
/// The file cannot be read, or is damaged.
pub fn load(path: &Path) -> Result<Option<Keyring>, Failure> {
    let content = match read(path) {
        Ok(content) => content,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(unreadable(path, &error)),
    };
    let damaged = |why: String| {
        Failure::new(
            Exit::Failed,
            format!("the keyring {} is damaged: {why}", path.display()),
            "move it away and pass a key with --gossip-key-file",
        )
    };
    // The parser's error is dropped, because it may quote a key.
    let texts: Vec<String> = serde_json::from_str(&content)
        .map_err(|_| damaged("expected a JSON list of strings".to_owned()))?;
    ring(texts.iter().map(String::as_str))
        .map(Some)
        .map_err(damaged)
}

/// Saves the keyring atomically, in a file that only its owner can read.
///
/// # Errors
/// The write fails. The previous file is unchanged.
pub fn store(path: &Path, ring: &Keyring) -> Result<(), Failure> {
    let texts: Vec<String> = ring.keys().iter().map(key_text::secret).collect();
    let content = serde_json::to_vec(&texts).expect("texts can be written");
    atomic_write_private(path, &content).map_err(|error| {
        Failure::new(
            Exit::Failed,
            format!("cannot save the keyring to {}: {error}", path.display()),
            "",
        )
    })
}

/// Loads the ids of removed keys, oldest first. Empty if the file does not exist.
///
/// # Errors
/// The file cannot be read, or is damaged.
pub fn load_forgotten(path: &Path) -> Result<Vec<KeyId>, Failure> {
    let content = match read(path) {
        Ok(content) => content,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(unreadable(path, &error)),
    };
    let texts: Option<Vec<String>> = serde_json::from_str(&content).ok();
    let ids = texts.and_then(|texts| texts.iter().map(|id| key_text::parse_id(id).ok()).collect());
    ids.ok_or_else(|| {
        Failure::new(
            Exit::Failed,
            format!("the list of removed keys {} is damaged", path.display()),
            "move it away",
        )
    })
}

/// Adds an id to the list of removed keys, and drops the oldest beyond [`KEYS_FORGOTTEN`].
///
/// # Errors
/// The list cannot be read or written. It is unchanged.
pub fn forget(path: &Path, id: KeyId) -> Result<(), Failure> {
    let mut ids = load_forgotten(path)?;
    ids.retain(|known| *known != id);
    ids.push(id);
    let oldest = ids.len().saturating_sub(KEYS_FORGOTTEN);
    let texts: Vec<String> = ids[oldest..].iter().map(KeyId::to_string).collect();
    let content = serde_json::to_vec(&texts).expect("texts can be written");
    atomic_write_private(path, &content).map_err(|error| {
        let error = format!("cannot write {}: {error}", path.display());
        Failure::new(Exit::Failed, error, "")
    })
}

/// Reads the operator's key file: one key per line, primary key first. Empty lines and lines that
/// start with `#` are ignored.
///
/// # Errors
/// The file cannot be read, or holds no keys.
pub fn read_given(path: &Path) -> Result<Keyring, Failure> {
    let content = read(path).map_err(|error| unreadable(path, &error))?;
    if is_open(path) {
        tracing::warn!(file = %path.display(), "other users can read this key: chmod 600");
    }
    let lines = content.lines().map(str::trim);
    let keys = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    ring(keys).map_err(|why| {
        Failure::new(
            Exit::Usage,
            format!("gossip_key_file {}: {why}", path.display()),
            "`shoal keyring generate` prints a key; the file holds one key per line",
        )
    })
}

/// Whether a file grants any permission to its group or to other users.
pub fn is_open(path: &Path) -> bool {
    std::fs::metadata(path).is_ok_and(|found| found.mode() & 0o077 != 0)
}

fn ring<'a>(texts: impl Iterator<Item = &'a str>) -> Result<Keyring, String> {
    let keys = (1..)
        .zip(texts)
        .map(|(line, text)| key_text::parse(text).map_err(|why| format!("key {line}: {why}")));
    let keys: Vec<Key> = keys.collect::<Result<_, _>>()?;
    Keyring::of(keys).map_err(|error| error.to_string())
}

fn read(path: &Path) -> io::Result<String> {
    shoal_host::text::read_file(path, KEY_FILE_BYTES)
}

fn unreadable(path: &Path, error: &io::Error) -> Failure {
    Failure::new(
        Exit::Failed,
        format!("cannot read the keys in {}: {error}", path.display()),
        "",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_kept_for_the_owner_alone() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("keyring.json");
        assert_eq!(load(&path).unwrap(), None);
        let ring = Keyring::of([key_text::generate(), key_text::generate()]).unwrap();
        std::fs::write(path.with_extension("tmp"), "left by a crash").unwrap();
        store(&path, &ring).unwrap();
        assert_eq!(load(&path).unwrap(), Some(ring));
        assert!(!is_open(&path));
    }

    #[test]
    fn the_latest_forgotten_keys_are_known() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("forgotten");
        assert_eq!(load_forgotten(&path).unwrap(), []);
        for id in (1..=200).chain([190]) {
            forget(&path, KeyId(id)).unwrap();
        }
        let ids = load_forgotten(&path).unwrap();
        assert_eq!(ids.len(), KEYS_FORGOTTEN);
        assert_eq!(ids.last(), Some(&KeyId(190)));
        std::fs::write(&path, "[\"x\"]").unwrap();
        assert!(load_forgotten(&path).is_err());
    }

    #[test]
    fn no_damage_is_more_than_refused_and_none_is_repeated() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("k");
        let key = key_text::secret(&key_text::generate());
        for wrong in [
            "",
            "[]",
            "{}",
            &format!("[\"{key}"),
            &format!("[\"{}\"]", &key[1..]),
            &"x".repeat(100_000),
        ] {
            std::fs::write(&path, wrong).unwrap();
            let failure = load(&path).unwrap_err().to_string();
            assert!(!failure.contains(&key[1..20]), "{failure}");
            if wrong != "[]" && wrong != "{}" {
                let failure = read_given(&path).unwrap_err().to_string();
                assert!(!failure.contains(&key[1..20]), "{failure}");
            }
        }
        std::fs::write(&path, format!("# ours\n\n {key}\n")).unwrap();
        assert_eq!(read_given(&path).unwrap().keys().len(), 1);
    }
}
