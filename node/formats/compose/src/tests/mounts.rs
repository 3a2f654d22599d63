//! Writable, nested and unsupported mounts.

use serde_json::Value;

use super::{assert_has, read, read_in};
use crate::Context;

const FILES: [(&str, &str); 5] = [
    ("a.conf", "x"),
    ("app.db", "x"),
    ("conf/a", "x"),
    ("data/db/rows", "x"),
    ("keys/k", "-----BEGIN PRIVATE KEY-----"),
];

fn volumes(context: &Context, keys: &str, service: &str) -> Value {
    let mut outcome = read_in(context, keys, &FILES);
    assert_eq!(outcome.errors, "", "{keys}");
    outcome.native[format!("shop/{service}")]["volumes"].take()
}

fn with_volumes(names: &[&str]) -> Context {
    let mut context = Context::default();
    context.storage.volumes = names.iter().map(|it| format!("/shop/{it}")).collect();
    context
}

#[test]
fn a_write_is_kept_or_fails_unless_the_copy_is_scratch() {
    let read_only = "source: null, read_only: true";
    for (keys, expected) in [
        (
            "[./a.conf:/t]",
            "source: dir-a.conf, subpath: a.conf, file: {content: x}, on_write: true",
        ),
        (
            "[./conf:/etc/app]",
            "source: dir-conf, files: {a: {content: x}}, on_write: true",
        ),
        ("[./conf:/data]", "source: dir-conf, on_write: true"),
        (
            "[./app.db:/t]",
            "source: dir-app.db, subpath: app.db, file: null, on_write: null",
        ),
        (
            "[./keys:/t]",
            "source: dir-keys, files: null, on_write: null",
        ),
        (
            "[./a.conf:/t]\n b: {image: i, volumes_from: [a]}",
            "source: dir-a.conf, on_write: null",
        ),
        (
            "[./conf:/t]\n  x-shoal: {snapshots: {every: 1h}}",
            "source: dir-conf, on_write: true",
        ),
        (
            "[./conf:/t]\n  x-shoal: {snapshots: {every: 1h, failover: true}}",
            "source: dir-conf, on_write: null",
        ),
        ("[./a.conf:/t]\n  scale: 2", read_only),
        ("[./conf:/t]\n  deploy: {mode: global}", read_only),
        ("[./conf:/t]\nx-shoal: {sites: {match: s}}", read_only),
        (
            "[./none:/t]\n  scale: 2",
            "source: dir-none, read_only: null",
        ),
        (
            "[./conf:/t]\n  scale: 2\nx-shoal: {mounts: {./conf: files}}",
            "source: null, read_only: null, scratch: true",
        ),
    ] {
        assert_has(
            &volumes(&Context::default(), &format!("volumes: {keys}"), "a")[0],
            expected,
        );
    }
}

#[test]
fn a_single_instance_in_a_site_keeps_its_writes_in_a_chosen_volume() {
    let mount = |choice: &str| {
        let keys = format!("volumes: [./conf:/t]\nx-shoal: {{site: s, mounts: {{{choice}}}}}");
        volumes(&Context::default(), &keys, "a")[0].take()
    };
    assert_has(&mount(""), "source: null, read_only: true");
    assert_has(
        &mount("./conf: volume"),
        "source: dir-conf, read_only: null, on_write: null",
    );
}

#[test]
fn a_read_only_mount_is_no_volume_where_a_writable_one_cannot_wait() {
    for keys in [
        "['./keys:/t:ro']",
        "['./conf:/t:ro', './conf/a:/a:ro']",
        "['./conf:/t:ro']\n b: {image: i, volumes: ['./conf:/t:ro']}",
    ] {
        let all = volumes(&Context::default(), &format!("volumes: {keys}"), "a");
        assert_has(&all[0], "source: null, read_only: true");
    }
}

#[test]
fn a_path_keeps_the_volume_that_has_its_data() {
    let context = with_volumes(&["dir-conf", "dir-data", "dir-gone.db"]);
    for (keys, expected) in [
        (
            "[./conf:/t]",
            "source: dir-conf, files: null, on_write: null",
        ),
        (
            "[./conf:/t]\n  scale: 2",
            "source: dir-conf, read_only: null",
        ),
        ("[./data/db:/t]", "source: dir-data, subpath: db"),
        ("[./gone.db:/t]", "source: dir-gone.db, subpath: gone.db"),
    ] {
        assert_has(
            &volumes(&context, &format!("volumes: {keys}"), "a")[0],
            expected,
        );
    }
    let mut waiting = Context::default();
    waiting.storage.seeded.insert("/shop/dir-gone".to_owned());
    assert!(
        read_in(&waiting, "volumes: [./gone:/t]", &FILES)
            .errors
            .contains("the deployed service has its files")
    );
}

#[test]
fn nested_paths_and_subpaths_are_parts_of_one_volume() {
    let keys =
        "volumes: [./data/db:/db, {type: volume, source: v, target: /up, volume: {subpath: up}}]
 b: {image: i, volumes: ['./data:/data:ro', 'v:/v:ro']}
volumes: {v: {}}";
    let [a, b] = ["a", "b"].map(|it| volumes(&Context::default(), keys, it));
    assert_has(&a[0], "source: dir-data, subpath: db");
    assert_has(&a[1], "source: v, subpath: up");
    assert_has(&b[0], "source: dir-data, subpath: null, read_only: true");
    assert_eq!(b.as_array().map(Vec::len), Some(2));
    assert_eq!(read(keys, &FILES).translation.unwrap().data.len(), 1);

    // The separate volumes of an earlier release appear at their places, also for a service that has not changed.
    let mut context = with_volumes(&["dir-data.db", "v.up"]);
    context.kept_mounts.insert("b".to_owned());
    let [a, b] = ["a", "b"].map(|it| volumes(&context, keys, it));
    assert_has(&a[0], "source: dir-data.db, subpath: null");
    assert_has(&a[1], "source: v.up, subpath: null");
    assert_has(
        &b[2],
        "path: /data/db, source: dir-data.db, read_only: true",
    );
    assert_has(&b[3], "path: /v/up, source: v.up, read_only: true");

    context.kept_mounts.insert("a".to_owned());
    let b = volumes(&context, keys, "b");
    assert_has(&b[0], "source: null, files: {db/rows: {content: x}}");
    assert_eq!(b.as_array().map(Vec::len), Some(2));
}

#[test]
fn a_setting_beside_the_mounted_project_stays_a_copy() {
    let keys = "volumes: [.:/app]\n b: {image: i, volumes: ['./a.conf:/a:ro', './app.db:/b:ro']}";
    let all = volumes(&Context::default(), keys, "b");
    assert_has(&all[0], "source: null, file: {content: x}");
    assert_has(&all[1], "source: dir-, subpath: app.db");
}

#[test]
fn earlier_mounts_are_what_the_service_has() {
    let mut context = Context {
        keeps_all_mounts: true,
        ..Context::default()
    };
    context
        .storage
        .copies
        .insert(("/shop/a".to_owned(), "/1".to_owned()));
    let all = volumes(
        &context,
        "volumes: [./conf:/1, ./data:/2, ./a.conf:/3]",
        "a",
    );
    assert_has(
        &all[0],
        "source: null, read_only: null, scratch: null, files: {a: {content: x}}",
    );
    assert_has(&all[1], "source: dir-data, files: null");
    assert_has(&all[2], "source: null, read_only: null, file: {content: x}");
}

#[test]
fn only_an_unchanged_service_may_ignore_the_options_of_a_volume() {
    let keys = |options: &str| format!("volumes: ['v:/t']\nvolumes: {{v: {{{options}}}}}");
    let mut kept = Context::default();
    kept.kept_mounts.insert("a".to_owned());
    for options in [
        "driver: rexray",
        "driver_opts: {type: cifs, device: //nas/share}",
    ] {
        assert!(
            read(&keys(options), &[])
                .errors
                .contains("is not supported")
        );
        assert_has(&volumes(&kept, &keys(options), "a")[0], "source: v");
    }
    let bound = keys("driver_opts: {o: 'bind,ro', device: /srv}");
    assert_has(
        &volumes(&Context::default(), &bound, "a")[0],
        "host: /srv, read_only: true",
    );
    assert_has(
        &volumes(&kept, &bound, "a")[0],
        "host: /srv, read_only: null",
    );
}
