//! What saving a table costs, and what a restart or a power cut leaves of it.

use std::path::Path;
use std::process::Command;

use shoal_api::Feature;
use shoal_site::network::{Peer, Table, Task, Tunnel};

use super::*;
use crate::protocol::{Address, Route};

/// The first service has its instance at `port`, or none.
fn routes(services: u32, port: Option<u32>) -> Routes {
    let routes = (0..services).map(|at| Route {
        service: format!("/s{at}"),
        port: 8000 + at,
        backends: Vec::from_iter(if at == 0 { port } else { Some(at) }.map(|port| Address {
            host: "10.0.0.1".into(),
            port,
        })),
        ..Route::default()
    });
    Routes {
        routes: routes.collect(),
        ..Routes::default()
    }
}

/// The first task has this address, or has ended.
fn networks(tasks: u32, address: Option<u32>, key: u8) -> Networks {
    let tasks = address.into_iter().chain(1..tasks).map(|address| Task {
        id: format!("t{address}"),
        address,
        ..Task::default()
    });
    let tunnel = Some(Tunnel {
        public_key: vec![key; 32],
        ..Tunnel::default()
    });
    let table = Some(Table {
        peers: vec![Peer {
            tunnel,
            ..Peer::default()
        }],
        tasks: tasks.collect(),
        launched: address.unwrap_or(0).into(),
        ..Table::default()
    });
    Networks { table }
}

fn load<T: Stored>(file: &Path) -> T {
    Store::open(file.to_owned()).1
}

fn save<T: Stored>(file: &Path, table: T) {
    let (mut store, _) = Store::open(file.to_owned());
    store
        .save(table.clone(), Feature::UnsyncedRoutes.level())
        .unwrap();
    assert!(load::<T>(file) == table);
}

#[test]
fn a_torn_or_outdated_recent_file_is_ignored() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("routes");
    let recent = file.with_extension("recent");
    save(&file, routes(2, Some(5000)));
    save(&file, routes(2, Some(5001)));
    let whole = fs::read(&recent).unwrap();
    for length in 0..whole.len() {
        fs::write(&recent, &whole[..length]).unwrap();
        assert_eq!(load::<Routes>(&file), routes(2, Some(5000)));
    }
    save(&file, routes(3, None));
    fs::write(&recent, whole).unwrap();
    assert_eq!(load::<Routes>(&file), routes(3, None));
}

#[test]
fn a_shorter_table_overwrites_a_longer_one_in_the_same_file() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("table");
    let (mut store, _) = Store::open(file.clone());
    store.overwrites = true;
    let lengths = [1, 50, 2].map(|tasks| {
        store
            .save(
                networks(tasks, Some(5000), 1),
                Feature::UnsyncedRoutes.level(),
            )
            .unwrap();
        assert_eq!(load::<Networks>(&file), networks(tasks, Some(5000), 1));
        fs::metadata(store.recent()).map_or(0, |it| it.len())
    });
    assert_eq!(lengths[1], lengths[2]);
}

#[test]
fn an_unconfirmed_binary_keeps_the_file_of_its_predecessor_current() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("routes");
    let (mut store, _) = Store::open(file.clone());
    for table in [routes(2, Some(5000)), routes(2, Some(5001))] {
        store.save(table.clone(), FormatLevel(3)).unwrap();
        assert_eq!(fs::read(&file).unwrap(), table.encode_to_vec());
    }
}

/// The disk is ext4 on a loop device, which counts its flushes. A copy of the backing file lacks unsynced writes.
#[test]
fn a_restart_flushes_nothing_and_a_power_cut_keeps_keys_and_ports() {
    if !rustix::process::geteuid().is_root() || !Path::new("/dev/loop-control").exists() {
        return shoal_testkit::skip("needs root and loop devices");
    }
    if !shoal_testkit::require_tool("mkfs.ext4") || !shoal_testkit::in_own_mount_namespace() {
        return;
    }
    for size in [10, 1_000] {
        let directory = tempfile::tempdir().unwrap();
        let path = |name| directory.path().join(name);
        let script = |text| {
            let mut shell = Command::new("sh");
            let output = shell
                .args(["-ec", text])
                .current_dir(&directory)
                .output()
                .unwrap();
            assert!(output.status.success(), "{output:?}");
            String::from_utf8(output.stdout).unwrap()
        };
        script("truncate -s 16M disk; mkfs.ext4 -q disk; mkdir live cut");
        script("mount -o loop,commit=600,noinit_itable disk live");
        let flushes = || script("awk '{ print $16 }' /sys/dev/block/$(mountpoint -d live)/stat");
        let at_first = flushes();
        for (services, key) in [(size - 1, 1), (size, 2)] {
            save(&path("live/routes"), routes(services, Some(5000)));
            save(&path("live/table"), networks(size, Some(5000), key));
        }
        let before = flushes();
        for address in [None, Some(5001)] {
            save(&path("live/routes"), routes(size, address));
            save(&path("live/table"), networks(size, address, 2));
        }
        assert_ne!(before, at_first);
        assert_eq!(flushes(), before);
        script("cp disk copy; mount -o loop copy cut");
        assert_eq!(
            load::<Routes>(&path("cut/routes")),
            routes(size, Some(5000))
        );
        assert_eq!(
            load::<Networks>(&path("cut/table")),
            networks(size, Some(5000), 2)
        );
        script("umount live cut");
    }
}
