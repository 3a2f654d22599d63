//! The operator, whose requests are those that the API would send to its master.

use serde_json::json;
use shoal_api::Prng;
use shoal_api::task::Demand;
use shoal_builtin::Services;
use shoal_builtin::services::Wanted;
use shoal_controllers::restarts;
use shoal_controllers::rollouts::record::Rollout;
use shoal_ledger::records::Transaction;
use shoal_master::{Request, State, site_settings};
use shoal_spec::read::Kind;

use super::records::{self, Keys, ROLLOUTS, WEB, WEB_PORT};
use crate::cluster::builtin::any;
use crate::cluster::services::{Phase, change};
use crate::cluster::whole::{Feature, Features, secret};

/// The suffix of a `Script` command that makes it exit with code 1.
const FAILS: &str = " 1 0";

#[derive(Debug)]
pub(super) struct Operator {
    rng: Prng,
    pub(super) phase: Phase,
    pub(super) features: Features,
    /// The number of sites.
    pub(super) sites: usize,
    /// The number of definitions so far.
    defined: u64,
    /// The API reads the services before it begins the transaction that sets a secret.
    setting_secret: Option<Services>,
}

impl Operator {
    pub(super) fn new(rng: Prng, features: Features, sites: usize) -> Operator {
        Operator {
            rng,
            features,
            sites,
            phase: Phase::Operating,
            defined: 0,
            setting_secret: None,
        }
    }

    pub(super) fn next_request(&mut self, state: &State) -> Option<Request> {
        let records = &state.records;
        let has_secrets = self.features.has(Feature::Secrets);
        if !has_secrets && self.sites == 0 {
            return None;
        }
        if records::web(state).is_none() && self.phase != Phase::Removing {
            return Some(self.deploy_web(state));
        }
        if let Some(transaction) = self.toggle_window(state) {
            return Some(Request::ChangeRecords(transaction));
        }
        if let Some(services) = self.setting_secret.take() {
            let mut transaction = Keys::change(records, |keys| keys.secret += 1);
            let replaced = (state.level().supports(shoal_api::Feature::SecretFallback))
                .then(|| u64::from(Keys::of(records).secret));
            restarts::request(
                &services,
                records,
                (&secret().name, replaced),
                &mut transaction,
            );
            return Some(Request::ChangeRecords(transaction));
        }
        Some(Request::ChangeRecords(
            match (
                has_secrets && self.phase == Phase::Operating,
                self.rng.below(20),
            ) {
                (true, 0) => Keys::change(records, |keys| keys.last_stage = keys.stage + 3),
                (true, 1) => Keys::change(records, |keys| keys.generation += 1),
                (true, 2) => return Some(self.deploy_web(state)),
                (true, 3..6) => {
                    self.setting_secret = Some(state.services.clone());
                    return None;
                }
                (true, 6..) | (false, _) => self.steer(state)?,
            },
        ))
    }

    /// Sets or removes an update window that no run reaches. After the faults it stays removed.
    fn toggle_window(&mut self, state: &State) -> Option<Transaction> {
        if self.sites == 0 || !state.level().supports(shoal_api::Feature::SiteSettings) {
            return None;
        }
        let site = any(&mut self.rng, ["shop-0", "shop-1"]);
        let mut settings = site_settings::of(&state.records, site);
        settings.update_window = match (
            self.phase == Phase::Operating,
            settings.update_window.is_empty(),
        ) {
            (true, true) if self.rng.chance(20) => "03:33-03:34".to_owned(),
            (is_operating, false) if !is_operating || self.rng.chance(60) => String::new(),
            (_, _) => return None,
        };
        let mut transaction = Transaction::new(&state.records);
        site_settings::set(&mut transaction, site, settings);
        Some(transaction)
    }

    /// A script that runs for days, and differs from all earlier ones.
    fn script(&mut self) -> String {
        self.defined += 1;
        format!("{} 0 0", 1_000_000_000 + self.defined)
    }

    fn deploy_web(&mut self, state: &State) -> Request {
        let mut service = json!({
            "command": self.script(), "instances": 2, "cpus": 0.01, "memory": "32MiB",
            "ports": { "http": { "publish": WEB_PORT, "hostnames": ["web.test"] } },
        });
        if state.level().supports(shoal_api::Feature::UpdateProbes) && self.defined % 3 == 2 {
            service["update"] = json!({ "max_error_rate": "5%", "watch": "10s" });
        }
        let service = serde_json::from_value(service).expect("it is a service");
        let mut app =
            shoal_spec::store::service(WEB, &service, state.level()).expect("it is valid");
        app.spec.demands.push(Demand::Secrets(vec![secret()]));
        let wanted = Wanted::Spec(Box::new(app.spec));
        Request::ChangeServices(change(&app.id, records::web(state), wanted))
    }

    fn steer(&mut self, state: &State) -> Option<Transaction> {
        if self.sites == 0 {
            return None;
        }
        let (name, kind) = any(&mut self.rng, ROLLOUTS);
        let mut rollout: Rollout = state.records.get(name).unwrap_or_default();
        let is_absent = rollout.target.number == 0 || rollout.is_removing;
        let is_broken = [FAILS, &format!(":{WEB_PORT}")]
            .iter()
            .any(|it| rollout.target.definition.contains(it));
        match (self.phase, self.rng.below(24)) {
            (Phase::Removing, _) if is_absent => return None,
            (Phase::Converging, _) if is_absent || is_broken => {
                rollout.define(self.definition(name, kind))
            }
            (Phase::Operating, roll) if is_absent || roll < 2 => {
                rollout.define(self.definition(name, kind))
            }
            (Phase::Removing, _) | (Phase::Operating, 2) => rollout.is_removing = true,
            (Phase::Operating, 3) => rollout.roll_back().ok()?,
            (Phase::Operating, 4 | 5) => rollout.suspend().ok()?,
            (Phase::Operating | Phase::Converging, _) => rollout.resume().ok()?,
        }
        let mut transaction = Transaction::new(&state.records);
        transaction.put(name, &rollout);
        Some(transaction)
    }

    fn definition(&mut self, name: &str, kind: Kind) -> String {
        let sites = json!({
            "match": "shop-*",
            "canaries": any::<&[&str], 2>(&mut self.rng, [&[], &["shop-1"]]),
            "wave": any(&mut self.rng, [1, 2, 3]),
            "max_failures": self.rng.below(2),
        });
        let mut keys =
            json!({ "command": self.script(), "image": "shop:1", "cpus": 0.01, "sites": sites });
        keys["memory"] = json!("32MiB");
        if kind == Kind::Service {
            let is_taken = self.phase == Phase::Operating && self.rng.chance(150);
            keys["ports"] =
                json!({ "http": { "publish": if is_taken { WEB_PORT } else { 8080 } } });
        }
        if kind == Kind::Job {
            keys["schedule"] = json!("0 0 29 2 *");
        } else if self.phase == Phase::Operating && self.rng.chance(200) {
            keys["command"] = json!(format!("{}{FAILS}", self.defined));
        }
        json!({ "kind": kind, "name": name, "definition": keys }).to_string()
    }
}
