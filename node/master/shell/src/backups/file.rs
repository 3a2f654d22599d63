//! Encodes the ledger as a backup, and reads one back.

use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;

use bytes::Bytes;
use shoal_api::Bugs;
use shoal_disk::{Backup, BackupBytes, BackupHeader};
use shoal_host::{clock, entropy};
use shoal_ledger::StateHash;
use shoal_master::{State, View};
use shoal_pki::ClusterKey;

/// The header of a backup of this view. `None` until the cluster is founded.
pub fn header(view: &View) -> Option<BackupHeader> {
    let identity = view.state.charter.identity()?;
    let masters = view.state.charter.masters();
    Some(BackupHeader {
        cluster: identity.cluster,
        incarnation: identity.incarnation,
        index: view.index,
        term: view.term,
        taken: clock::calendar(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        membership: view.membership.clone(),
        masters: masters
            .map(|info| (info.name.to_string(), info.http.to_string()))
            .collect(),
    })
}

fn encoder(state: &State, key: Option<&ClusterKey>) -> BackupBytes {
    match key {
        Some(key) => BackupBytes::secure(state.level(), &key.backup_key(), entropy::bits()),
        None => BackupBytes::new(state.level()),
    }
}

/// Passes the bytes of a backup to `sink`, piece by piece. A master with TLS passes its cluster key.
pub fn encode(
    header: &BackupHeader,
    state: &State,
    key: Option<&ClusterKey>,
    mut sink: impl FnMut(Bytes) + 'static,
) {
    let mut encoder = encoder(state, key);
    sink(encoder.head(header));
    let shared = Rc::new(RefCell::new((encoder, sink)));
    let writing = Rc::clone(&shared);
    state.write_into(move |chunk| {
        let (encoder, sink) = &mut *writing.borrow_mut();
        encoder.chunk(chunk).into_iter().for_each(sink);
    });
    let (encoder, sink) = &mut *shared.borrow_mut();
    sink(std::mem::take(encoder).end());
}

/// The pieces of a backup whose rows all decode. A command line that is older or lacks the key relies on that.
///
/// # Errors
/// The encoded ledger cannot be read back.
pub fn encode_verified(
    header: &BackupHeader,
    state: &State,
    key: Option<&ClusterKey>,
) -> Result<Vec<Bytes>, String> {
    let chunks = state.write().to_vec();
    State::verify(&chunks).map_err(|error| error.to_string())?;
    let mut encoder = encoder(state, key);
    let mut pieces = vec![encoder.head(header)];
    // Each chunk is freed once it is encrypted, so the ledger is not held twice.
    pieces.extend(chunks.into_iter().flat_map(|chunk| encoder.chunk(chunk)));
    pieces.push(encoder.end());
    Ok(pieces)
}

/// Decodes a whole backup, which verifies its checksums and the ledger's hash.
///
/// # Errors
/// The file cannot be read, is locked or damaged, or has a newer format.
pub fn read(mut backup: Backup) -> Result<(BackupHeader, State), String> {
    let state = State::read(&read_chunks(&mut backup)?, Bugs::NONE);
    let path = backup.path().display();
    let state = state.map_err(|error| format!("{path} is unreadable: {error}"))?;
    Ok((backup.header().clone(), state))
}

/// Decodes every row of a backup without keeping it, and returns the hash of the ledger.
pub(super) fn verify(path: &Path, key: Option<&ClusterKey>) -> Result<StateHash, String> {
    let mut backup = Backup::open(path).map_err(|error| error.to_string())?;
    if let Some(key) = key {
        let unlocked = backup.unlock(&key.backup_key());
        unlocked.map_err(|error| error.to_string())?;
    }
    let chunks = read_chunks(&mut backup)?;
    State::verify(&chunks).map_err(|error| format!("{} is unreadable: {error}", path.display()))
}

fn read_chunks(backup: &mut Backup) -> Result<Vec<Bytes>, String> {
    let chunks = std::iter::from_fn(|| backup.next_chunk().transpose());
    let chunks: Result<Vec<Bytes>, _> = chunks.collect();
    chunks.map_err(|error| error.to_string())
}
