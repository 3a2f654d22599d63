//! Serves masters over the tunnels that the agent has opened: sandbox files, task usage and
//! commands in tasks. The master has authorized the caller.

use std::convert::Infallible;
use std::sync::{Arc, PoisonError};

use http::{HeaderMap, Request, StatusCode};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use rustix::fs::{FileType, Stat};
use shoal_agent_shell::runtime::files::{Entry, FileFault};
use shoal_agent_shell::runtime::user::Names;
use shoal_agent_shell::runtime::{self, AgentHandle};
use shoal_api::{ContainerId, FrameworkId, LaunchIndex, TaskId, TaskKey, Timestamp};
use shoal_client::exec::PROTOCOL;
use shoal_http::query::query;
use shoal_http::reply::{self, Reply};
use shoal_http::{body, gzip};
use shoal_peer::Stream;
use shoal_serve_core::downloads::StagedFile;
use shoal_serve_core::exec::Session;
use shoal_serve_core::responses::switching_to;
use shoal_serve_core::state::Api;
use shoal_serve_core::{basics, copy};
use shoal_v1::tasks::{
    AgentUsage, LogOffset, LogTimes, MeasuredUsage, SandboxFile, SandboxFileKind, SandboxListing,
};
use tokio::sync::{Semaphore, mpsc};

use super::files::{download, mode};
use super::{access_log, host, port_forward, trash};
use crate::file_replies::on_disk;
use crate::limits;

/// Serves each incoming tunnel, until the agent stops.
pub async fn serve(api: Arc<Api>, window: AgentHandle, mut tunnels: mpsc::Receiver<Stream>) {
    let agent = Arc::new(Relayed {
        copies: Arc::clone(api.copies(&window)),
        api,
        window,
        forwards: Arc::new(Semaphore::new(limits::FORWARDED_CONNECTIONS)),
    });
    while let Some(stream) = tunnels.recv().await {
        let agent = Arc::clone(&agent);
        tokio::spawn(async move {
            let service = service_fn(|request| {
                let agent = Arc::clone(&agent);
                async move { Ok::<_, Infallible>(agent.answer(request).await) }
            });
            let served = http1::Builder::new().serve_connection(TokioIo::new(stream), service);
            if let Err(error) = served.with_upgrades().await {
                tracing::debug!(%error, "a tunnel to a master failed");
            }
        });
    }
}

struct Relayed {
    api: Arc<Api>,
    window: AgentHandle,
    copies: Arc<copy::Worker>,
    /// Slots for forwarded connections.
    forwards: Arc<Semaphore>,
}

fn refused(status: StatusCode, why: impl Into<String>) -> Reply {
    reply::problem(status, why, "", "")
}

fn fault(fault: &FileFault) -> Reply {
    let status = match fault {
        FileFault::NotFound => StatusCode::NOT_FOUND,
        FileFault::NotAFile | FileFault::TooMany => StatusCode::BAD_REQUEST,
        FileFault::Unreadable(_) => StatusCode::INTERNAL_SERVER_ERROR,
    };
    refused(status, fault.to_string())
}

/// The task that a query names.
fn task_of(asked: Option<&str>) -> Option<TaskKey> {
    Some(TaskKey {
        framework: FrameworkId::new(&query(asked, "framework")?).ok()?,
        task: TaskId::written(&query(asked, "task")?).ok()?,
        launch: LaunchIndex(query(asked, "launch")?.parse().ok()?),
    })
}

impl Relayed {
    async fn answer(&self, request: Request<Incoming>) -> Reply {
        let path = request.uri().path().to_owned();
        let asked = request.uri().query().map(str::to_owned);
        let asked = asked.as_deref();
        let file = query(asked, "path").unwrap_or_default();
        match path.as_str() {
            "/files" => self.list(file).await,
            "/file" => self.file(file).await,
            "/usage" => self.usage().await,
            shoal_serve_core::usage::TUNNEL_PATH => {
                let recorder = self.api.usage.get().expect("an agent has a history");
                recorder.serve_tunnel(asked).await.unwrap_or_else(|it| *it)
            }
            "/metrics" => self.metrics(request.headers()).await,
            "/pull" => self.pull(query(asked, "secret"), request).await,
            shoal_serve_core::blobs::PATH => {
                shoal_serve_core::blobs::receive(&self.window, request)
            }
            "/prefetch" => self.prefetch(request).await,
            "/prerequisites" => self.prerequisites(request).await,
            "/carry-over" => self.carry_over(request).await,
            "/adoption" => self.adoption(request).await,
            "/since" => self.since(asked).await,
            "/log-times" => self.log_times(asked).await,
            "/access-log" => self.access_log(asked.map(str::to_owned)).await,
            "/exec" => self.exec(asked, request).await,
            "/port-forward" => {
                port_forward::forward(&self.window, &self.forwards, task_of(asked), request).await
            }
            "/host/exec" => host::exec(&self.api, request)
                .await
                .unwrap_or_else(|it| *it),
            "/host/port-forward" => host::forward(&self.api, &self.forwards, request)
                .await
                .unwrap_or_else(|it| *it),
            shoal_serve_core::chaos::TUNNEL_PATH => {
                shoal_serve_core::chaos::serve_tunnel(&self.api, request).await
            }
            shoal_serve_core::reboot::PATH => {
                shoal_serve_core::reboot::serve(&self.api, request).await
            }
            "/audit" => shoal_serve_core::audit::serve_own(asked).await,
            shoal_client::copy::PATH => copy::answer(&self.copies, request).await,
            "/trash" => trash::list(&self.window).await,
            "/trash/archive" => trash::export(&self.window, asked).await,
            "/trash/purge" => trash::purge(&self.window, asked).await,
            "/trash/restore" => trash::restore(&self.window, request).await,
            _ => refused(
                StatusCode::NOT_FOUND,
                "this agent is too old for this request",
            ),
        }
    }

    async fn metrics(&self, headers: &HeaderMap) -> Reply {
        let mut reply = basics::node_metrics(&self.api, headers).await;
        if !gzip::is_accepted(headers) {
            return reply;
        }
        reply.extensions_mut().insert(gzip::Thorough);
        gzip::packed(reply).await
    }

    async fn access_log(&self, asked: Option<String>) -> Reply {
        let files = shoal_proxy::access_files::Files::of(self.window.files.root());
        match on_disk(move || Ok(access_log::read(&files, asked.as_deref())?)).await {
            Ok(log) => reply::json(StatusCode::OK, &log),
            Err(error) => fault(&error),
        }
    }

    /// Pulls the image in the body.
    async fn pull(&self, secret: Option<String>, request: Request<Incoming>) -> Reply {
        let (parts, incoming) = request.into_parts();
        let bytes = body::read(&parts.headers, incoming)
            .await
            .unwrap_or_default();
        let Ok(image) = serde_json::from_slice(&bytes) else {
            return refused(StatusCode::BAD_REQUEST, "an image is required");
        };
        match self.window.pull_image(image, secret).await {
            Ok(()) => reply::empty(StatusCode::NO_CONTENT),
            Err(why) => refused(StatusCode::CONFLICT, why),
        }
    }

    async fn prerequisites(&self, request: Request<Incoming>) -> Reply {
        let (parts, incoming) = request.into_parts();
        let bytes = body::read(&parts.headers, incoming).await;
        let Ok(needed) = serde_json::from_slice(&bytes.unwrap_or_default()) else {
            return refused(StatusCode::BAD_REQUEST, "prerequisites are required");
        };
        match self.window.check_prerequisites(needed).await {
            Ok(()) => reply::empty(StatusCode::NO_CONTENT),
            Err(why) => refused(StatusCode::CONFLICT, why),
        }
    }

    async fn carry_over(&self, request: Request<Incoming>) -> Reply {
        let (parts, incoming) = request.into_parts();
        let bytes = body::read(&parts.headers, incoming).await;
        let Ok(carry) = serde_json::from_slice(&bytes.unwrap_or_default()) else {
            return refused(StatusCode::BAD_REQUEST, "a carry-over is required");
        };
        match self.window.hold_data(carry).await {
            Ok(()) => reply::empty(StatusCode::NO_CONTENT),
            Err(why) => refused(StatusCode::CONFLICT, why),
        }
    }

    async fn adoption(&self, request: Request<Incoming>) -> Reply {
        let (parts, incoming) = request.into_parts();
        let bytes = body::read(&parts.headers, incoming).await;
        let Ok(adoption) = serde_json::from_slice(&bytes.unwrap_or_default()) else {
            return refused(StatusCode::BAD_REQUEST, "an adoption is required");
        };
        match self.window.adopt_copy(adoption).await {
            Ok(()) => reply::empty(StatusCode::NO_CONTENT),
            Err(why) => refused(StatusCode::CONFLICT, why),
        }
    }

    async fn prefetch(&self, request: Request<Incoming>) -> Reply {
        let (parts, incoming) = request.into_parts();
        let bytes = body::read(&parts.headers, incoming)
            .await
            .unwrap_or_default();
        let Ok(StagedFile {
            version,
            url,
            launches,
        }) = serde_json::from_slice(&bytes)
        else {
            return refused(StatusCode::BAD_REQUEST, "a file is required");
        };
        match self.window.stage_file(version, url, launches).await {
            Ok(()) => reply::empty(StatusCode::NO_CONTENT),
            Err(why) => refused(StatusCode::CONFLICT, why),
        }
    }

    /// Lists a directory or a single file.
    async fn list(&self, path: String) -> Reply {
        let files = self.window.files.clone();
        let listed = on_disk(move || {
            let names = Names::read();
            let stat = files.stat(&path)?;
            let kind = kind(&stat);
            let entries = match kind {
                SandboxFileKind::Folder => files.browse(&path)?,
                SandboxFileKind::File | SandboxFileKind::Link | SandboxFileKind::Other => {
                    vec![Entry { path, stat }]
                }
            };
            let entries = entries.iter().map(|entry| row(entry, &names)).collect();
            Ok(SandboxListing { kind, entries })
        });
        match listed.await {
            Ok(document) => reply::json(StatusCode::OK, &document),
            Err(error) => fault(&error),
        }
    }

    /// Sends a whole file.
    async fn file(&self, path: String) -> Reply {
        let (files, wanted) = (self.window.files.clone(), path.clone());
        match on_disk(move || files.open(&wanted)).await {
            Ok(_) => download(&self.api, &self.window, path).await,
            Err(error) => fault(&error),
        }
    }

    /// The resource usage of all running tasks, including their current CPU usage.
    async fn usage(&self) -> Reply {
        let Some(seen) = self.window.snapshot().await else {
            return refused(StatusCode::SERVICE_UNAVAILABLE, "the agent is stopping");
        };
        let pids = Arc::new(seen.pids);
        let measure = || {
            let pids = Arc::clone(&pids);
            tokio::task::spawn_blocking(move || runtime::measure(&pids))
        };
        let first = measure().await.unwrap_or_default();
        tokio::time::sleep(limits::USAGE_SPAN).await;
        let second = measure().await.unwrap_or_default();
        let rows = second.iter().filter_map(|(task, now)| {
            let before = first.get(task)?;
            let seconds =
                |usage: &shoal_mesos::agent::Usage| usage.user_seconds + usage.system_seconds;
            let passed = (now.at.as_seconds() - before.at.as_seconds()).max(0.001);
            let grouped = now.grouped.unwrap_or_default();
            let cpus = (seconds(now) - seconds(before)).max(0.0) / passed;
            Some(MeasuredUsage {
                framework: task.framework.as_str().to_owned(),
                task: task.task.as_str().to_owned(),
                pid: now.pid,
                cpus: (cpus * 1000.0).round() / 1000.0,
                cpu_seconds: seconds(now),
                throttled_seconds: grouped.throttled_seconds,
                cpu_stalled_seconds: grouped.cpu_stalled_seconds,
                memory_stalled_seconds: grouped.memory_stalled_seconds,
                io_stalled_seconds: grouped.io_stalled_seconds,
                memory_bytes: now.resident_bytes,
                cache_bytes: grouped.cache_bytes,
                swap_bytes: grouped.swap_bytes,
            })
        });
        let tasks = rows.collect();
        reply::json(StatusCode::OK, &AgentUsage { tasks })
    }

    /// The offset in a log at which the output since a given time starts.
    async fn since(&self, asked: Option<&str>) -> Reply {
        let then = query(asked, "then").and_then(|then| then.parse().ok());
        let file = query(asked, "file");
        let (Some(task), Some(then), Some(file)) = (task_of(asked), then, file) else {
            return refused(
                StatusCode::BAD_REQUEST,
                "framework, task, launch, then and file are required",
            );
        };
        let agent = self.window.status.borrow().agent;
        let Some(agent) = agent else {
            return reply::json(StatusCode::OK, &LogOffset { offset: 0 });
        };
        let (logs, container) = (
            Arc::clone(&self.window.logs),
            ContainerId::of(agent, task.launch),
        );
        // Log maintenance holds the files for as long as its disk IO takes.
        let found = tokio::task::spawn_blocking(move || {
            let logs = logs.lock().unwrap_or_else(PoisonError::into_inner);
            logs.since(container, &file, Timestamp::from_nanos(then))
        });
        match found.await {
            Ok(offset) => reply::json(StatusCode::OK, &LogOffset { offset }),
            Err(error) => refused(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
        }
    }

    /// When the output of a log was written, from an offset on.
    async fn log_times(&self, asked: Option<&str>) -> Reply {
        let offset = query(asked, "offset").and_then(|it| it.parse::<u64>().ok());
        let file = query(asked, "file");
        let (Some(task), Some(offset), Some(file)) = (task_of(asked), offset, file) else {
            let why = "framework, task, launch, offset and file are required";
            return refused(StatusCode::BAD_REQUEST, why);
        };
        let agent = self.window.status.borrow().agent;
        let Some(agent) = agent else {
            return reply::json(StatusCode::OK, &LogTimes::default());
        };
        let window = self.window.clone();
        match tokio::task::spawn_blocking(move || window.log_times(agent, &task, &file)).await {
            Ok(sizes) => reply::json(StatusCode::OK, &LogTimes::after(offset, &sizes)),
            Err(error) => refused(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()),
        }
    }

    /// Runs a command in a task, and hands the connection over to the command.
    async fn exec(&self, asked: Option<&str>, mut request: Request<Incoming>) -> Reply {
        let upgrade = hyper::upgrade::on(&mut request);
        let (parts, incoming) = request.into_parts();
        let bytes = match body::read(&parts.headers, incoming).await {
            Ok(bytes) => bytes,
            Err(error) => return refused(error.status(), error.to_string()),
        };
        let Some(key) = task_of(asked) else {
            return refused(
                StatusCode::BAD_REQUEST,
                "framework, task and launch are required",
            );
        };
        let user = query(asked, "user");
        let session = Session::prepare(&self.api, &self.window, &key, &bytes, user.as_deref());
        let session = match session.await {
            Ok(session) => session,
            Err(refusal) => return *refusal,
        };
        tokio::spawn(async move {
            match upgrade.await {
                Ok(stream) => session.run(TokioIo::new(stream)).await,
                Err(error) => {
                    tracing::debug!(%error, "the client did not connect to its exec session")
                }
            }
        });
        switching_to(PROTOCOL)
    }
}

fn kind(stat: &Stat) -> SandboxFileKind {
    match FileType::from_raw_mode(stat.st_mode) {
        FileType::Directory => SandboxFileKind::Folder,
        FileType::RegularFile => SandboxFileKind::File,
        FileType::Symlink => SandboxFileKind::Link,
        FileType::Fifo
        | FileType::Socket
        | FileType::CharacterDevice
        | FileType::BlockDevice
        | FileType::Unknown => SandboxFileKind::Other,
    }
}

fn row(entry: &Entry, names: &Names) -> SandboxFile {
    let stat = &entry.stat;
    let name = entry.path.rsplit('/').next().unwrap_or_default();
    SandboxFile {
        name: name.to_owned(),
        kind: kind(stat),
        mode: mode(stat.st_mode),
        size: stat.st_size,
        modified: stat.st_mtime,
        user: names.user(stat.st_uid),
        group: names.group(stat.st_gid),
    }
}
