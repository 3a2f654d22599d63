//! The node's own log as a file of `/files`, LIST_FILES and READ_FILE.
//!
//! As in Mesos, the `access_mesos_logs` ACL protects it, and `access_sandboxes` does not apply.

use std::fs::File;
use std::io;

use shoal_agent_shell::runtime::files::{FileFault, Piece, read_piece};
use shoal_auth::authorize::{Action, Caller, List, Object};
use shoal_host::telemetry::log::file;
use shoal_http::reply::{self, Reply};
use shoal_serve_core::listing;
use shoal_serve_core::route::Files;
use shoal_serve_core::state::Api;

use crate::file_replies::{failed, on_disk, read_with, send_file};

/// The virtual path of the log on the master's port.
pub(crate) const OF_MASTER: &str = "/master/log";
/// The virtual path of the log on the agent's port.
pub(crate) const OF_AGENT: &str = "/slave/log";

/// The log, for a caller that may read it.
pub(crate) struct NodeLog(());

impl NodeLog {
    /// Returns the log if `path` names it, and `None` for any other path.
    ///
    /// # Errors
    /// 403: the caller may not read the log or, for another path, may not read any sandbox.
    pub(crate) fn at(
        api: &Api,
        caller: &Caller,
        virtual_path: &str,
        path: &str,
    ) -> Result<Option<NodeLog>, Box<Reply>> {
        let is_log = path.trim_matches('/') == virtual_path.trim_matches('/');
        let (list, object) = match is_log {
            true => (List::AccessMesosLogs, Object::Everything),
            false => (List::AccessSandboxes, Object::Something),
        };
        let allowed = api.policy.authorize(caller, Action::Ruled(list), object);
        allowed.map_err(|denied| Box::new(reply::forbidden(&denied)))?;
        Ok(is_log.then_some(NodeLog(())))
    }

    /// Answers a request to `/files`. Browsing a file lists nothing, as in Mesos.
    pub(crate) async fn answer(self, api: &Api, which: Files, asked: Option<&str>) -> Reply {
        match which {
            Files::Browse | Files::Debug => listing::document(asked, "[]".to_owned()),
            Files::Read => read_with(asked, piece).await,
            Files::Download => send_file(api, file::NAME, open).await,
        }
    }

    /// Reads a piece for READ_FILE.
    pub(crate) async fn read(self, offset: u64, length: Option<u64>) -> Result<Piece, Box<Reply>> {
        let read = piece(Some(offset), length).await;
        read.map_err(|fault| Box::new(failed(&fault)))
    }
}

/// The entry of `/files/debug` for the log: its virtual path and its real one.
pub(crate) fn debug_entry(virtual_path: &str) -> Option<(String, String)> {
    Some((virtual_path.to_owned(), file::path()?.display().to_string()))
}

async fn piece(offset: Option<u64>, length: Option<u64>) -> Result<Piece, FileFault> {
    on_disk(move || read_piece(&open()?, offset, length)).await
}

fn open() -> Result<File, FileFault> {
    match File::open(file::path().ok_or(FileFault::NotFound)?) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Err(FileFault::NotFound),
        opened => Ok(opened?),
    }
}
