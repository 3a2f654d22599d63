//! The native document.

use serde_json::{Value, json};

use super::{assert_has, read};
use crate::load::schema::{SERVICE, Shape};

/// Compose keys, and the native keys that they give.
const MEANINGS: &[(&str, &str)] = &[
    (
        "post_start: [{command: a b, user: root, environment: [A=x]}]",
        "post_start: [{command: [a, b], user: root, env: {A: x}}]",
    ),
    (
        "depends_on: {b: {condition: service_started}, c: {condition: service_healthy}}\n b: {image: i}\n c: {image: i}",
        "depends_on: [shop/b, shop/c], wait_for_start: [shop/b]",
    ),
    (
        "expose: [1]",
        "restart: {on_success: false, on_apply: true}",
    ),
    (
        "",
        "limits: {cpus: unlimited, memory: unlimited}, health: {image: true, failures: 0}, image: {name: i, docker_rules: true}",
    ),
    (
        "",
        "restart: {on_success: false, on_apply: false, max_failures: 1}, update: {surge: 0%, min_healthy: 0%}",
    ),
    ("ports: [1]", "restart: {on_success: false, on_apply: true}"),
    (
        "healthcheck: {test: a}",
        "restart: {on_success: false, on_apply: true}",
    ),
    (
        "x-shoal: {restart: {on_apply: true}}",
        "restart: {on_success: false, on_apply: true, max_failures: 1}",
    ),
    (
        "healthcheck: {disable: true}\n  ports: []",
        "restart: {on_success: false, on_apply: false}",
    ),
    (
        "\n b: {image: i, depends_on: [a]}",
        "restart: {on_success: false, on_apply: false}",
    ),
    (
        "restart: always\n  expose: [1]",
        "restart: null, update: null, ports: null",
    ),
    (
        "command: a $${var.b}\n  entrypoint: ''",
        "args: [a, '$${var.b}'], entrypoint: [], command: null",
    ),
    (
        "mem_limit: 8m",
        "memory: 8MiB, limits: {cpus: unlimited, memory: 8MiB}",
    ),
    (
        "ports: ['127.0.0.1:1:2/udp', 3]",
        "ports: {udp-1: {container: 2, publish: 1, protocol: udp, publish_address: 127.0.0.1}, tcp-3-any: {container: 3, host: 0}}",
    ),
    (
        "container_name: c\n b: {image: i, links: ['a:l']}",
        "private_network: [{name: default, aliases: [c, l]}]",
    ),
    (
        "networks: [n, my_app_default]\nnetworks: {n: {internal: true}, my_app_default: {external: true}}",
        "private_network: [{name: my-app/default, numbered_aliases: [shop-a]}, {name: n, internal: true, numbered_aliases: [shop-a]}]",
    ),
    (
        "\n b: {image: i, depends_on: {a: {condition: service_completed_successfully}}}",
        "oneshot: true, health: null, restart: {max_failures: 1}",
    ),
    (
        "deploy: {mode: global, placement: {constraints: [node.labels.z==e]}}",
        "instances: all, constraints: [z == e], restart: null, health: {image: true}",
    ),
    (
        "volumes_from: [b:ro]\n b: {image: i, volumes: [/x/y]}",
        "volumes: [{path: /x/y, source: b.x.y, read_only: true}], depends_on: [shop/b]",
    ),
    (
        "x-shoal: {health: {http: /}, sites: {wave: '${N:-2}'}}\nx-shoal: {sites: {match: s}}",
        "health: {http: /}, sites: {match: s, wave: 2}",
    ),
    (
        "secrets: [s]\nsecrets: {s: {environment: GIVEN}}",
        "volumes: [{path: /run/secrets/s, secret: shop/s, mode: '0444', owner: '0:0'}]",
    ),
];

#[test]
fn keys_keep_their_meaning() {
    for (keys, expected) in MEANINGS {
        assert_has(&read(keys, &[]).native["shop/a"], expected);
    }
}

#[test]
fn the_exposed_tcp_ports_of_a_pod_are_kept_if_the_cluster_can_store_them() {
    let context = crate::Context {
        stores_expose: true,
        ..Default::default()
    };
    let keys = "expose: [80, 53/udp, 0, z, 90-91/tcp]\n b: {image: i, network_mode: 'service:a', expose: [80, 70]}";
    let native = |keys| super::read_in(&context, keys, &[]).native["shop/a"].take();
    assert_has(&native(keys), "expose: [70, 80, 90, 91]");
    assert_has(&native(keys)["sidecars"]["b"], "expose: null");
    assert_has(
        &native("expose: [80]\n  network_mode: host"),
        "expose: null",
    );
    let many = native("expose: [1-65535]")["expose"]
        .as_array()
        .map(Vec::len);
    assert_eq!(many, Some(crate::limits::EXPOSED_PORTS));
    assert_has(&read(keys, &[]).native["shop/a"], "expose: null");
}

#[test]
fn the_parallelism_of_a_global_service_sets_its_pace() {
    let context = crate::Context {
        stores_whole_batch: true,
        ..Default::default()
    };
    let global = |n| format!("deploy: {{mode: global, update_config: {{parallelism: {n}}}}}");
    let with = |keys| format!("{}\n  x-shoal: {keys}", global(5));
    for (keys, expected) in [
        (global(5), "batch: 5, whole_batch: true, min_healthy: null"),
        (global(0), "batch: 100%, whole_batch: true"),
        (
            with("{update: {min_healthy: 80%}}"),
            "batch: 5, whole_batch: null",
        ),
        (
            with("{update: {batch: null}}"),
            "batch: null, whole_batch: null",
        ),
        (with("{instances: 3}"), "batch: 5, whole_batch: null"),
        (
            global(5).replace("global", "replicated"),
            "batch: 5, whole_batch: null",
        ),
    ] {
        let native = super::read_in(&context, &keys, &[]).native;
        assert_has(&native["shop/a"]["update"], expected);
    }
    let not_finalized = read(&global(5), &[]).native;
    assert_has(&not_finalized["shop/a"]["update"], "whole_batch: null");
}

#[test]
fn under_the_earlier_rules_a_database_image_gets_a_volume_by_its_name() {
    let native = super::read_in(
        &crate::Context::earlier(),
        "\n db: {image: 'mysql:8'}\n c: {image: mysql, command: mysqldump}",
        &[],
    )
    .native;
    assert_has(&native["shop/db"]["volumes"][0], "source: db.var.lib.mysql");
    assert_has(&native["shop/c"], "args: [mysqldump], volumes: null");
}

#[test]
fn a_shared_network_makes_a_pod_without_a_dependency_cycle() {
    let keys = "container_name: n\n b: {image: i, network_mode: 'container:n', depends_on: [c]}\n c: {image: i, depends_on: [a]}";
    let Value::Object(native) = read(keys, &[]).native else {
        panic!("refused")
    };
    assert_eq!(Vec::from_iter(native.keys()), ["shop/a", "shop/c"]);
    assert_has(
        &native["shop/a"],
        "depends_on: null, private_network: [{name: default, aliases: [b, n], numbered_aliases: [shop-b]}]",
    );
    assert_has(&native["shop/a"]["sidecars"]["b"]["image"], "name: i");
}

#[test]
fn local_paths_become_copies_or_volumes_and_data_is_reported() {
    let large = "x".repeat(crate::limits::COPY_BYTES + 1);
    let files = [("d/f", "{{ a }}"), ("s/a.db", "\0"), ("large/f", &large)];
    for (keys, expected, data) in [
        ("[./d/f:/t]", "file: {content: '{{ a }}'}", 0),
        ("[./d:/etc/app]", "files: {f: {content: '{{ a }}'}}", 0),
        (
            "[./s:/t:ro]",
            "files: {a.db: {base64: AA==}}, read_only: true",
            0,
        ),
        ("[./s:/etc/app]", "source: dir-s", 1),
        ("[/shop/d:/t]", "source: dir-d, no_copy: true", 0),
        ("[./d:/t:ro, ./d:/usr/local/etc/app]", "source: dir-d", 1),
        ("[./large:/etc/app]", "source: dir-large", 1),
        ("[../new/x:/t]", "source: dir-up.new.x", 0),
        (
            "[./d:/t]\nx-shoal: {mounts: {./d: empty}}",
            "source: dir-d",
            0,
        ),
        ("[/srv:/t]", "host: /srv", 0),
    ] {
        let outcome = read(&format!("volumes: {keys}"), &files);
        assert_has(&outcome.native["shop/a"]["volumes"][0], expected);
        assert_eq!(outcome.translation.unwrap().data.len(), data, "{keys}");
    }
}

#[test]
fn a_refusal_names_the_next_step() {
    for (keys, expected) in [
        (
            "\n b: {build: .}",
            "docker save shop-b | shoal image load -",
        ),
        ("volumes: [/run/docker.sock:/s]", "shoal ingress"),
        (
            "volumes: [./a.db:/a.db]\n  deploy: {mode: global}",
            "move it to a directory",
        ),
        ("volumes: [./x/y:/a, ./x.y:/b]", "rename the directory"),
        ("\n A: {image: i}", "rename one of them"),
    ] {
        let errors = read(keys, &[("a.db", "")]).errors;
        assert!(errors.contains(expected), "{errors}");
    }
}

/// One value for each key below `shape`.
fn samples(shape: &Shape) -> Vec<Value> {
    match shape {
        Shape::Any | Shape::Text | Shape::Command => vec![json!("z")],
        Shape::Word(words) => vec![json!(words.split(' ').nth(1))],
        Shape::Scalar(parse) => Vec::from_iter(
            ["true", "7", "7s", "always"]
                .into_iter()
                .find_map(|it| parse(it).ok()),
        ),
        Shape::Pairs | Shape::Hosts => vec![json!({ "k": "v" })],
        Shape::List(inner) | Shape::Short(_, inner) | Shape::Or(_, inner) => samples(inner),
        Shape::Map(inner) | Shape::Names(inner) => samples(inner)
            .iter()
            .map(|it| json!({ "default": it }))
            .collect(),
        Shape::Table(keys) => {
            let keys = keys
                .iter()
                .flat_map(|(names, shape)| names.split(' ').map(move |it| (it, shape)));
            keys.flat_map(|(key, shape)| {
                samples(shape).into_iter().map(move |it| json!({ key: it }))
            })
            .collect()
        }
    }
}

#[test]
fn every_key_changes_the_result_or_is_reported() {
    // As a server, the service has the same defaults with and without a health check.
    let server = "x-shoal: {ports: {}}";
    let (plain, mut silent) = (read(server, &[]).native, Vec::new());
    for sample in samples(&SERVICE)
        .iter()
        .filter(|it| it.get("image").is_none())
    {
        let outcome = read(&format!("{server}\n  <<: {sample}"), &[]);
        assert!(!outcome.warnings.contains("does not apply"), "{sample}");
        if outcome.native == plain && outcome.warnings.is_empty() {
            silent.push(sample.to_string());
        }
    }
    // A period needs a quota, and all ports are reachable.
    let expected = [r#"{"cpu_period":7}"#, r#"{"expose":"z"}"#];
    assert_eq!(silent, expected);
}

#[test]
fn a_post_start_hook_is_not_reported_as_ignored() {
    assert_eq!(read("post_start: [{command: a}]", &[]).warnings, "");
}

#[test]
fn a_service_on_internal_networks_publishes_nothing() {
    let mut context = crate::Context {
        internal_networks: ["/other/back".to_owned()].into(),
        ..crate::Context::default()
    };
    let publishes = |context: &crate::Context, keys: &str| {
        let networks = "networks: {n: {internal: true}, other_back: {external: true}}";
        let keys = format!("ports: ['1:2']\n  {keys}\n{networks}");
        let native = super::read_in(context, &keys, &[]).native;
        let port = &native["shop/a"]["ports"]["tcp-1"];
        assert_eq!(port["container"], 2);
        port["publish"] == 1
    };
    assert!(!publishes(&context, "networks: [n]"));
    assert!(!publishes(&context, "networks: [other_back]"));
    assert!(publishes(&context, "networks: [n, default]"));
    assert!(publishes(
        &context,
        "networks: [n]\n  deploy: {mode: replicated}"
    ));
    context.kept_exposure.insert("a".to_owned());
    assert!(publishes(&context, "networks: [n, other_back]"));
}

#[test]
fn a_private_key_outside_a_secret_is_reported() {
    for (keys, is_exposed) in [
        ("configs: [k]\nconfigs: {k: {file: k}}", true),
        ("env_file: k", true),
        ("volumes: [./k:/k:ro]", true),
        ("secrets: [k]\nsecrets: {k: {file: k}}", false),
    ] {
        let warnings = read(keys, &[("k", "K=-----BEGIN PRIVATE KEY-----")]).warnings;
        assert_eq!(warnings.contains("a private key"), is_exposed, "{keys}");
    }
}
