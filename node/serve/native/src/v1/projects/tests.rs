//! The decisions for a project, without a cluster.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use shoal_api::{Feature, FormatLevel};
use shoal_workload::model::{Inspected, Service};

use super::inspect::{Answers, Version};
use super::subject::{Candidate, Definition};
use super::*;

fn definition(rules: &str, mut keys: Value) -> Definition {
    keys["image"]["name"] = json!("web:1");
    keys["image"][rules] = json!(true);
    Definition {
        service: serde_json::from_value(keys).unwrap(),
        sites: None,
    }
}

fn earlier(keys: Value) -> Definition {
    definition("docker_defaults", keys)
}

/// /shop/web with these keys. If it is deployed, it runs on the only agent.
fn subject(keys: Value, deployed: Option<&Definition>) -> Subject<'_> {
    let id = shoal_api::AgentId {
        origin: shoal_api::Origin(1),
        number: 0,
    };
    Subject {
        id: "/shop/web",
        wanted: definition("docker_rules", keys.clone()),
        earlier: Some(earlier(keys)),
        deployed,
        agents: vec![Candidate {
            id,
            level: Feature::DockerRules.level(),
            has_instance: deployed.is_some(),
            has_volume: false,
            is_eligible: true,
            permits_host_pid: false,
            is_wanted: deployed.is_some(),
            has_finished: false,
        }],
    }
}

fn answers(version: Version, paths: &[&str]) -> Answers {
    let volumes = paths.iter().map(ToString::to_string).collect();
    let mut all = unavailable();
    all.insert(
        (version, None),
        Ok(Inspected {
            volumes,
            ..Inspected::default()
        }),
    );
    all
}

fn unavailable() -> Answers {
    [((Version::Wanted, None), Err("refused".to_owned()))].into()
}

fn planned(subject: &Subject<'_>, answers: &Answers) -> (Definition, ProjectPlan) {
    let mut plan = ProjectPlan::default();
    additions::plan(subject, answers, NativeVolumes::None, &mut plan);
    let service = additions::result(subject, &plan);
    shoal_workload::compile::service(subject.id, &service).unwrap();
    (
        Definition {
            service,
            sites: None,
        },
        plan,
    )
}

fn sources(service: &Service) -> Vec<&str> {
    service
        .volumes
        .iter()
        .filter_map(|it| it.source.as_deref())
        .collect()
}

#[test]
fn only_a_single_instance_gets_a_volume_for_each_unmounted_path() {
    let image = answers(
        Version::Wanted,
        &["/a.b", "/a/b", "/a/b/c", "/sys/fs/cgroup"],
    );
    for (keys, expected, note) in [
        (json!({}), &["web.a.b", "web.a.b_"][..], "pins it"),
        (
            json!({ "tmpfs": ["/a.b"], "volumes": [{ "path": "/a", "source": "own" }] }),
            &["own"],
            "",
        ),
        (json!({ "image": { "keep_volumes": false } }), &[], ""),
        (json!({ "instances": 2 }), &[], "free to move"),
        (json!({ "site": "a", "standby": 1 }), &[], "free to move"),
    ] {
        let (result, plan) = planned(&subject(keys.clone(), None), &image);
        assert_eq!(sources(&result.service), expected, "{keys}");
        assert_eq!(plan.notes.is_empty(), note.is_empty(), "{keys}");
        assert!(plan.notes.concat().contains(note), "{plan:?}");
    }
}

#[test]
fn a_key_that_conflicts_with_an_images_volume_is_refused_unless_it_is_deployed() {
    let image = answers(Version::Wanted, &["/data"]);
    let surge = json!({ "update": { "surge": "100%" } });
    let disposable = json!({ "update": { "surge": "100%" }, "image": { "keep_volumes": false } });
    let (kept, _) = planned(&subject(json!({}), None), &image);
    let conflicting = definition("docker_rules", surge.clone());
    for (keys, deployed, refusals) in [
        (&surge, None, 1),
        (&surge, Some(&kept), 1),
        (&surge, Some(&conflicting), 0),
        (&disposable, None, 0),
        (&disposable, Some(&kept), 0),
    ] {
        let (_, plan) = planned(&subject(keys.clone(), deployed), &image);
        assert_eq!(plan.refusals.len(), refusals, "{keys}: {plan:?}");
    }
}

#[test]
fn a_second_apply_changes_nothing_even_without_an_inspection() {
    let image = answers(Version::Wanted, &["/a", "/b"]);
    let (first, _) = planned(&subject(json!({}), None), &image);
    for answers in [image, unavailable(), Answers::new()] {
        let (second, plan) = planned(&subject(json!({}), Some(&first)), &answers);
        assert_eq!(second.service, first.service);
        assert!(
            plan.notes.is_empty() && plan.warnings.is_empty(),
            "{plan:?}"
        );
    }
}

#[test]
fn the_database_volume_of_the_earlier_rules_is_neither_dropped_nor_hidden() {
    let name = "my_db.var.lib.postgresql";
    for declared in [&["/var/lib/postgresql/data"][..], &[]] {
        let mut deployed =
            earlier(json!({ "volumes": [{ "path": "/var/lib/postgresql", "source": name }] }));
        for _ in 0..2 {
            deployed = planned(
                &subject(json!({}), Some(&deployed)),
                &answers(Version::Wanted, declared),
            )
            .0;
            assert_eq!(sources(&deployed.service), [name]);
        }
    }
}

#[test]
fn an_update_that_cannot_keep_a_running_volume_is_refused() {
    let deployed = earlier(json!({}));
    let (update, running) = (
        subject(json!({}), Some(&deployed)),
        answers(Version::Running, &["/a"]),
    );
    assert_eq!(planned(&update, &unavailable()).1.refusals.len(), 1);
    let (result, plan) = planned(&update, &running);
    assert_eq!(
        (sources(&result.service), plan.refusals.len()),
        (vec!["web.a"], 0)
    );
    assert!(
        additions::loss_on_old_agent(&update, &running)
            .unwrap()
            .contains("/a")
    );
    let plan = planned(&subject(json!({}), None), &unavailable()).1;
    assert_eq!((plan.warnings.len(), plan.refusals.len()), (1, 0));
}

#[test]
fn a_service_keeps_the_earlier_rules_until_its_instances_are_replaced() {
    let (old, new) = (earlier(json!({})), definition("docker_rules", json!({})));
    let edit = json!({ "env": { "A": "1" } });
    for (keys, deployed, docker_rules, (cluster, agent), expected) in [
        (json!({}), Some(&old), false, (4, 4), Rules::Unchanged),
        (
            json!({ "instances": 3 }),
            Some(&old),
            false,
            (4, 4),
            Rules::Unchanged,
        ),
        (json!({}), Some(&old), true, (4, 4), Rules::Docker),
        (edit.clone(), Some(&old), false, (4, 4), Rules::Docker),
        (edit.clone(), Some(&old), false, (4, 3), Rules::OldAgent),
        (edit, Some(&new), false, (4, 3), Rules::Docker),
        (json!({}), None, false, (4, 4), Rules::Docker),
        (json!({}), None, false, (3, 4), Rules::NotFinalized),
    ] {
        let mut subject = subject(keys, deployed);
        subject.agents[0].level = FormatLevel(agent);
        let request = ProjectRequest {
            docker_rules,
            ..ProjectRequest::default()
        };
        assert_eq!(
            Rules::of(&subject, FormatLevel(cluster), &request),
            expected
        );
    }
}

#[test]
fn an_orphan_conflicts_with_a_new_writer_of_its_volume() {
    let keys = |project: Option<&str>, read_only: bool| json!({ "project": project, "volumes": [{ "path": "/a", "source": "data", "read_only": read_only }] });
    let deployed = BTreeMap::from(
        [
            ("/shop/backup", definition("confined", keys(None, false))),
            (
                "/shop/db",
                definition("docker_rules", keys(Some("shop"), false)),
            ),
            (
                "/shop/debug",
                definition("docker_rules", keys(Some("shop"), false)),
            ),
            ("/shop/old", earlier(keys(None, false))),
            (
                "/shop/reader",
                definition("docker_rules", keys(Some("shop"), true)),
            ),
        ]
        .map(|(id, it)| (id.to_owned(), it)),
    );
    let request = ProjectRequest {
        project: Some("shop".to_owned()),
        disabled: vec!["/shop/debug".to_owned()],
        ..ProjectRequest::default()
    };
    for before in [None, deployed.get("/shop/db")] {
        let writers = orphans::new_writers(
            &[subject(keys(None, false), before)],
            &ProjectPlan::default(),
        );
        let (found, is_new) = (
            orphans::find(&request, &deployed, &writers),
            before.is_none(),
        );
        assert_eq!(
            Vec::from_iter(found.iter().map(|it| (
                &*it.service,
                it.recorded,
                it.conflict.is_some()
            ))),
            [
                ("/shop/db", true, is_new),
                ("/shop/old", false, is_new),
                ("/shop/reader", true, false)
            ]
        );
    }
}

/// The result and the plan for a native service whose image has the `VOLUME` /data.
fn native(keys: Value, deployed: Option<&Definition>, restart: bool) -> (Definition, ProjectPlan) {
    let mut own = subject(json!({}), deployed);
    (own.wanted, own.earlier) = (definition("confined", keys), None);
    let request = ProjectRequest {
        restart,
        ..ProjectRequest::default()
    };
    let native = NativeVolumes::of(&own, Rules::Docker, FormatLevel::NEWEST, &request);
    let (image, mut plan) = (answers(Version::Wanted, &["/data"]), ProjectPlan::default());
    additions::plan(&own, &image, native, &mut plan);
    let (service, sites) = (additions::result(&own, &plan), None);
    (Definition { service, sites }, plan)
}

#[test]
fn a_native_single_instance_keeps_its_images_volume_or_is_refused() {
    for (keys, expected, refusals) in [
        (json!({}), &["web.data"][..], 0),
        (
            json!({ "volumes": [{ "path": "/data", "source": "own" }] }),
            &["own"],
            0,
        ),
        (json!({ "image": { "keep_volumes": false } }), &[], 0),
        (json!({ "instances": 2 }), &[], 0),
        (json!({ "update": { "surge": "100%" } }), &[], 1),
    ] {
        let (result, plan) = native(keys.clone(), None, false);
        assert_eq!(sources(&result.service), expected, "{keys}");
        assert_eq!(plan.refusals.len(), refusals, "{keys}");
    }
}

#[test]
fn a_deployed_native_service_gains_the_volume_only_when_it_is_replaced() {
    let (old, edit) = (
        definition("confined", json!({})),
        json!({ "env": { "A": "1" } }),
    );
    assert_eq!(native(json!({}), Some(&old), false).0.service, old.service);
    for (keys, restart) in [(json!({}), true), (edit, false)] {
        let (new, _) = native(keys.clone(), Some(&old), restart);
        assert_eq!(sources(&new.service), ["web.data"]);
        let (again, plan) = native(keys, Some(&new), false);
        assert_eq!((again.service, plan.notes.len()), (new.service, 0));
    }
}

#[test]
fn a_mounted_file_counts_as_changed_only_if_the_request_has_other_contents() {
    let with = |text| json!({ "volumes": [{ "path": "/motd", "file": { "content": text } }] });
    let old = definition("confined", with("hello"));
    for (text, expected) in [("hello", &[][..]), ("", &[]), ("edited", &["web.data"])] {
        let (new, _) = native(with(text), Some(&old), false);
        assert_eq!(sources(&new.service), expected, "{text}");
    }
}

#[test]
fn the_host_pid_namespace_is_decided_when_a_definition_changes() {
    use host_pid::Dropped::{Agents, Token, Unchanged};
    let with = |keys| Some(definition("docker_rules", keys));
    let (kept, dropped) = (json!({ "pid": "host" }), json!({ "pid": "private" }));
    let edited = json!({ "pid": "private", "args": ["old"] });
    // The deployed definition, whether it runs, the token's grant, and the agent's permission.
    for (deployed, runs, is_granted, permits, expected) in [
        (None, false, true, true, None),
        (None, false, false, true, Some(Token)),
        (None, false, true, false, Some(Agents)),
        (with(dropped), true, true, true, Some(Unchanged)),
        (with(edited), true, true, true, None),
        (with(json!({})), true, true, true, None),
        (with(kept.clone()), true, true, false, None),
        (with(kept.clone()), false, true, false, Some(Agents)),
    ] {
        let mut own = subject(kept.clone(), deployed.as_ref());
        (own.agents[0].has_instance, own.agents[0].permits_host_pid) = (runs, permits);
        // `x-shoal` has the key.
        assert_eq!(
            host_pid::decide(&mut own, is_granted, FormatLevel::NEWEST),
            None
        );
        own.earlier = Some(earlier(json!({})));
        assert_eq!(
            host_pid::decide(&mut own, is_granted, FormatLevel::NEWEST),
            expected
        );
        let (plan, mut sent) = (planned(&own, &unavailable()).1, json!({ "pid": "host" }));
        sent = shoal_v1::projects::completed(&sent, &plan.additions[own.id]).unwrap();
        assert_eq!(sent["pid"] == "host", expected.is_none());
    }
}

#[test]
fn only_the_seeds_of_an_old_command_line_stay_finished() {
    for (mut keys, stays) in [
        (
            json!({ "project": "shop", "health": [{ "image": true }] }),
            true,
        ),
        (
            json!({ "project": "shop", "health": { "command": "true" } }),
            false,
        ),
        (json!({ "project": "shop", "ports": {} }), false),
        (json!({ "project": "shop", "oneshot": true }), false),
        (json!({}), false),
    ] {
        keys["restart"] = json!({ "on_apply": true });
        OldClient.keep_finished(keys.as_object_mut().unwrap());
        assert_eq!(keys["restart"]["on_apply"], !stays, "{keys}");
    }
}
