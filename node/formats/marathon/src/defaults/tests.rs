//! Rendered defaults, and which updates keep the running instances.

use shoal_api::Timestamp;

use super::*;
use crate::{App, merge, show, show_pods};

fn read(given: &Value) -> App {
    let given = given.as_object().unwrap();
    let mut app = match given.contains_key("containers") {
        true => App::read_named_pod(given).unwrap(),
        false => App::read_named(given).unwrap(),
    };
    // As the ledger assigns them.
    let is_app = !app.spec.is_pod();
    let unassigned = app.spec.ports.iter_mut().filter(|port| port.port == 0);
    for (port, number) in unassigned.zip(PORTS).filter(|_| is_app) {
        port.port = number;
    }
    app
}

fn rendered(app: &App) -> Value {
    let render = match app.spec.is_pod() {
        true => show_pods::definition,
        false => show::definition,
    };
    Value::Object(render(&app.id, &app.spec, Timestamp::default()))
}

/// The spec that a full update of `old` with `given` proposes.
fn updated(old: &App, given: &Value) -> ServiceSpec {
    let read = match old.spec.is_pod() {
        true => App::read_pod,
        false => App::read,
    };
    let new = read(old.id.clone(), given.as_object().unwrap(), "");
    let mut spec = new.unwrap().spec;
    keep_equivalent(&old.spec, &mut spec);
    spec
}

fn web() -> Value {
    json!({
        "id": "/web",
        "cmd": "serve",
        "taskKillGracePeriodSeconds": 30,
        "constraints": [["hostname", "unique"]],
        "networks": [{ "mode": "container/bridge" }],
        "container": {
            "portMappings": [{ "containerPort": 80, "name": "http-api" }],
            "volumes": [
                { "containerPath": "data", "persistent": { "size": 10 }, "note": "unknown" },
                { "containerPath": "certs", "hostPath": "/etc/ssl" },
            ],
        },
        "fetch": [{ "uri": "http://files.test/site.tgz", "destPath": null }],
        "healthChecks": [{ "path": null, "intervalSeconds": 2 }, { "protocol": "MESOS_TCP" }],
        "readinessChecks": [{}],
    })
}

fn pod() -> Value {
    json!({
        "id": "/pair",
        "volumes": [{ "name": "data", "persistent": { "size": 1 } }],
        "containers": [{
            "name": "one",
            "exec": { "command": { "shell": "serve" } },
            "endpoints": [{ "name": "http" }],
            "healthCheck": { "http": { "endpoint": "http" } },
            "check": { "tcp": { "endpoint": "http" } },
            "volumeMounts": [{ "name": "data", "mountPath": "data" }],
            "artifacts": [{ "uri": "http://files.test/tool" }],
        }],
    })
}

fn plain() -> Value {
    json!({ "id": "/plain", "cmd": "sleep 100" })
}

#[test]
fn an_app_is_rendered_with_the_fields_that_marathon_always_writes() {
    let shown = rendered(&read(&plain()));
    assert_eq!(shown["labels"], json!({}));
    assert_eq!(shown["role"], "*");
    let strategy = json!({ "inactiveAfterSeconds": 0, "expungeAfterSeconds": 0 });
    assert_eq!(shown["unreachableStrategy"], strategy);

    let shown = rendered(&read(&web()));
    assert_eq!(shown["role"], "marathon");
    assert_eq!(shown["taskKillGracePeriodSeconds"], json!(30));
    assert_eq!(shown["constraints"], json!([["hostname", "UNIQUE"]]));
    let container = json!({
        "type": "MESOS",
        "portMappings": [{
            "containerPort": 80, "hostPort": 0, "servicePort": 10_000, "protocol": "tcp", "name": "http-api",
            "labels": {},
        }],
        "volumes": [
            { "containerPath": "data", "mode": "RW", "persistent": { "size": 10, "type": "root", "constraints": [] } },
            { "containerPath": "certs", "mode": "RW", "hostPath": "/etc/ssl" },
        ],
    });
    assert_eq!(shown["container"], container);
    let fetch = json!([{ "uri": "http://files.test/site.tgz", "extract": true, "executable": false, "cache": false }]);
    assert_eq!(shown["fetch"], fetch);
    let http = json!({
        "protocol": "HTTP", "path": "/", "portIndex": 0, "ipProtocol": "IPv4", "ignoreHttp1xx": false,
        "delaySeconds": 2, "gracePeriodSeconds": 300, "intervalSeconds": 2, "timeoutSeconds": 20,
        "maxConsecutiveFailures": 3,
    });
    assert_eq!(shown["healthChecks"][0], http);
    assert_eq!(shown["healthChecks"][1]["delaySeconds"], 15);
    let ready = &shown["readinessChecks"][0];
    assert_eq!(ready["httpStatusCodesForReady"], json!([200]));
    assert_eq!(ready["name"], "readinessCheck");
}

#[test]
fn unknown_keys_of_nested_objects_are_not_echoed() {
    let mut given = plain();
    given["secrets"] = json!({ "db": { "source": "db", "note": "x" } });
    given["healthChecks"] =
        json!([{ "protocol": "COMMAND", "command": { "value": "true", "note": "x" } }]);
    let shown = rendered(&read(&given));
    assert_eq!(shown["secrets"], json!({ "db": { "source": "db" } }));
    let command = &shown["healthChecks"][0]["command"];
    assert_eq!(*command, json!({ "value": "true" }));
}

#[test]
fn a_pod_is_rendered_with_the_fields_that_marathon_always_writes() {
    let shown = rendered(&read(&pod()));
    assert_eq!(shown["volumes"][0]["persistent"]["type"], "root");
    let one = &shown["containers"][0];
    assert_eq!(one["healthCheck"]["http"]["scheme"], "HTTP");
    assert_eq!(one["check"]["intervalSeconds"], 60);
    assert_eq!(one["artifacts"][0]["extract"], true);
    assert_eq!(one["volumeMounts"][0]["readOnly"], false);
}

/// The hashes are those that release 0.1.0 computes for these definitions.
#[test]
fn a_definition_keeps_the_hash_of_the_first_release() {
    let hashes = [plain(), web(), pod()].map(|given| read(&given).spec.config);
    let released = [
        17_725_763_278_914_406_094,
        1_537_970_583_880_464_286,
        5_661_762_982_803_933_961,
    ];
    assert_eq!(hashes, released);
}

#[test]
fn sending_back_what_was_rendered_changes_nothing() {
    let required = json!({ "id": "/any", "cmd": "x", "requirePorts": true, "ports": [0, 31_500] });
    for given in [plain(), web(), pod(), required] {
        let old = read(&given);
        let shown = rendered(&old);
        assert_eq!(updated(&old, &shown), old.spec, "{given}");
        if !old.spec.is_pod() {
            let merged = merge(&old.spec, shown.as_object().unwrap());
            assert_eq!(updated(&old, &Value::Object(merged)), old.spec, "{given}");
        }
        // The file still matches after a client has stored the defaults.
        let spelled_out = read(&shown);
        if given["id"] != "/any" {
            assert_eq!(updated(&spelled_out, &given), spelled_out.spec, "{given}");
        }
    }
}

#[test]
fn the_count_and_the_policy_of_an_equivalent_definition_apply() {
    let old = read(&plain());
    let mut shown = rendered(&old);
    shown["instances"] = json!(4);
    shown["labels"]["SHOAL_UPDATE_FAILURES"] = json!("2");
    let new = updated(&old, &shown);
    assert_eq!((new.config, new.instances), (old.spec.config, 4));
    assert_eq!(new.trial.failures, Some(2));
    assert_eq!(stored(&new)["labels"], shown["labels"]);
}

#[test]
fn a_real_change_is_not_equivalent() {
    let old = read(&web());
    for (pointer, value) in [
        ("/cmd", json!("other")),
        ("/labels", json!({ "team": "a" })),
        ("/healthChecks/0/delaySeconds", json!(15)),
        ("/fetch/0/extract", json!(false)),
        ("/container/portMappings/0/servicePort", json!(10_001)),
    ] {
        let mut shown = rendered(&old);
        *shown.pointer_mut(pointer).unwrap() = value;
        assert_ne!(updated(&old, &shown).config, old.spec.config, "{pointer}");
    }
    let required =
        |port: u16| json!({ "id": "/a", "cmd": "x", "requirePorts": true, "ports": [port] });
    let old = read(&required(31_500));
    assert_ne!(updated(&old, &required(0)).config, old.spec.config);
}
