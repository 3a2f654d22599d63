//! `/shoal/v1/volumes`: moves, snapshots, restores and archives, and the leader's tasks behind them.
//!
//! The ledger decides which copy of a volume is authoritative, and agents copy the data. This module connects the two.

mod archives;
mod baseline;
mod contents;
pub mod leader;
pub(super) mod lost;
mod points;
pub(super) mod records;
mod rehearsal;
mod restore;
pub(super) mod select;
pub(super) mod snapshots;
pub(super) mod sync;
mod transfers;

use http::StatusCode;
use shoal_api::Feature;
use shoal_http::reply::{self, Reply};
use shoal_master::{Refused, View};
use shoal_serve_core::route::orders::VolumeRoute;

pub(super) use self::archives::upload;
use super::copy::Copier;
use super::trash::patiently;
use super::{Call, Outcome, refusal};

/// The requests that may wait for the off-site target.
#[derive(Clone, Copy, Debug)]
enum Slow {
    Points,
    Contents,
    Restore,
    Rehearse,
}

pub(super) async fn volume_data(call: &Call<'_>, route: VolumeRoute) -> Outcome {
    match route {
        VolumeRoute::Transfers => transfers::list_transfers(call).await,
        VolumeRoute::Move => transfers::move_volumes(call).await,
        VolumeRoute::Cancel => transfers::cancel_transfer(call).await,
        VolumeRoute::Acknowledge => transfers::acknowledge_losses(call).await,
        VolumeRoute::Restore => restore::restore_volumes(call).await,
        VolumeRoute::RestorePoints => slowly(call, Slow::Points).await,
        VolumeRoute::Contents => slowly(call, Slow::Contents).await,
        VolumeRoute::Rehearse => slowly(call, Slow::Rehearse).await,
        VolumeRoute::Snapshot => snapshots::take_snapshots(call).await,
        VolumeRoute::Snapshots => snapshots::list_snapshots(call).await,
        VolumeRoute::DeleteSnapshot(id) => snapshots::delete_snapshot(call, &id).await,
        VolumeRoute::Export => archives::export_volume(call).await,
        VolumeRoute::Compare => sync::compare_files(call).await,
        VolumeRoute::Import | VolumeRoute::WriteFiles => unreachable!("its body is streamed"),
    }
}

/// Answers in a task of its own, which keeps the connection alive and continues if the client leaves.
async fn slowly(call: &Call<'_>, request: Slow) -> Outcome {
    if let Some(name) = call.parameter("name") {
        shoal_auth::audit::request::name_object(&select::full_name(&name));
    }
    let (api, caller, master) = (call.api.clone(), call.caller.clone(), call.master.clone());
    let (query, headers, body) = (
        call.query.map(str::to_owned),
        call.headers.clone(),
        call.body.to_vec(),
    );
    patiently(async move {
        let call = &Call {
            api: &api,
            caller: &caller,
            master: &master,
            query: query.as_deref(),
            review: Default::default(),
            headers: &headers,
            body: &body,
        };
        match request {
            Slow::Points => points::list_points(call).await,
            Slow::Contents => contents::list_contents(call).await,
            Slow::Restore => restore::restore(call).await,
            Slow::Rehearse => rehearsal::rehearse(call).await,
        }
    })
    .await
}

async fn volume_view(call: &Call<'_>) -> Result<View, Box<Reply>> {
    view_with(call, Feature::VolumeCopies).await
}

/// The current ledger, if its level has a feature.
pub(super) async fn view_with(call: &Call<'_>, feature: Feature) -> Result<View, Box<Reply>> {
    let view = call.ask_for_view(shoal_master::Request::Read).await?;
    match view.state.level().supports(feature) {
        true => Ok(view),
        false => Err(Box::new(refusal(&Refused::NeedsLevel(feature.level())))),
    }
}

fn copier(call: &Call<'_>) -> Copier {
    Copier {
        tunnels: call.api.tunnels.clone(),
        master: call.master.clone(),
    }
}

/// A query parameter that is not a string.
pub(super) fn typed_parameter<T: std::str::FromStr>(
    call: &Call<'_>,
    name: &str,
) -> Result<Option<T>, Box<Reply>> {
    let parsed = call.parameter(name).map(|text| text.parse()).transpose();
    parsed.map_err(|_| invalid(format!("the parameter `{name}` is invalid"), ""))
}

fn conflict(why: String, hint: &str) -> Box<Reply> {
    Box::new(reply::problem(StatusCode::CONFLICT, why, "", hint))
}

fn not_found(why: String, hint: &str) -> Box<Reply> {
    Box::new(reply::problem(StatusCode::NOT_FOUND, why, "", hint))
}

fn invalid(why: String, hint: &str) -> Box<Reply> {
    Box::new(reply::problem(StatusCode::BAD_REQUEST, why, "", hint))
}
