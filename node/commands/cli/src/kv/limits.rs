//! Bounds of the commands of the coordination store.

use std::time::Duration;

/// How long `shoal import zookeeper` waits for the ensemble. Then it fails. Ours.
pub const ENSEMBLE_WAIT: Duration = Duration::from_secs(15);
/// Bytes of one reply of the ensemble. More: the import fails. Ours.
pub const ENSEMBLE_REPLY_BYTES: usize = 64 << 20;
/// Bytes of the nodes of one import, which it holds in memory. More: it fails before it writes. Ours.
pub const IMPORT_BYTES: usize = 512 << 20;
/// Nodes that an import writes in one request. Ours.
pub const IMPORT_BATCH_NODES: usize = 200;
/// Bytes of nodes in one request of an import. Full: the next request takes the rest. Ours.
pub const IMPORT_BATCH_BYTES: usize = 256 << 10;
/// The pause before `shoal kv watch`, `shoal lock` or an import repeats a request. Ours.
pub const KV_RETRY: Duration = Duration::from_millis(200);
/// Bytes that `--password-stdin` reads. Ours: more than a master accepts.
pub const PASSWORD_INPUT_BYTES: u64 = 4 << 10;
