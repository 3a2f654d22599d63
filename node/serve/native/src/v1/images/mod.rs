//! `/shoal/v1/images`: loads, lists and removes images. An image is recorded after agents have stored it.

mod bundles;
pub mod leader;
pub mod records;

use std::sync::Arc;

use http::{Request, StatusCode};
use hyper::body::Incoming;
use shoal_api::{AgentId, Feature, FormatLevel};
use shoal_auth::authorize::Caller;
use shoal_client::copy::Order;
use shoal_controllers::images::{Users, candidates, users};
use shoal_controllers::limits::IMAGE_COPIES;
use shoal_http::reply::{self, Reply};
use shoal_ledger::records::{Records, Transaction};
use shoal_master::{Refused, State};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::records::{read, update};
use shoal_serve_core::lease::{Lease, lapsed};
use shoal_serve_core::route::Door;
use shoal_serve_core::route::orders::ImageRoute;
use shoal_serve_core::state::Api;
use shoal_v1::images::ImageList;

use self::records::{ImageRecord, describe, is_named, visible};
use super::copy::Copier;
use super::trash::patiently;
use super::volume_data::records::now;
use super::{Call, Outcome, refusal};
use crate::limits::{IMAGE_VERSIONS, LOADED_IMAGES};

/// Answers a load, whose body is too large to be read first.
pub(super) async fn load(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    request: Request<Incoming>,
) -> Outcome {
    let state = read(master).await.map_err(|it| refusal(&it))?;
    let bundle = shoal_http::query::query(request.uri().query(), "bundle");
    bundle
        .iter()
        .try_for_each(|it| bundles::check(caller, it))?;
    let level = bundle
        .as_ref()
        .map_or(Feature::LoadedImages.level(), |_| Feature::Bundles.level());
    if state.level() < level {
        return Err(Box::new(refusal(&Refused::NeedsLevel(level))));
    }
    let mut agents = candidates(&state);
    agents.retain(|it| {
        state
            .offers
            .agent(*it)
            .is_some_and(|it| FormatLevel::of_agent(&it.info.version) >= level)
    });
    let why = || {
        conflict(
            "no agent can store the image".to_owned(),
            "connect an agent, or upgrade one",
        )
    };
    let first = *agents.first().ok_or_else(why)?;
    if shoal_http::query::query(request.uri().query(), "dry_run").is_some_and(|it| it != "false") {
        return Ok(listed(&state, Vec::new()));
    }
    let copier = Copier {
        tunnels: api.tunnels.clone(),
        master: master.clone(),
    };
    let (lease, prefix) = (
        Lease::of(api, Door::Node, caller),
        caller.prefix().map(ToString::to_string),
    );
    patiently(async move {
        let storing = store(
            &copier,
            (first, &agents[1..]),
            prefix,
            bundle,
            request.into_body(),
        );
        let new = lease.during(storing).await.ok_or_else(lapsed)??;
        let state = read(&copier.master).await.map_err(|it| refusal(&it))?;
        let users = users(&state);
        let recorded = update(&copier.master, |records, writes| {
            record(records, writes, &new, &users)
        })
        .await;
        recorded.map_err(|it| refusal(&it))??;
        Ok(listed(&state, new))
    })
    .await
}

/// Sends an archive to one agent, and copies its images to others. The leader repeats a copy that fails.
async fn store(
    copier: &Copier,
    (first, others): (AgentId, &[AgentId]),
    prefix: Option<String>,
    bundle: Option<String>,
    archive: Incoming,
) -> Result<Vec<ImageRecord>, Box<Reply>> {
    let order = bundle.clone().map_or(Order::LoadImages, Order::LoadBundle);
    let stored = copier
        .send::<Vec<(String, String, u64)>>(first, order, archive)
        .await;
    let mut new = Vec::new();
    for (name, id, size_bytes) in stored.map_err(|error| error.reply())? {
        let mut holders = vec![first.to_string()];
        for other in others.iter().take(IMAGE_COPIES - 1) {
            let copied = copier.deliver_image(&id, &[first], *other).await;
            holders.extend(copied.map(|()| other.to_string()));
        }
        new.push(ImageRecord {
            name,
            id,
            prefix: bundle.clone().or(prefix.clone()),
            is_bundle: bundle.is_some(),
            size_bytes,
            loaded: now(),
            holders,
        });
    }
    Ok(new)
}

/// Makes these the newest versions of their names, and removes old versions that are not in use.
fn record(
    records: &Records,
    writes: &mut Transaction,
    new: &[ImageRecord],
    users: &Users,
) -> Result<(), Box<Reply>> {
    let mut all = ImageRecord::all(records);
    all.reverse();
    for (position, image) in new.iter().enumerate() {
        let mut versions = 1;
        all.retain(|(key, old)| {
            if old.prefix != image.prefix || !is_named(old, &image.name) {
                return true;
            }
            versions += usize::from(old.id != image.id);
            let stays =
                old.id != image.id && (versions <= IMAGE_VERSIONS || users.contains_key(&old.id));
            if !stays {
                writes.delete::<ImageRecord>(key);
            }
            stays
        });
        writes.put(&format!("{:016x}{position:04x}", records.revision()), image);
    }
    if all.len() + new.len() > LOADED_IMAGES {
        let why = format!("a cluster has at most {LOADED_IMAGES} loaded images");
        return Err(conflict(why, "remove some with `shoal image remove`"));
    }
    Ok(())
}

pub(super) async fn images(call: &Call<'_>, route: ImageRoute) -> Outcome {
    let state = call.view().await?.state;
    match route {
        ImageRoute::List => Ok(reply::json(
            StatusCode::OK,
            &visible(&state, call.caller.prefix()),
        )),
        ImageRoute::Remove => remove_image(call, &state).await,
        ImageRoute::Load => unreachable!("its body is streamed"),
    }
}

async fn remove_image(call: &Call<'_>, state: &State) -> Outcome {
    let (name, own) = (
        call.parameter("name").unwrap_or_default(),
        call.caller.prefix(),
    );
    shoal_auth::audit::request::name_object(&name);
    let id = format!("sha256:{}", name.trim_start_matches("sha256:"));
    let is_selected = |it: &ImageRecord| {
        let is_allowed = own.is_none_or(|own| it.prefix.as_ref().is_some_and(|it| own.covers(it)));
        (is_named(it, &name) && it.prefix == own.map(ToString::to_string))
            || (is_allowed && it.is_bundle && it.name == name)
            || (is_allowed && id.len() >= "sha256:".len() + 12 && it.id.starts_with(&id))
    };
    let users = users(state);
    let removed = update(call.master, |records, writes| {
        let (removed, kept): (Vec<_>, Vec<_>) = ImageRecord::all(records)
            .into_iter()
            .partition(|(_, it)| is_selected(it));
        for (key, image) in &removed {
            if let Some(user) = users
                .get(&image.id)
                .filter(|_| kept.iter().all(|(_, it)| it.id != image.id))
            {
                let user = own.map_or(user.as_str(), |_| "a workload");
                return Err(conflict(
                    format!("image {name} is used by {user}"),
                    "update or remove that first",
                ));
            }
            writes.delete::<ImageRecord>(key);
        }
        Ok(Vec::from_iter(removed.into_iter().map(|(_, it)| it)))
    });
    let removed = removed.await.map_err(|it| refusal(&it))??;
    if removed.is_empty() {
        let why = format!("no loaded image of this token's prefix matches '{name:.200}'");
        return Err(Box::new(reply::problem(
            StatusCode::NOT_FOUND,
            why,
            "",
            "`shoal image list` shows the names and ids",
        )));
    }
    Ok(listed(state, removed))
}

fn listed(state: &State, records: Vec<ImageRecord>) -> Reply {
    let images = records
        .into_iter()
        .filter_map(|it| describe(it, state))
        .collect();
    reply::json(StatusCode::OK, &ImageList { images })
}

fn conflict(why: String, hint: &str) -> Box<Reply> {
    Box::new(reply::problem(StatusCode::CONFLICT, why, "", hint))
}
