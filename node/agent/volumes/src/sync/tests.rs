//! Sends edits from one temporary directory to another.

use std::path::PathBuf;

use shoal_transfer::sync::{Scan, send};
use tempfile::TempDir;

use super::*;

/// A directory with these files, each of which contains its own path.
fn home(files: &[&str]) -> (TempDir, PathBuf, PathBuf) {
    let home = tempfile::tempdir().unwrap();
    for name in files {
        let path = home.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, name).unwrap();
    }
    let [local, volume] = ["local", "volume"].map(|it| home.path().join(it));
    (home, local, volume)
}

fn found(volume: &Path, paths: &[&str]) -> io::Result<Found> {
    find(volume, &serde_json::to_vec(paths)?[..])
}

fn stream(local: &Path, volume: &Path, paths: &[&str]) -> Vec<u8> {
    let old = paths
        .iter()
        .map(ToString::to_string)
        .zip(found(volume, paths).unwrap().files);
    let mut stream = Vec::new();
    send(local, &old.collect(), &Scan::of(local).files, &mut stream).unwrap();
    stream
}

#[test]
fn edits_arrive_without_set_id_bits_and_keep_the_permissions_in_the_volume() {
    let (_home, local, volume) = home(&["local/a", "local/d/new", "volume/a", "volume/old"]);
    symlink("a", local.join("link")).unwrap();
    fs::set_permissions(local.join("d/new"), Permissions::from_mode(0o6755)).unwrap();
    fs::set_permissions(volume.join("a"), Permissions::from_mode(0o660)).unwrap();
    receive(
        &volume,
        7,
        &stream(&local, &volume, &["a", "d", "d/new", "link", "old"])[..],
    )
    .unwrap();
    assert_eq!(Scan::of(&volume).files, Scan::of(&local).files);
    let modes = ["a", "d/new"].map(|it| volume.join(it).metadata().unwrap().mode() & 0o7777);
    assert_eq!(modes, [0o660, 0o755]);
    assert!(
        found(&volume, &[])
            .unwrap()
            .generation
            .is_none_or(|it| it == 7)
    );
}

#[test]
fn a_broken_stream_and_a_late_change_replace_nothing() {
    let (_home, local, volume) = home(&["local/a", "volume/a"]);
    let (stream, before) = (stream(&local, &volume, &["a"]), Scan::of(&volume).files);
    assert!(receive(&volume, 1, &stream[..stream.len() - 3]).is_err());
    assert_eq!(Scan::of(&volume).files, before);
    fs::write(volume.join("a"), "late").unwrap();
    assert!(receive(&volume, 1, &stream[..]).is_err());
    assert_eq!(fs::read(volume.join("a")).unwrap(), b"late");
    assert_ne!(found(&volume, &[]).unwrap().generation, Some(1));
}

#[test]
fn a_stream_can_be_sent_again() {
    let (_home, local, volume) = home(&["local/a", "local/d/new", "volume/a", "volume/old"]);
    let stream = stream(&local, &volume, &["a", "d", "d/new", "old"]);
    assert!(receive(&volume, 1, &stream[..stream.len() - 3]).is_err());
    for _ in 0..2 {
        receive(&volume, 1, &stream[..]).unwrap();
        assert_eq!(Scan::of(&volume).files, Scan::of(&local).files);
    }
}

#[test]
fn no_path_leaves_the_volume() {
    let (home, local, volume) = home(&["local/d/f", "local/f", "outside/f", "volume/a"]);
    symlink("../outside", volume.join("d")).unwrap();
    symlink("../outside/f", volume.join("f")).unwrap();
    assert!(found(&volume, &["../outside/f"]).is_err());
    assert_eq!(
        found(&volume, &["d/f"]).unwrap().files,
        [Fingerprint::OTHER]
    );
    assert!(receive(&volume, 1, &stream(&local, &volume, &["d/f"])[..]).is_err());
    receive(&volume, 1, &stream(&local, &volume, &["f"])[..]).unwrap();
    assert_eq!(
        fs::read(home.path().join("outside/f")).unwrap(),
        b"outside/f"
    );
}

#[test]
fn databases_are_skipped() {
    let (_home, local, _) = home(&[
        "local/a.conf",
        "local/a.db-wal",
        "local/pg/PG_VERSION",
        "local/pg/base/1",
    ]);
    let scan = Scan::of(&local);
    assert_eq!(Vec::from_iter(scan.files.keys()), ["a.conf"]);
    assert_eq!(
        Vec::from_iter(scan.skipped.iter().map(|it| &it.0)),
        ["a.db-wal", "pg"]
    );
}
