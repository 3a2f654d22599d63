//! `/shoal/v1/volumes`: moves, snapshots, restores and archives, and the leader's tasks behind them.
//!
//! The ledger decides which copy of a volume is authoritative, and agents copy the data. This module connects the two.

mod archives;
mod baseline;
pub mod leader;
pub(super) mod lost;
pub(super) mod records;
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
use super::{Call, Outcome, refusal};

impl Call<'_> {
    pub(super) async fn volume_data(&self, route: VolumeRoute) -> Outcome {
        match route {
            VolumeRoute::Transfers => self.list_transfers().await,
            VolumeRoute::Move => self.move_volumes().await,
            VolumeRoute::Cancel => self.cancel_transfer().await,
            VolumeRoute::Restore => self.restore_volumes().await,
            VolumeRoute::Snapshot => self.take_snapshots().await,
            VolumeRoute::Snapshots => self.list_snapshots().await,
            VolumeRoute::DeleteSnapshot(id) => self.delete_snapshot(&id).await,
            VolumeRoute::Export => self.export_volume().await,
            VolumeRoute::Compare => self.compare_files().await,
            VolumeRoute::Import | VolumeRoute::WriteFiles => unreachable!("its body is streamed"),
        }
    }

    /// The current ledger, if its level allows the request.
    async fn volume_view(&self) -> Result<View, Box<Reply>> {
        let view = self.ask_for_view(shoal_master::Request::Read).await?;
        match !view.state.level().supports(Feature::VolumeCopies) {
            true => Err(Box::new(refusal(&Refused::NeedsLevel(
                Feature::VolumeCopies.level(),
            )))),
            false => Ok(view),
        }
    }

    fn copier(&self) -> Copier {
        Copier {
            tunnels: self.api.tunnels.clone(),
            master: self.master.clone(),
        }
    }

    /// A query parameter that is not a string.
    pub(super) fn typed_parameter<T: std::str::FromStr>(
        &self,
        name: &str,
    ) -> Result<Option<T>, Box<Reply>> {
        let parsed = self.parameter(name).map(|text| text.parse()).transpose();
        parsed.map_err(|_| invalid(format!("the parameter `{name}` is invalid"), ""))
    }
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
