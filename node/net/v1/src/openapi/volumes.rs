//! The operations that move, snapshot, restore, export and import volumes.

use super::Operation;
use crate::responses::{Empty, SlowResult};
use crate::volumes::{
    CompareFiles, FileComparison, FilesWritten, MoveVolumes, RestoreVolumes, VolumeImport,
    VolumeRestore, VolumeSelector, VolumeSnapshotList, VolumeTransfer, VolumeTransferList,
};

const NAME: &str = "A service or a named volume.";
const TAR: &str = "application/x-tar";

pub(super) fn operations() -> Vec<Operation> {
    let archive = |method, route, summary| {
        Operation::new(method, route, summary)
            .requires::<String>("name", NAME)
            .query::<u32>("index", "The instance, if several have volumes.")
            .query::<String>("path", "The volume, if the instance has several.")
    };
    vec![
        Operation::get("volumes/transfers", "List moves and restores")
            .query::<String>("name", NAME)
            .stale()
            .returns::<VolumeTransferList>(),
        Operation::post("volumes/move", "Move volumes to another agent")
            .takes::<MoveVolumes>()
            .returns::<VolumeTransfer>(),
        Operation::post("volumes/cancel", "Cancel a move or a restore")
            .takes::<VolumeSelector>()
            .returns::<VolumeTransfer>(),
        Operation::post("volumes/restore", "Restore the volumes of a lost agent")
            .takes::<RestoreVolumes>()
            .returns::<VolumeRestore>(),
        Operation::post("volumes/snapshot", "Take a snapshot of each instance")
            .takes::<VolumeSelector>()
            .returns::<SlowResult<VolumeSnapshotList>>(),
        Operation::get("volumes/snapshots", "List snapshots")
            .query::<String>("name", NAME)
            .stale()
            .returns::<VolumeSnapshotList>(),
        Operation::new(
            "DELETE",
            "volumes/snapshots/{snapshot}",
            "Delete a snapshot",
        )
        .query::<bool>("discard_data", "Also if it is the only copy of a volume.")
        .returns::<Empty>(),
        archive(
            "GET",
            "volumes/export",
            "Download a volume as a tar archive",
        )
        .query::<String>("snapshot", "Read this snapshot of the volume.")
        .responds_raw(200, TAR),
        archive(
            "PUT",
            "volumes/import",
            "Replace the data of an unused volume",
        )
        .query::<bool>("dry_run", "Only check the volume, and ignore the body.")
        .takes_raw(TAR)
        .returns::<SlowResult<VolumeImport>>(),
        Operation::post(
            "volumes/compare",
            "Compare a local directory with its named volume",
        )
        .takes::<CompareFiles>()
        .returns::<SlowResult<FileComparison>>(),
        Operation::new(
            "PUT",
            "volumes/files",
            "Write local edits into a named volume",
        )
        .requires::<String>("name", "The named volume.")
        .requires::<u64>("generation", "From the comparison.")
        .takes_raw("application/octet-stream")
        .returns::<SlowResult<FilesWritten>>(),
    ]
}
