//! Encodes the ledger as a backup, and reads one back.

use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;

use bytes::Bytes;
use shoal_api::Bugs;
use shoal_disk::{Backup, BackupBytes, BackupHeader};
use shoal_host::clock;
use shoal_ledger::StateHash;
use shoal_master::{State, View};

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

/// Passes the bytes of a backup to `sink`, piece by piece.
pub fn encode(header: &BackupHeader, state: &State, mut sink: impl FnMut(Bytes) + 'static) {
    let encoder = BackupBytes::new(state.level());
    sink(encoder.head(header));
    let shared = Rc::new(RefCell::new((encoder, sink)));
    let writing = Rc::clone(&shared);
    state.write_into(move |chunk| {
        let (encoder, sink) = &mut *writing.borrow_mut();
        sink(encoder.before(&chunk));
        sink(chunk);
    });
    let (encoder, sink) = &mut *shared.borrow_mut();
    sink(std::mem::take(encoder).end());
}

/// The pieces of a backup whose rows all decode. Older command lines cannot check that, and rely on the master.
///
/// # Errors
/// The encoded ledger cannot be read back.
pub fn encode_verified(header: &BackupHeader, state: &State) -> Result<Vec<Bytes>, String> {
    let chunks = state.write();
    State::verify(&chunks).map_err(|error| error.to_string())?;
    let mut encoder = BackupBytes::new(state.level());
    let mut pieces = vec![encoder.head(header)];
    pieces.extend(
        chunks
            .iter()
            .flat_map(|chunk| [encoder.before(chunk), chunk.clone()]),
    );
    pieces.push(encoder.end());
    Ok(pieces)
}

/// Decodes a whole backup, which verifies its checksums and the ledger's hash.
///
/// # Errors
/// The file cannot be read, is damaged, or has a newer format.
pub fn read(path: &Path) -> Result<(BackupHeader, State), String> {
    let (header, chunks) = read_chunks(path)?;
    let state = State::read(&chunks, Bugs::NONE);
    let state = state.map_err(|error| format!("{} is unreadable: {error}", path.display()))?;
    Ok((header, state))
}

/// Decodes every row of a backup without keeping it, and returns the hash of the ledger.
pub(super) fn verify(path: &Path) -> Result<StateHash, String> {
    let (_, chunks) = read_chunks(path)?;
    State::verify(&chunks).map_err(|error| format!("{} is unreadable: {error}", path.display()))
}

fn read_chunks(path: &Path) -> Result<(BackupHeader, Vec<Bytes>), String> {
    let mut backup = Backup::open(path).map_err(|error| error.to_string())?;
    let chunks = std::iter::from_fn(|| backup.next_chunk().transpose());
    let chunks: Result<Vec<Bytes>, _> = chunks.collect();
    Ok((
        backup.header().clone(),
        chunks.map_err(|error| error.to_string())?,
    ))
}
