//! `/shoal/v1/site-rollouts` and `/shoal/v1/apply-sites`.

use std::sync::Arc;

use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use serde::Serialize;
use shoal_api::ServiceId;
use shoal_auth::authorize::{Action, Caller, List, Object};
use shoal_builtin::extension::protection;
use shoal_controllers::rollouts::Member;
use shoal_controllers::rollouts::record::Rollout;
use shoal_http::body;
use shoal_http::bounds::Bounds;
use shoal_http::query::query;
use shoal_http::reply::{self, Reply};
use shoal_ledger::records::Transaction;
use shoal_master::{Answer, Refused, State, View};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::review::{Review, made};
use shoal_serve_core::route::rollouts::{RolloutRoute, RolloutVerb};
use shoal_serve_core::state::Api;
use shoal_serve_core::{audit, listing, page, responses};
use shoal_serve_native::v1::apply::rollback;
use shoal_serve_native::v1::paging::Paging;
use shoal_serve_native::v1::projects::OldClient;
use shoal_spec::read::{Kind, MultiSite};
use shoal_spec::site_rollouts::{ApplySites, SiteRollouts};
use shoal_v1::warning::{Code, Warning};

use super::apply::{self, conflict};
use super::permit::{Permit, samples, sees};
use crate::limits::ROLLOUT_COMMIT_ATTEMPTS;

/// A response, and the record to commit before it is sent.
type Decided = Result<(Reply, Option<(String, Rollout)>), Box<Reply>>;

/// Answers a request.
pub async fn answer(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    route: RolloutRoute,
    request: Request<Incoming>,
) -> Reply {
    let served = serve(api, caller, master, route, request).await;
    served.unwrap_or_else(|refusal| *refusal)
}

async fn serve(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    route: RolloutRoute,
    request: Request<Incoming>,
) -> Result<Reply, Box<Reply>> {
    let (parts, incoming) = request.into_parts();
    let mut applied = None;
    if parts.method == Method::POST {
        let action = Action::Ruled(List::RunTasks);
        let allowed = api
            .policy
            .authorize(&caller.as_manager(), action, Object::Something);
        allowed.map_err(|denied| reply::forbidden(&denied))?;
        page::refuse_form(&parts.headers)?;
        let bytes = body::read_text(Bounds::DOCUMENT, &parts.headers, incoming).await;
        let bytes =
            bytes.map_err(|error| reply::problem(error.status(), error.to_string(), "", ""))?;
        if route == RolloutRoute::Apply {
            let mut request: ApplySites = serde_json::from_slice(&bytes).map_err(|error| {
                reply::problem(
                    StatusCode::BAD_REQUEST,
                    "invalid request",
                    reply::excerpt(&error),
                    "",
                )
            })?;
            audit::name_object(&request.wanted.name);
            // This route removes nothing, so only its dry run may count services as removed.
            request.removed.retain(|_| request.dry_run);
            applied = Some(request);
        }
    }
    let call = Arc::new(Call {
        api: Arc::clone(api),
        caller: caller.clone(),
        is_job: query(parts.uri.query(), "kind").as_deref() == Some("job"),
        query: parts.uri.query().map(str::to_owned),
        route,
        applied,
        old_client: OldClient::of(&parts.headers),
        review: Review::of(&parts),
    });
    commit(master, call).await
}

/// Decides on the current ledger and commits the result, again if another writer came first.
async fn commit(master: &Mailbox, call: Arc<Call>) -> Result<Reply, Box<Reply>> {
    for _ in 0..ROLLOUT_COMMIT_ATTEMPTS {
        let view = listing::read(master, "no leader can be reached").await;
        let view = view.map_err(|why| reply::unchanged(why, ""))?;
        let (mut transaction, call) = (Transaction::new(&view.state.records), Arc::clone(&call));
        // Reading a definition for hundreds of sites takes too long for the threads that serve Raft.
        let decided = tokio::task::spawn_blocking(move || call.decide(&view)).await;
        let (reply, record) =
            decided.map_err(|error| reply::unchanged(error.to_string(), ""))??;
        let Some((name, rollout)) = record else {
            return Ok(reply);
        };
        transaction.put(&name, &rollout);
        let answer = master
            .ask(shoal_master::Request::ChangeRecords(transaction))
            .await;
        let Answer::Refused(refused) = answer else {
            return Ok(reply);
        };
        if matches!(refused, Refused::NeedsLevel(_)) {
            return Err(conflict(refused.to_string(), ""));
        } else if refused != Refused::Conflict {
            return Ok(responses::refused(
                responses::status_of(&refused),
                &refused,
                "",
            ));
        }
    }
    Ok(reply::unchanged(
        "the ledger's records keep changing",
        "try again",
    ))
}

struct Call {
    api: Arc<Api>,
    caller: Caller,
    route: RolloutRoute,
    /// Whether the name in the path is that of a job.
    is_job: bool,
    query: Option<String>,
    /// The body of [`RolloutRoute::Apply`].
    applied: Option<ApplySites>,
    old_client: Option<OldClient>,
    review: Review,
}

impl Call {
    fn permit(&self) -> Permit<'_> {
        Permit {
            api: &self.api,
            caller: &self.caller,
            review: &self.review,
        }
    }

    fn decide(&self, view: &View) -> Decided {
        match &self.route {
            RolloutRoute::List => Ok((json(&self.list(&view.state)?), None)),
            RolloutRoute::One(name) => {
                let (rollout, target) = self.find(&view.state, name)?;
                let mut described = rollout.describe(target);
                let past = rollout.earlier.as_ref().and_then(|it| it.read());
                if let Some(past) = past
                    .filter(|_| query(self.query.as_deref(), "rollback").as_deref() == Some("true"))
                {
                    described.rollback_findings = self.findings(view, &rollout, &past, false);
                    described.rollback_warnings =
                        shoal_v1::warning::warnings(&described.rollback_findings);
                }
                Ok((json(&described), None))
            }
            RolloutRoute::Steer(verb, name) => self.steer(view, *verb, name),
            RolloutRoute::Apply => {
                let mut request = self.applied.clone().expect("the body was read");
                if let Some(old) = self.old_client {
                    let (name, keys) = (&request.wanted.name, &mut request.wanted.definition);
                    old.correct(&self.api, &self.caller, &view.state, name, keys);
                }
                let (mut applied, rollout) =
                    apply::plan(self.permit(), view, &request, &Default::default())?;
                if !request.dry_run || self.review.is_dry_run {
                    applied.findings = self.review.conclude(applied.findings)?;
                }
                let rollout = rollout.filter(|_| !request.dry_run);
                Ok((
                    json(&applied),
                    rollout.map(|it| (request.wanted.name.clone(), it)),
                ))
            }
        }
    }

    fn list(&self, state: &State) -> Result<SiteRollouts, Box<Reply>> {
        let paging = Paging::of(self.query.as_deref())?;
        let sight = self.api.policy.sight(&self.caller);
        let all = state.records.list::<Rollout>();
        let named = all.filter(|(name, _)| paging.matches(&[name]));
        let (page, total) = paging.page(named.filter_map(|(_, rollout)| {
            let target = rollout.target.read().filter(|it| sees(&sight, it))?;
            Some((rollout, target))
        }));
        let rollouts = page.into_iter().map(|(it, target)| it.describe(target));
        Ok(SiteRollouts {
            rollouts: rollouts.collect(),
            total,
        })
    }

    /// A name means a job only if no service has it, so that `shoal stop NAME` never removes the wrong one.
    fn find(&self, state: &State, name: &str) -> Result<(Rollout, MultiSite), Box<Reply>> {
        let id = format!("/{}", name.trim_matches('/'));
        let is_service = ServiceId::new(&id).is_ok_and(|id| state.services.service(&id).is_some());
        let get = |name: &str, kind: Kind| {
            let rollout = state.records.get::<Rollout>(name)?;
            let target = rollout.target.read().filter(|it| it.kind == kind)?;
            sees(&self.api.policy.sight(&self.caller), &target).then_some((rollout, target))
        };
        let service = get(&id, Kind::Service).filter(|_| !self.is_job);
        let job = || get(name, Kind::Job).filter(|_| self.is_job || !is_service);
        service.or_else(job).ok_or_else(|| {
            let error = format!("no definition with `sites` is named '{name:.200}'");
            let hint = "`shoal deployments --ended` lists them";
            Box::new(reply::problem(StatusCode::NOT_FOUND, error, "", hint))
        })
    }

    /// The consequences of giving all sites the definition `wanted`, or of removing it from them.
    fn findings(
        &self,
        view: &View,
        rollout: &Rollout,
        wanted: &MultiSite,
        is_removal: bool,
    ) -> Vec<Warning> {
        let change = rollback::of_sites(view, rollout, wanted, is_removal);
        let dropped = change
            .services
            .iter()
            .filter(|it| it.1.is_none() && !is_removal);
        let dropped =
            Vec::from_iter(dropped.filter_map(|it| Some(it.0.as_str().rsplit_once('/')?.1)))
                .join(", ");
        let message = format!(
            "this rollback removes {} from these sites: {dropped:.300}",
            wanted.name
        );
        let removal = (!dropped.is_empty())
            .then(|| Warning::new(Code::SitesRemoved, message).about_service(&wanted.name));
        removal
            .into_iter()
            .chain(self.review.findings(&self.api, &self.caller, view, change))
            .collect()
    }

    fn steer(&self, view: &View, verb: RolloutVerb, name: &str) -> Decided {
        let state = &*view.state;
        let (mut rollout, mut target) = self.find(state, name)?;
        self.permit().change(state, &rollout, &target)?;
        let steered = match verb {
            RolloutVerb::Remove => {
                rollout.is_removing = true;
                Ok(())
            }
            _ if rollout.is_removing => Err("is being removed; to keep it, apply its file again"),
            RolloutVerb::Pause => rollout.suspend(),
            RolloutVerb::Resume => rollout.resume(),
            RolloutVerb::Rollback => rollout.roll_back(),
        };
        steered.map_err(|why| conflict(format!("{} {why}", target.name), ""))?;
        if verb == RolloutVerb::Rollback {
            let unreadable = || conflict("cannot read the earlier version".to_owned(), "");
            target = rollout.target.read().ok_or_else(unreadable)?;
            self.permit().define(state, &samples(&target)?)?;
            check_protection(state, &rollout, &target)?;
        }
        let findings = match verb {
            RolloutVerb::Rollback | RolloutVerb::Remove => {
                self.findings(view, &rollout, &target, verb == RolloutVerb::Remove)
            }
            RolloutVerb::Pause | RolloutVerb::Resume => Vec::new(),
        };
        let (findings, name) = (self.review.conclude(findings)?, target.name.clone());
        let mut described = rollout.describe(target);
        if self.caller.is_operator() {
            described.wanted.definition.clear();
        }
        Ok((made(described, findings), Some((name, rollout))))
    }
}

/// Refuses a rollback that weakens the access control of a route at any site.
fn check_protection(
    state: &State,
    rollout: &Rollout,
    target: &MultiSite,
) -> Result<(), Box<Reply>> {
    let (sites, now) = (target.sites(), shoal_host::clock::calendar());
    let lost = rollout.sites.keys().find_map(|site| {
        let rendered = target.render(&sites, site).ok()?;
        match Member::read(&rendered, state.level(), now).ok()? {
            Member::Service(new) => {
                protection::lost(&new.id, &state.services.service(&new.id)?.spec, &new.spec)
            }
            Member::Job(_) => None,
        }
    });
    let hint = "apply the earlier file with the protection that you want";
    lost.map_or(Ok(()), |it| Err(conflict(format!("a rollback {it}"), hint)))
}

fn json(document: &impl Serialize) -> Reply {
    reply::json(StatusCode::OK, document)
}
