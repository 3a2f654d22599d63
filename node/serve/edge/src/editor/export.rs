//! Writes the deployed definitions with one name as TOML.

use http::StatusCode;
use shoal_api::ServiceId;
use shoal_auth::authorize::Sight;
use shoal_builtin::services::ServiceRow;
use shoal_http::query::query;
use shoal_http::reply::{self, Reply};
use shoal_master::View;
use shoal_serve_native::v1::specs;
use shoal_spec::export::Specs;
use shoal_spec::read::{Kind, MultiSite};
use shoal_spec::site_rollouts::SiteRollout;
use shoal_v1::services::SpecText;

use crate::rollouts;

const KINDS: [&str; 3] = ["service", "job", "lane"];

/// What a request selects.
pub(super) struct Selection {
    name: String,
    kind: Option<String>,
    version: Option<u64>,
}

impl Selection {
    pub(super) fn of(name: String, parameters: Option<&str>) -> Result<Selection, Box<Reply>> {
        let invalid = |error| Box::new(reply::problem(StatusCode::BAD_REQUEST, error, "", ""));
        let kind = query(parameters, "kind");
        if kind.as_deref().is_some_and(|kind| !KINDS.contains(&kind)) {
            return Err(invalid("`kind` must be `service`, `job` or `lane`"));
        }
        let version = query(parameters, "version").map(|text| text.parse());
        let version = version.transpose();
        Ok(Selection {
            name,
            kind,
            version: version.map_err(|_| invalid("`version` must be a whole number"))?,
        })
    }

    /// A service or a job that a definition with `sites` created stands for that definition, unless the request
    /// names a version.
    pub(super) fn export(&self, view: &View, sight: &Sight) -> Result<SpecText, Box<Reply>> {
        let mut all = Specs::default();
        let is_current = self.version.is_none();
        if is_current {
            let rollouts = rollouts::visible(&view.state, sight);
            all.multi_site = rollouts.filter_map(|it| self.multi_site(it)).collect();
        }
        let wants = |kind: &str| {
            self.kind.as_deref().is_none_or(|wanted| wanted == kind)
                && all.multi_site.iter().all(|it| it.kind.table() != kind)
        };
        let [wants_service, wants_job, wants_lane] = KINDS.map(wants);
        let name = Some(self.name.as_str());
        for (id, row) in specs::services(view, sight, name) {
            if wants_service && id.as_str() == self.service_id() {
                self.add_service(&mut all, view, id, row)?;
            }
        }
        if wants_job && is_current {
            for (name, row) in specs::jobs(view, sight, name) {
                all.add_job(name.as_str(), &row.spec);
            }
        }
        if wants_lane && is_current {
            for (name, record) in specs::lanes(view, sight, name) {
                all.add_lane(name, &record.definition);
            }
        }
        shoal_serve_core::values::filter_specs(sight, &mut all);
        let toml = all.to_toml();
        if toml.is_empty() {
            let kind = self.kind.as_deref().unwrap_or("service, job or lane");
            let kind = if is_current { kind } else { "service" };
            let error = format!("no {kind} is named '{:.200}'", self.name);
            return Err(not_found(error, "`shoal status` lists them"));
        }
        Ok(SpecText {
            toml,
            warnings: all.warnings,
            multi_site: all.multi_site.pop().map(|it| it.name),
        })
    }

    fn service_id(&self) -> String {
        format!("/{}", self.name.trim_matches('/'))
    }

    /// The definition of a rollout, if the request names it or one of its members.
    fn multi_site(&self, rollout: SiteRollout) -> Option<MultiSite> {
        let wanted = rollout.wanted;
        let name = match wanted.kind {
            Kind::Service => self.service_id(),
            Kind::Job => self.name.clone(),
        };
        let mut members = rollout.sites.iter().filter_map(|it| it.member.as_ref());
        let is_named = wanted.name == name || members.any(|member| *member == name);
        let is_kind = (self.kind.as_deref()).is_none_or(|kind| kind == wanted.kind.table());
        (is_named && is_kind).then_some(wanted)
    }

    fn add_service(
        &self,
        all: &mut Specs,
        view: &View,
        id: &ServiceId,
        row: &ServiceRow,
    ) -> Result<(), Box<Reply>> {
        let Some(number) = self.version else {
            all.add_service(id, &view.state.services.declared(id, row));
            return Ok(());
        };
        let services = &view.state.services;
        let history = services.history(id, view.time);
        let time = history.iter().find(|it| it.number == number);
        let time = time.map(|it| it.version);
        let past = services.versions(id).find(|(at, _)| Some(*at) == time);
        let (_, past) = past.ok_or_else(|| {
            let hint = format!("`shoal history {id}` lists the versions");
            not_found(format!("service {id} has no version {number}"), &hint)
        })?;
        all.add_service(id, &past.spec);
        Ok(())
    }
}

fn not_found(error: String, hint: &str) -> Box<Reply> {
    Box::new(reply::problem(StatusCode::NOT_FOUND, error, "", hint))
}
