//! `/files/browse`, `read`, `download` and `debug`, LIST_FILES and READ_FILE on a master. They
//! serve the standard output and error of tasks, fetched over the agents' sessions with any master.
//!
//! No other sandbox file is relayed. The agent's own endpoints serve the whole sandbox.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use http::StatusCode;
use http::header::{CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_TYPE, HeaderValue};
use serde_json::{Value, json};
use shoal_agent_shell::limits::PIECE_BYTES;
use shoal_agent_shell::runtime::files::FileFault;
use shoal_api::session::{FileError, FilePiece};
use shoal_api::{FrameworkId, TaskId};
use shoal_auth::authorize::{Caller, Sight};
use shoal_http::reply::{self, Reply, ReplyBody};
use shoal_master::{Answer, Refused, Request, View};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_mesos::codec::Codec;
use shoal_mesos::operator::answers;
use shoal_mesos::proto::v1;
use shoal_mesos::proto::v1::master::Call;
use shoal_mesos::proto::v1::master::call::{ListFiles, ReadFile};
use shoal_serve_core::authorization;
use shoal_serve_core::lines::Written;
use shoal_serve_core::listing::{self, aside, finished};
use shoal_serve_core::route::Files;
use shoal_serve_core::state::Api;
use shoal_serve_core::visibility::Seen;
use tokio::sync::{OwnedSemaphorePermit, mpsc};

use crate::agent::files::path_of;
use crate::file_replies::{attachment, position, text};
use crate::limits;
use crate::node_log::{self, NodeLog, OF_MASTER};
use crate::v1::message;

/// The sandbox files that are relayed.
const FILES: [&str; 2] = ["stderr", "stdout"];

/// A path in a master's virtual file tree.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Place {
    framework: FrameworkId,
    task: TaskId,
    /// `None` for the sandbox directory itself.
    file: Option<&'static str>,
}

impl Place {
    /// `/frameworks/FRAMEWORK/executors/TASK/runs/latest`, or a file in it. A task is its own executor.
    fn of(path: &str) -> Option<Place> {
        let parts: Vec<&str> = path.split('/').filter(|part| !part.is_empty()).collect();
        let (sandbox, below) = parts.split_at_checked(6)?;
        let ["frameworks", framework, "executors", task, "runs", "latest"] = sandbox else {
            return None;
        };
        let file = match below {
            [] => None,
            [name] => Some(FILES.into_iter().find(|own| own == name)?),
            [_, _, ..] => return None,
        };
        Some(Place {
            framework: FrameworkId::new(framework).ok()?,
            task: TaskId::new(task).ok()?,
            file,
        })
    }
}

/// Why a path cannot be served.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Fault {
    /// The path does not exist.
    Nowhere,
    /// The sandbox exists without this file, because its task has no output yet.
    NotWritten,
    /// The path is the sandbox directory itself.
    NotAFile,
    /// It cannot be read.
    Unreadable(String),
    /// It cannot be reached at the moment.
    Away(String),
}

impl Fault {
    fn reply(self) -> Reply {
        match self {
            Fault::Nowhere | Fault::NotWritten => reply::empty_text(StatusCode::NOT_FOUND),
            Fault::NotAFile => {
                reply::text(StatusCode::BAD_REQUEST, FileFault::NotAFile.to_string())
            }
            Fault::Unreadable(why) => reply::text(StatusCode::INTERNAL_SERVER_ERROR, why),
            Fault::Away(why) => reply::text(StatusCode::SERVICE_UNAVAILABLE, why),
        }
    }
}

/// A caller, and the master that serves it.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a> {
    api: &'a Arc<Api>,
    caller: &'a Caller,
    master: &'a Mailbox,
}

impl<'a> Reader<'a> {
    /// A caller at this master.
    pub fn new(api: &'a Arc<Api>, caller: &'a Caller, master: &'a Mailbox) -> Reader<'a> {
        Reader {
            api,
            caller,
            master,
        }
    }

    /// Answers a request of version 0.
    pub async fn answer(self, which: Files, asked: Option<&str>) -> Reply {
        if which == Files::Debug {
            return self.debug(asked).await;
        }
        let path = match path_of(asked) {
            Ok(path) => path,
            Err(refusal) => return *refusal,
        };
        match NodeLog::at(self.api, self.caller, OF_MASTER, &path) {
            Ok(Some(log)) => return log.answer(self.api, which, asked).await,
            Ok(None) => {}
            Err(refusal) => return *refusal,
        }
        let place = match self.place(&path).await {
            Ok(place) => place,
            Err(refusal) => return *refusal,
        };
        match which {
            Files::Browse => match self.sizes(&place).await {
                Ok(sizes) => {
                    let rows = sizes
                        .iter()
                        .map(|(path, size)| json!({"path": path, "size": size}));
                    listing::document(asked, Value::from_iter(rows).to_string())
                }
                Err(fault) => fault.reply(),
            },
            Files::Read => self.read(&place, asked).await,
            Files::Download => self.download(&place).await,
            Files::Debug => unreachable!("answered above"),
        }
    }

    /// Answers LIST_FILES or READ_FILE.
    pub async fn call(self, codec: Codec, call: Call) -> Reply {
        let (list, read) = (call.list_files, call.read_file.unwrap_or_default());
        let path = list.as_ref().map_or(read.path(), ListFiles::path);
        match (NodeLog::at(self.api, self.caller, OF_MASTER, path), &list) {
            (Err(refusal), _) => *refusal,
            (Ok(None), Some(list)) => self.list(codec, list).await,
            (Ok(None), None) => self.read_call(codec, &read).await,
            (Ok(Some(_)), Some(_)) => message(codec, &answers::files(Vec::new())),
            (Ok(Some(log)), None) => match log.read(read.offset(), read.length).await {
                Ok(piece) => message(codec, &answers::read(piece.size, piece.bytes)),
                Err(refusal) => *refusal,
            },
        }
    }

    async fn list(self, codec: Codec, call: &ListFiles) -> Reply {
        let place = match self.place(call.path()).await {
            Ok(place) => place,
            Err(refusal) => return *refusal,
        };
        let info = |(path, size): (String, u64)| v1::FileInfo {
            path: Some(path),
            size: Some(size),
            ..v1::FileInfo::default()
        };
        match self.sizes(&place).await {
            Ok(sizes) => message(
                codec,
                &answers::files(sizes.into_iter().map(info).collect()),
            ),
            Err(fault) => fault.reply(),
        }
    }

    async fn read_call(self, codec: Codec, call: &ReadFile) -> Reply {
        let place = match self.place(call.path()).await {
            Ok(place) => place,
            Err(refusal) => return *refusal,
        };
        match self.piece(&place, call.offset(), call.length).await {
            Ok(piece) => message(codec, &answers::read(piece.size, piece.bytes.to_vec())),
            Err(fault) => fault.reply(),
        }
    }

    /// Resolves a path, if the caller may read it.
    async fn place(self, path: &str) -> Result<Place, Box<Reply>> {
        let place = Place::of(path).ok_or_else(|| Box::new(Fault::Nowhere.reply()))?;
        let policy = &self.api.policy;
        if policy.acls.is_some() {
            let view = listing::view(self.master).await?;
            authorization::sandbox(
                policy,
                self.caller,
                &view.state,
                &place.framework,
                &place.task,
            )
            .map_err(|denied| Box::new(reply::forbidden(&denied)))?;
        }
        Ok(place)
    }

    /// The files of a sandbox with their sizes. For a file the list is empty, as in Mesos.
    async fn sizes(self, place: &Place) -> Result<Vec<(String, u64)>, Fault> {
        let mut found = Vec::new();
        for file in FILES {
            let wanted = Place {
                file: Some(file),
                ..place.clone()
            };
            match self.piece(&wanted, 0, Some(0)).await {
                Ok(piece) => found.push((path(&wanted), piece.size)),
                Err(Fault::NotWritten) => {}
                Err(fault) => return Err(fault),
            }
        }
        match place.file {
            None => Ok(found),
            Some(_) if found.iter().any(|(own, _)| *own == path(place)) => Ok(Vec::new()),
            Some(_) => Err(Fault::Nowhere),
        }
    }

    async fn piece(
        self,
        place: &Place,
        offset: u64,
        length: Option<u64>,
    ) -> Result<FilePiece, Fault> {
        let Some(file) = place.file else {
            return Err(Fault::NotAFile);
        };
        let most = PIECE_BYTES as u64;
        let length = length.unwrap_or(most).min(most);
        let request = Request::ReadFile {
            framework: place.framework.clone(),
            task: place.task.clone(),
            file: Arc::from(file),
            offset,
            length: u32::try_from(length).expect("a piece is small"),
        };
        match self.master.ask(request).await {
            Answer::File(Ok(piece)) => Ok(piece),
            Answer::File(Err(error)) => Err(match error {
                FileError::NoSuchTask(_) => Fault::Nowhere,
                FileError::NoSuchFile(_) => Fault::NotWritten,
                FileError::Unreadable(_) => Fault::Unreadable(error.to_string()),
                FileError::NotConnected => Fault::Away(error.to_string()),
            }),
            Answer::Refused(Refused::NoSuchTask(_)) => Err(Fault::Nowhere),
            Answer::Refused(refused) => Err(Fault::Away(refused.to_string())),
            Answer::Done
            | Answer::State(_)
            | Answer::RunCreated(_)
            | Answer::Deployed(_)
            | Answer::Batch(_)
            | Answer::Explained(_) => {
                unreachable!("a file has no such answer")
            }
        }
    }

    async fn read(self, place: &Place, asked: Option<&str>) -> Reply {
        let (offset, length) = match (position(asked, "offset"), position(asked, "length")) {
            (Ok(offset), Ok(length)) => (offset, length),
            (Err(why), _) | (_, Err(why)) => return reply::text(StatusCode::BAD_REQUEST, why),
        };
        // Without an offset only the size is asked for.
        let wanted = if offset.is_some() { length } else { Some(0) };
        match self.piece(place, offset.unwrap_or(0), wanted).await {
            Ok(piece) => {
                let document = json!({
                    "data": text(&piece.bytes),
                    "offset": offset.unwrap_or(piece.size),
                });
                listing::document(asked, document.to_string())
            }
            Err(fault) => fault.reply(),
        }
    }

    /// Sends a whole file, up to its current length.
    async fn download(self, place: &Place) -> Reply {
        let Ok(held) = Arc::clone(&self.api.downloads).try_acquire_owned() else {
            let why = "Too many downloads are in progress; retry in a moment";
            return reply::text(StatusCode::SERVICE_UNAVAILABLE, why);
        };
        let first = match self.piece(place, 0, None).await {
            Ok(first) => first,
            Err(fault) => return fault.reply(),
        };
        let size = first.size;
        let (pieces, body) = mpsc::channel(limits::HTTP_STREAM_PIECES);
        let sending = Sending {
            api: Arc::clone(self.api),
            caller: self.caller.clone(),
            master: self.master.clone(),
            place: place.clone(),
        };
        tokio::spawn(sending.send(first, pieces, held));
        let mut reply = Reply::new(ReplyBody::Stream(body));
        let headers = reply.headers_mut();
        let kind = HeaderValue::from_static("application/octet-stream");
        headers.insert(CONTENT_TYPE, kind);
        headers.insert(CONTENT_LENGTH, HeaderValue::from(size));
        let name = attachment(place.file.unwrap_or_default());
        headers.insert(CONTENT_DISPOSITION, name);
        reply
    }

    /// The sandboxes of non-terminal tasks, each with its agent.
    async fn debug(self, asked: Option<&str>) -> Reply {
        let callback = match listing::callback(asked) {
            Ok(callback) => callback,
            Err(refusal) => return *refusal,
        };
        let view = match listing::view(self.master).await {
            Ok(view) => view,
            Err(refusal) => return *refusal,
        };
        let sight = self.api.policy.sight(self.caller);
        match aside(self.api, move || vec![sandboxes(&view, &sight)]).await {
            Ok(Written { pieces, held }) => finished(callback, pieces, Some(held)),
            Err(refusal) => *refusal,
        }
    }
}

/// A download in progress.
struct Sending {
    api: Arc<Api>,
    caller: Caller,
    master: Mailbox,
    place: Place,
}

impl Sending {
    /// Sends the file up to its initial length. A read error closes the connection.
    async fn send(
        self,
        first: FilePiece,
        pieces: mpsc::Sender<Bytes>,
        _held: OwnedSemaphorePermit,
    ) {
        let size = first.size;
        let mut offset = 0;
        let mut next = first;
        loop {
            let left = usize::try_from(size - offset).unwrap_or(usize::MAX);
            let bytes = next.bytes.slice(..next.bytes.len().min(left));
            offset += bytes.len() as u64;
            if bytes.is_empty() || pieces.send(bytes).await.is_err() || offset == size {
                return;
            }
            let reader = Reader::new(&self.api, &self.caller, &self.master);
            match reader.piece(&self.place, offset, None).await {
                Ok(piece) => next = piece,
                Err(_) => return,
            }
        }
    }
}

fn path(place: &Place) -> String {
    let Place {
        framework, task, ..
    } = place;
    let file = place.file.map(|file| format!("/{file}"));
    let file = file.unwrap_or_default();
    format!("/frameworks/{framework}/executors/{task}/runs/latest{file}")
}

fn sandboxes(view: &View, sight: &Sight) -> Bytes {
    let offers = &view.state.offers;
    let seen = Seen::new(&view.state, sight);
    let live = offers.tasks().filter(|task| task.row.holds());
    let live = live.filter(|task| seen.assigned(&task.row.assignment));
    let paths = live.filter_map(|task| {
        let agent = offers.agent(task.row.assignment.agent)?;
        let place = Place {
            framework: task.key.framework.clone(),
            task: task.key.task.clone(),
            file: None,
        };
        Some((path(&place), agent.info.http.to_string()))
    });
    let log = node_log::debug_entry(OF_MASTER);
    let paths: BTreeMap<String, String> = paths.chain(log).collect();
    Bytes::from(serde_json::to_vec(&paths).expect("texts are JSON"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_names_a_sandbox_or_what_a_task_wrote() {
        let sandbox = "/frameworks/f-1/executors/t.1/runs/latest";
        let place = Place::of(&format!("{sandbox}/stdout")).unwrap();
        assert_eq!((place.task.as_str(), place.file), ("t.1", Some("stdout")));
        assert_eq!(path(&place), format!("{sandbox}/stdout"));
        assert_eq!(Place::of(&format!("{sandbox}/")).unwrap().file, None);
        for bad in [
            "",
            "/master/log",
            "/frameworks/f-1/executors/t.1/runs",
            "/frameworks/f-1/executors/t.1/runs/latest/secret",
            "/frameworks/f-1/executors/t.1/runs/latest/a/stdout",
            "/frameworks/f-1/executors/../runs/latest/stdout",
        ] {
            assert_eq!(Place::of(bad), None, "{bad}");
        }
    }
}
