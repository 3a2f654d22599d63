//! The operations that move, snapshot, restore, export and import volumes.

use super::Operation;
use crate::offsite::OffsiteRestored;
use crate::responses::{Empty, SlowResult};
use crate::volumes::{
    CompareFiles, FileComparison, FilesWritten, MoveVolumes, RehearseRestore, RestorePointList,
    RestoreVolumes, VolumeContents, VolumeImport, VolumeRestore, VolumeSelector,
    VolumeSnapshotList, VolumeTransfer, VolumeTransferList,
};

const NAME: &str = "A service or a named volume.";
const AT: &str = "The id of a restore point, a time or an age.";
const TAR: &str = "application/x-tar";

fn archive(method: &'static str, route: &'static str, summary: &'static str) -> Operation {
    Operation::new(method, route, summary)
        .requires::<String>("name", NAME)
        .query::<u32>("index", "The instance, if several have volumes.")
        .query::<String>("path", "The volume, if the instance has several.")
}

pub(super) fn operations() -> Vec<Operation> {
    copies().into_iter().chain(restores()).collect()
}

fn restores() -> Vec<Operation> {
    vec![
        Operation::post(
            "volumes/restore",
            "Restore volumes from a snapshot or a backup",
        )
        .takes::<RestoreVolumes>()
        .returns::<SlowResult<VolumeRestore>>(),
        Operation::get(
            "volumes/restore-points",
            "List snapshots and off-site backups",
        )
        .query::<String>("name", "A project, a service or a named volume.")
        .returns::<SlowResult<RestorePointList>>(),
        archive(
            "GET",
            "volumes/contents",
            "List the files at a restore point",
        )
        .query::<String>("at", AT)
        .query::<String>("file", "Only this file or directory.")
        .returns::<SlowResult<VolumeContents>>(),
        Operation::post(
            "volumes/rehearse",
            "Rehearse the restore of off-site backups",
        )
        .takes::<RehearseRestore>()
        .returns::<SlowResult<OffsiteRestored>>(),
    ]
}

fn copies() -> Vec<Operation> {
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
        Operation::post("volumes/acknowledge", "Acknowledge lost writes")
            .takes::<VolumeSelector>()
            .returns::<crate::volumes::AcknowledgedLosses>(),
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
        .query::<String>("at", AT)
        .query::<String>("file", "With `at`, only this file or directory.")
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
