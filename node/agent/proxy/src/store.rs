//! Stores a table from the masters, and syncs only the changes that must survive a power cut.
//!
//! The table's file is replaced durably when its [`Stored::durable_part`] changes. Any other version goes to
//! `NAME.recent` without a sync, so it survives a restart of the agent and reaches the disk with the kernel's
//! writeback. That file starts with a checksum of both files and its length. A reader ignores it if it is torn or outdated.

use std::fs;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::PathBuf;

use prost::Message;
use shoal_api::{Feature, FormatLevel};
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use crate::protocol::{Networks, Routes};

/// A table that an agent needs when it starts without a master.
pub(crate) trait Stored: Message + Default + Clone + PartialEq + 'static {
    /// The table without the rows that change when a task restarts.
    fn durable_part(self) -> Self;
}

impl Stored for Routes {
    fn durable_part(mut self) -> Routes {
        self.routes.iter_mut().for_each(|it| it.backends.clear());
        for route in &mut self.http {
            route.backends.clear();
            route.protected_backends.clear();
            route.hidden_backends.clear();
            if let Some(auth) = route
                .options
                .as_mut()
                .and_then(|it| it.forward_auth.as_mut())
            {
                auth.backends.clear();
            }
        }
        self
    }
}

impl Stored for Networks {
    fn durable_part(mut self) -> Networks {
        if let Some(table) = &mut self.table {
            (table.tasks, table.launched) = (Vec::new(), 0);
        }
        self
    }
}

/// The files of one table.
#[derive(Clone, Debug)]
pub(crate) struct Store<T> {
    file: PathBuf,
    /// The durable part and the checksum of the synced file, if its content is known.
    synced: Option<(T, u32)>,
    /// Whether the unsynced file is overwritten in place. That writes far fewer blocks than a rename, but a power cut
    /// loses more of it. It suits a table whose tasks the notes of a site restore.
    pub overwrites: bool,
}

impl<T: Stored> Store<T> {
    /// Returns the newest intact version, or an empty table.
    pub fn open(file: PathBuf) -> (Store<T>, T) {
        let mut store = Store {
            file,
            synced: None,
            overwrites: false,
        };
        let table = store.read().unwrap_or_else(|error| {
            if error.kind() != io::ErrorKind::NotFound {
                tracing::warn!(file = %store.file.display(), %error, "cannot read the saved table; waiting for a master");
            }
            T::default()
        });
        (store, table)
    }

    /// Saves each change. A slow disk skips versions and never delays the users of the table.
    pub async fn keep(mut self, mut table: watch::Receiver<T>) {
        let mut is_failing = false;
        while table.changed().await.is_ok() {
            let new = table.borrow_and_update().clone();
            let saved = spawn_blocking(move || (self.save(new, shoal_host::trial::level()), self));
            let Ok((result, store)) = saved.await else {
                return;
            };
            self = store;
            if let (Err(error), false) = (&result, is_failing) {
                tracing::warn!(file = %self.file.display(), %error, "cannot save the table");
            }
            is_failing = result.is_err();
        }
    }

    fn read(&mut self) -> io::Result<T> {
        let bytes = fs::read(&self.file)?;
        let synced = T::decode(&bytes[..]).map_err(io::Error::other)?;
        let base = checksum(0, &bytes);
        self.synced = Some((synced.clone().durable_part(), base));
        let recent = fs::read(self.recent()).unwrap_or_default();
        let intact = recent.split_first_chunk().and_then(|(sum, rest)| {
            let (length, rest) = rest.split_first_chunk()?;
            let body = rest.get(..u32::from_le_bytes(*length) as usize)?;
            (u32::from_le_bytes(*sum) == checksum(base, body)).then_some(body)
        });
        Ok(intact
            .and_then(|body| T::decode(body).ok())
            .unwrap_or(synced))
    }

    fn save(&mut self, table: T, level: FormatLevel) -> io::Result<()> {
        let (bytes, durable) = (table.encode_to_vec(), table.durable_part());
        if let Some((synced, base)) = &self.synced
            && *synced == durable
            && level.supports(Feature::UnsyncedRoutes)
        {
            let header = [checksum(*base, &bytes), bytes.len() as u32].map(u32::to_le_bytes);
            let content = [header.as_flattened(), &bytes[..]].concat();
            if self.overwrites {
                let mut file = fs::OpenOptions::new()
                    .write(true)
                    .create(true)
                    .truncate(false)
                    .mode(0o600)
                    .open(self.recent())?;
                return file.write_all(&content);
            }
            let temporary = self.file.with_extension("tmp");
            shoal_disk::create_private(&temporary)?.write_all(&content)?;
            return fs::rename(temporary, self.recent());
        }
        self.synced = None;
        shoal_disk::atomic_write(&self.file, &bytes)?;
        self.synced = Some((durable, checksum(0, &bytes)));
        match fs::remove_file(self.recent()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            removed => removed,
        }
    }

    fn recent(&self) -> PathBuf {
        self.file.with_extension("recent")
    }
}

fn checksum(base: u32, bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new_with_initial(base);
    hasher.update(bytes);
    hasher.finalize()
}

#[cfg(test)]
mod tests;
