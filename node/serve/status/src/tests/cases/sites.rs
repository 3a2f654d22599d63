//! Sites. The agent `a` belongs to the site `shop`.

use shoal_api::TaskState;
use shoal_api::overrides::Override;
use shoal_api::site::LEASE_WAIT;
use shoal_auth::authorize::Sight;
use shoal_auth::prefix::Prefix;
use shoal_builtin::ServicesCommand;
use shoal_controllers::rollouts::record::{Pause, Phase, Rollout, Site};
use shoal_ledger::Proto;
use shoal_site::fault::{Fault, Kind};
use shoal_spec::read::{self, MultiSite};
use shoal_v1::status::Severity::Warning;

use super::Case;
use crate::tests::harness::id;
use crate::tests::{job, node, service};

fn web(keys: &str) -> String {
    service("web", &format!("site = 'shop'\n{keys}"))
}

fn report(case: &mut Case, kind: Kind, subject: &str, port: u32) {
    let fault = Fault::new(kind, subject, port, "it failed");
    case.observe(move |it| it.agents.site_faults = [(node("a"), vec![fault.clone()])].into());
}

pub(super) fn site_dark(case: &mut Case) {
    case.add("b site:shop");
    case.apply(&web(""));
    case.kill("a");
    case.is_quiet();
    case.kill("b");
    case.fires(Warning, &["site shop"]);
    case.revive("a");
    case.is_quiet();
}

pub(super) fn site_instance_unreachable(case: &mut Case) {
    case.apply(&web("ports.http.publish = 80"));
    report(case, Kind::NoInstance, "/web", 80);
    case.is_quiet();
    report(case, Kind::Unreachable, "/web", 80);
    case.fires(Warning, &["service /web", "site shop"]);
}

pub(super) fn site_job_unprepared(case: &mut Case) {
    case.apply(&job("site = 'shop'\nschedule = '0 3 * * *'"));
    report(case, Kind::JobPreparing, "dump", 0);
    case.is_quiet();
    report(case, Kind::JobUnprepared, "dump", 0);
    case.fires(Warning, &["job dump", "site shop"]);
}

pub(super) fn standbys_missing(case: &mut Case) {
    case.add("b site:shop");
    case.apply(&web("standby = 1"));
    case.is_quiet();
    let spare = if case.agents_of("/web") == ["a"] {
        "b"
    } else {
        "a"
    };
    case.kill(spare);
    case.fires(Warning, &["service /web", "site shop"]);
}

pub(super) fn lease_waiting(case: &mut Case) {
    case.add("b site:shop");
    case.add("c site:shop");
    case.apply(&web("exclusive = true"));
    case.is_quiet();
    case.first_reports
        .insert("web", (TaskState::Starting, LEASE_WAIT));
    case.apply(&web("exclusive = true\nenv.A = '1'"));
    case.fires(Warning, &["service /web"]);
}

pub(super) fn local_override(case: &mut Case) {
    let report = |case: &mut Case, revision, is_suspended| {
        let (services, id) = (&case.state().services, id("/web"));
        let configured = services.service(&id).unwrap().configured;
        let known = Override {
            service: id.to_string(),
            release: services.definitions.release_of(&id, configured),
            revision,
            is_suspended,
            ..Override::default()
        };
        case.command(ServicesCommand::Override(Proto(known)));
    };
    case.apply(&web(""));
    case.is_quiet();
    report(case, 1, true);
    case.fires(Warning, &["service /web"]);
    report(case, 2, false);
    case.is_quiet();
}

pub(super) fn neighbour_cut_off(case: &mut Case) {
    let member = |name, keys| service(name, &format!("private_network = 'default'\n{keys}"));
    case.apply(&(member("app/db", "site = 'shop'") + &member("app/web", "")));
    case.is_quiet();
    case.apply(&member("app/web", "env.URL = 'postgres://db:5432/x'"));
    case.fires(Warning, &["service /app/db"]);
}

/// Stores the rollout of `/till`, which has passed the site `shop`, after an edit.
fn put_rollout(case: &mut Case, edit: impl Fn(&mut Rollout, &mut Site)) {
    let definition = serde_json::json!({ "command": "x", "sites": { "match": "*" } });
    let wanted = MultiSite {
        kind: read::Kind::Service,
        name: "/till".to_owned(),
        definition: serde_json::from_value(definition).unwrap(),
    };
    let mut rollout = Rollout::default();
    rollout.define(serde_json::to_string(&wanted).unwrap());
    rollout.is_complete = true;
    let mut site = Site {
        is_selected: true,
        version: 1,
        attempt: 1,
        ..Site::default()
    };
    edit(&mut rollout, &mut site);
    rollout.sites.insert("shop".to_owned(), site);
    case.put("/till", &rollout);
}

pub(super) fn site_rollout_paused(case: &mut Case) {
    put_rollout(case, |running, _| running.is_complete = false);
    case.is_quiet();
    for pause in [Pause::Failures, Pause::Operator, Pause::Promotion] {
        put_rollout(case, |it, _| it.set_pause(pause));
        case.fires(Warning, &["rollout /till"]);
    }
    let (view, owner) = (
        case.current_view(),
        Sight::from(Prefix::parse("/till").unwrap()),
    );
    assert_eq!(case.inspector(&view, &owner).problems().len(), 1);
    put_rollout(case, |it, _| {
        it.set_pause(Pause::Failures);
        it.is_removing = true;
    });
    case.is_quiet();
}

pub(super) fn site_rollout_failed(case: &mut Case) {
    put_rollout(case, |_, _| {});
    case.is_quiet();
    put_rollout(case, |_, site| {
        site.version = 0;
        site.set_phase(Phase::Failed);
    });
    case.fires(Warning, &["rollout /till"]);
}
