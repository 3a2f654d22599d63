//! `/files/browse`, `read`, `download` and `debug`: the files in the sandboxes of tasks.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use http::StatusCode;
use rustix::fs::{FileType, Stat};
use serde_json::{Value, json};
use shoal_agent_shell::runtime::AgentHandle;
use shoal_agent_shell::runtime::files::{FileFault, Piece};
use shoal_agent_shell::runtime::user::Names;
use shoal_auth::authorize::{Action, Caller, Denied, List, Object, user_of};
use shoal_http::query::query;
use shoal_http::reply::{self, Reply};
use shoal_mesos::proto::v1;
use shoal_serve_core::listing;
use shoal_serve_core::route::Files;
use shoal_serve_core::state::Api;

use super::stopping;
use crate::file_replies::{failed, on_disk, read_with, send_file};
use crate::node_log::{self, NodeLog, OF_AGENT};

/// Answers a request to one of these endpoints.
pub async fn answer(
    api: &Arc<Api>,
    caller: &Caller,
    window: &AgentHandle,
    which: Files,
    asked: Option<&str>,
) -> Reply {
    if which == Files::Debug {
        return debug(window, asked).await;
    }
    let path = match path_of(asked) {
        Ok(path) => path,
        Err(refusal) => return *refusal,
    };
    match NodeLog::at(api, caller, OF_AGENT, &path) {
        Ok(Some(log)) => return log.answer(api, which, asked).await,
        Ok(None) => {}
        Err(refusal) => return *refusal,
    }
    if which != Files::Browse
        && let Err(denied) = caller.may_read_sandbox_file(&path)
    {
        return reply::forbidden(&denied);
    }
    if let Err(denied) = may_read(api, caller, window, &path).await {
        return reply::forbidden(&denied);
    }
    match which {
        Files::Browse => browse(window, path, asked).await,
        Files::Read => read_with(asked, |offset, length| piece(window, path, offset, length)).await,
        Files::Download => download(api, window, path).await,
        Files::Debug => unreachable!("answered above"),
    }
}

/// Checks that a caller may read a sandbox. The ACL object is the user of its task. If the agent
/// has forgotten the task, the caller needs permission for all sandboxes.
///
/// # Errors
/// [`Denied`].
pub async fn may_read(
    api: &Api,
    caller: &Caller,
    window: &AgentHandle,
    path: &str,
) -> Result<(), Denied> {
    if api.policy.acls.is_none() {
        return Ok(());
    }
    let (files, path) = (window.files.clone(), path.to_owned());
    let sandbox = on_disk(move || Ok(files.sandbox(&path))).await;
    let (sandbox, view) = (sandbox.ok().flatten(), window.view().await);
    let mut tasks = view.iter().flat_map(|view| &view.tasks);
    let task = tasks.find(|task| {
        let own = window.directory(task);
        sandbox
            .as_deref()
            .is_some_and(|path| path == Path::new(&own))
    });
    let user = task.map(|task| user_of(&task.assignment));
    let object = user.map_or(Object::Everything, Object::Named);
    let action = Action::Ruled(List::AccessSandboxes);
    api.policy.authorize(caller, action, object)
}

/// The path that a query names.
///
/// # Errors
/// 400, with the message of Mesos.
pub fn path_of(asked: Option<&str>) -> Result<String, Box<Reply>> {
    let path = query(asked, "path").filter(|path| !path.is_empty());
    path.ok_or_else(|| {
        let why = "Expecting 'path=value' in query.\n";
        Box::new(reply::text(StatusCode::BAD_REQUEST, why))
    })
}

/// An entry of a directory listing.
#[derive(Debug)]
pub struct Listed {
    path: String,
    stat: Stat,
    user: String,
    group: String,
}

impl Listed {
    /// The entry in the v1 format.
    pub fn message(self) -> v1::FileInfo {
        v1::FileInfo {
            path: Some(self.path),
            nlink: i32::try_from(self.stat.st_nlink).ok(),
            size: u64::try_from(self.stat.st_size).ok(),
            mtime: Some(v1::TimeInfo {
                nanoseconds: self.stat.st_mtime.checked_mul(1_000_000_000),
            }),
            mode: Some(self.stat.st_mode),
            uid: Some(self.user),
            gid: Some(self.group),
        }
    }

    /// The entry in the v0 format.
    fn json(&self) -> Value {
        json!({
            "gid": self.group,
            "mode": mode(self.stat.st_mode),
            "mtime": self.stat.st_mtime as f64,
            "nlink": self.stat.st_nlink,
            "path": self.path,
            "size": self.stat.st_size,
            "uid": self.user,
        })
    }
}

/// Formats a file mode like `ls -l`.
pub(super) fn mode(bits: u32) -> String {
    let kind = match FileType::from_raw_mode(bits) {
        FileType::Directory => 'd',
        FileType::Symlink => 'l',
        FileType::Fifo => 'p',
        FileType::Socket => 's',
        FileType::CharacterDevice => 'c',
        FileType::BlockDevice => 'b',
        FileType::RegularFile | FileType::Unknown => '-',
    };
    let rights = "rwxrwxrwx".chars().enumerate();
    let rights = rights.map(|(at, right)| {
        if bits >> (8 - at) & 1 == 1 {
            right
        } else {
            '-'
        }
    });
    std::iter::once(kind).chain(rights).collect()
}

/// Lists a directory.
///
/// # Errors
/// [`FileFault`].
pub async fn listed(window: &AgentHandle, path: String) -> Result<Vec<Listed>, FileFault> {
    let files = window.files.clone();
    on_disk(move || {
        let names = Names::read();
        let entries = files.browse(&path)?.into_iter().map(|entry| Listed {
            path: entry.path,
            user: names.user(entry.stat.st_uid),
            group: names.group(entry.stat.st_gid),
            stat: entry.stat,
        });
        Ok(entries.collect())
    })
    .await
}

/// Reads part of a file. Without an offset, it returns only the size.
///
/// # Errors
/// [`FileFault`].
pub async fn piece(
    window: &AgentHandle,
    path: String,
    offset: Option<u64>,
    length: Option<u64>,
) -> Result<Piece, FileFault> {
    let files = window.files.clone();
    on_disk(move || files.read(&path, offset, length)).await
}

async fn browse(window: &AgentHandle, path: String, asked: Option<&str>) -> Reply {
    match listed(window, path).await {
        Ok(found) => {
            let rows: Vec<Value> = found.iter().map(Listed::json).collect();
            listing::document(asked, Value::from(rows).to_string())
        }
        Err(fault) => failed(&fault),
    }
}

/// Lists the virtual paths and their real paths.
async fn debug(window: &AgentHandle, asked: Option<&str>) -> Reply {
    let Some(view) = window.view().await else {
        return stopping();
    };
    let sandboxes = view.tasks.iter().map(|task| {
        let key = task.assignment.process();
        let latest = format!(
            "/frameworks/{}/executors/{}/runs/latest",
            key.framework,
            key.task.executor()
        );
        (window.directory(task), latest)
    });
    let sandboxes: BTreeMap<String, String> = sandboxes.collect();
    let files = window.files.clone();
    let listed = on_disk(move || {
        let mut paths = BTreeMap::from_iter(node_log::debug_entry(OF_AGENT));
        for (real, latest) in sandboxes {
            // A sandbox may not exist yet or may have been deleted, and `latest` may name a newer run.
            if files.stat(&real).is_err() {
                continue;
            }
            let link = Path::new(&real).with_file_name("latest");
            let link = link.display().to_string();
            if files.sandbox(&link) == files.sandbox(&real) {
                paths.insert(link, real.clone());
                paths.insert(latest, real.clone());
            }
            paths.insert(real.clone(), real);
        }
        Ok(json!(paths).to_string())
    });
    match listed.await {
        Ok(document) => listing::document(asked, document),
        Err(fault) => failed(&fault),
    }
}

/// Sends a whole file, up to its current length.
pub(super) async fn download(api: &Api, window: &AgentHandle, path: String) -> Reply {
    let files = window.files.clone();
    let name = path.rsplit('/').next().unwrap_or_default().to_owned();
    send_file(api, &name, move || files.open(&path)).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modes_are_written_as_by_ls() {
        assert_eq!(mode(0o100_644), "-rw-r--r--");
        assert_eq!(mode(0o040_755), "drwxr-xr-x");
        assert_eq!(mode(0o120_777), "lrwxrwxrwx");
        assert_eq!(mode(0o010_600), "prw-------");
    }
}
