//! Reads rollouts for other routes, and changes nothing.

use shoal_auth::authorize::{Caller, Sight};
use shoal_controllers::rollouts::record::Rollout;
use shoal_http::reply::ReplyBody;
use shoal_master::{State, View};
use shoal_serve_core::review::Review;
use shoal_serve_core::state::Api;
use shoal_spec::read::MultiSite;
use shoal_spec::site_rollouts::{AppliedSites, ApplySites, SiteRollout};
use shoal_v1::responses::ErrorBody;

use super::apply;
use super::permit::{Permit, sees};

/// The rollouts that a caller can see, except those that are being removed.
pub(crate) fn visible(state: &State, sight: &Sight) -> impl Iterator<Item = SiteRollout> {
    let all = state.records.list::<Rollout>();
    all.filter_map(move |(_, rollout)| {
        let target = rollout.target.read()?;
        (!rollout.is_removing && sees(sight, &target)).then(|| rollout.describe(target))
    })
}

/// What applying a definition would do to its sites, or why it would be refused.
pub(crate) fn dry_run(
    api: &Api,
    caller: &Caller,
    view: &View,
    wanted: &MultiSite,
    review: &Review,
) -> Result<AppliedSites, String> {
    let request = ApplySites {
        wanted: wanted.clone(),
        force: false,
        dry_run: true,
        removed: Vec::new(),
    };
    let planned = apply::plan(
        Permit {
            api,
            caller,
            review,
        },
        view,
        &request,
        &Default::default(),
    );
    planned.map(|(applied, _)| applied).map_err(|refusal| {
        let ReplyBody::Whole(Some(bytes)) = refusal.body() else {
            return refusal.status().to_string();
        };
        let body: ErrorBody = serde_json::from_slice(bytes).unwrap_or_default();
        let parts = [body.error, body.detail, body.hint].into_iter();
        let parts: Vec<String> = parts.filter(|part| !part.is_empty()).collect();
        parts.join("; ")
    })
}
