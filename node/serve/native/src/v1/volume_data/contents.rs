//! Reads one volume of a restore point: as an archive, as a list of files, or into a new named volume.

use std::io::{self, BufReader, BufWriter, Read, Seek, Write as _};

use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderValue};
use hyper::body::Incoming;
use shoal_api::trash::{OwnedVolume, VolumeOwner};
use shoal_api::{AgentId, named};
use shoal_auth::authorize::{List, Object};
use shoal_builtin::services::transfers::{self, Subject};
use shoal_client::copy::{FREEZE, Source};
use shoal_client::limits::COPY_STALL;
use shoal_host::clock;
use shoal_http::reply::{self, Reply, ReplyBody};
use shoal_master::{Request, State};
use shoal_serve_core::blocking::{Outgoing, Received};
use shoal_v1::volumes::{RestoreVolumes, VolumeContents, VolumeFile, VolumeRestore};
use shoal_volumes::members::{self, Skipping};
use shoal_workload::compile::is_volume_name;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::super::names::agent_named;
use super::super::offsite::session::Session;
use super::super::offsite::{backups, blocking};
use super::super::{Call, Outcome, allowed, done};
use super::archives;
use super::leader::count;
use super::points;
use super::points::{Among, At, Point, Scope};
use super::records::{Part, now};
use super::select;
use super::select::{full_name, service};
use super::{conflict, invalid, not_found};
use crate::limits::{HTTP_STREAM_PIECES, LISTED_FILES, OFFSITE_PIECE_BYTES, POINT_EXPORT_START};

/// The tar archive of one volume.
enum Archive {
    Snapshot(Incoming),
    Backup(Box<(Session, Point, Part)>),
}

trait Seekable: Read + Seek {}
impl<T: Read + Seek> Seekable for T {}

impl Archive {
    /// Runs `work` on a blocking thread.
    async fn read<T: Send + 'static>(
        self,
        work: impl FnOnce(&mut dyn Seekable) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        blocking(move || match self {
            Archive::Snapshot(body) => work(&mut Skipping(
                BufReader::new(Received::new(body, COPY_STALL)),
                0,
            )),
            Archive::Backup(own) => {
                let (session, point, part) = *own;
                let name = point.repository.unwrap_or_default();
                let (repository, files) =
                    backups::open(&session, &name, &point.record.id, &[part])?;
                work(&mut repository.reader(&files[0])?)
            }
        })
        .await
    }

    /// The whole archive, or one file or directory of it. A late error leaves it without its last member.
    async fn stream(self, only: Option<String>) -> Result<ReplyBody, Box<Reply>> {
        let (pieces, mut written) = mpsc::channel(HTTP_STREAM_PIECES);
        let worker = tokio::spawn(self.read(move |from| {
            let mut out =
                BufWriter::with_capacity(OFFSITE_PIECE_BYTES, Outgoing(pieces, Handle::current()));
            let result = match only.filter(|it| !matches!(it.trim_matches('/'), "" | ".")) {
                Some(path) => members::select(from, &path, &mut out),
                None => io::copy(from, &mut out).and_then(|_| out.flush()),
            };
            // An early error can still become the response if nothing is sent.
            drop(out.into_parts());
            result.inspect_err(|error| tracing::warn!(%error, "cannot read a restore point"))
        }));
        let first = timeout(POINT_EXPORT_START, written.recv()).await;
        if let Ok(None) = first
            && let Ok(Err(error)) = worker.await
        {
            return Err(unreadable(&error));
        }
        let (pieces, stream) = mpsc::channel(1);
        tokio::spawn(async move {
            let mut next = match first {
                Ok(first) => first,
                Err(_) => written.recv().await,
            };
            while let Some(piece) = next
                && pieces.send(piece).await.is_ok()
            {
                next = written.recv().await;
            }
        });
        Ok(ReplyBody::Stream(stream))
    }
}

fn unreadable(error: &io::Error) -> Box<Reply> {
    match error.kind() {
        io::ErrorKind::NotFound => {
            not_found(error.to_string(), "`shoal volumes files` lists the files")
        }
        _ => conflict(
            format!("cannot read the restore point: {error}"),
            "--at selects another",
        ),
    }
}

/// Reading data needs the permissions to change it, and to see the sandboxes of its users.
pub(super) fn may_read_part(call: &Call<'_>, part: &Part) -> Result<(), Box<Reply>> {
    select::may_change_data(call, &part.name, &part.users)?;
    (part.users.iter()).try_for_each(|user| call.may(List::AccessSandboxes, Object::Named(user)))
}

async fn open_archive(call: &Call<'_>, point: &Point, part: &Part) -> Result<Archive, Box<Reply>> {
    if point.repository.is_some() {
        let session = Session::new(call.api, call.master).await;
        let session = session.map_err(|it| unreadable(&it))?;
        return Ok(Archive::Backup(Box::new((
            session,
            point.clone(),
            part.clone(),
        ))));
    }
    let source = Source::Snapshot {
        id: point.record.id.clone(),
        paths: vec![part.label()],
    };
    let response = super::copier(call)
        .export((point.record.agent(), &source), FREEZE)
        .await;
    Ok(Archive::Snapshot(
        response.map_err(|it| it.reply())?.into_body(),
    ))
}

/// The point and its one volume that a request selects.
async fn choose_volume(
    call: &Call<'_>,
    state: &State,
    wanted: &RestoreVolumes,
) -> Result<(Point, Part), Box<Reply>> {
    let name = full_name(&wanted.name);
    allowed(call.caller.may_change(&name))?;
    let scope = Scope::of(state, &name, wanted.index);
    let at = At::parse(wanted.at.as_deref().or(wanted.snapshot.as_deref()), now())?;
    // Each instance has its own points, so the newest of all would be that of any instance.
    let homes = service(state, &name).map_or(0, |row| state.services.homes_of(row.number).count());
    if homes > 1 && matches!(at, At::Time(_)) {
        select::select_group(call, state, &name, wanted.index)?;
    }
    let point = points::choose_point(call, state, &scope, &at, Among::of(wanted)).await?;
    let mut parts = Vec::from_iter(
        point
            .record
            .parts
            .iter()
            .filter(|it| scope.has(it))
            .cloned(),
    );
    let part = parts.swap_remove(archives::choose_part(
        state,
        &name,
        &parts,
        wanted.path.as_deref(),
    )?);
    may_read_part(call, &part)?;
    Ok((point, part))
}

async fn queried_volume(call: &Call<'_>, state: &State) -> Result<(Point, Archive), Box<Reply>> {
    let wanted = RestoreVolumes {
        name: archives::archive_name(call)?,
        index: super::typed_parameter(call, "index")?,
        at: call.parameter("at"),
        path: call.parameter("path"),
        ..RestoreVolumes::default()
    };
    let (point, part) = choose_volume(call, state, &wanted).await?;
    let archive = open_archive(call, &point, &part).await?;
    Ok((point, archive))
}

pub(super) async fn export_point(call: &Call<'_>, state: &State) -> Outcome {
    let (_, archive) = queried_volume(call, state).await?;
    let mut reply = Reply::new(archive.stream(call.parameter("file")).await?);
    reply
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("application/x-tar"));
    Ok(reply)
}

pub(super) async fn list_contents(call: &Call<'_>) -> Outcome {
    let state = super::volume_view(call).await?.state;
    let (point, archive) = queried_volume(call, &state).await?;
    let below = call.parameter("file").unwrap_or_default();
    let listed = archive
        .read(move |from| members::list(from, &below, LISTED_FILES))
        .await;
    let (all, truncated) = listed.map_err(|it| unreadable(&it))?;
    let files = all.into_iter().map(|it| VolumeFile {
        path: it.path.to_string_lossy().into_owned(),
        kind: it.kind.to_owned(),
        size_bytes: it.size_bytes,
        modified: it.modified,
    });
    let contents = VolumeContents {
        point: point.describe(&state),
        files: files.collect(),
        truncated,
    };
    Ok(reply::json(StatusCode::OK, &contents))
}

/// The ledger gets the volume only once its data is complete, so no service can start on a part of it.
pub(super) async fn restore_into(
    call: &Call<'_>,
    state: &State,
    wanted: &RestoreVolumes,
    name: String,
) -> Outcome {
    if !is_volume_name(&name) {
        return Err(invalid(
            format!("{name:.200} is not the name of a volume"),
            "use a name such as shop/data-yesterday",
        ));
    }
    let (point, part) = choose_volume(call, state, wanted).await?;
    select::may_change_data(call, &name, &part.users)?;
    check_unused(state, &name)?;
    let agent = match &wanted.to {
        Some(to) => agent_named(state, to)?,
        None => agent_beside(state, &point, &part).ok_or_else(|| {
            conflict(
                "the volume's agent is not connected".to_owned(),
                "choose an agent with --to",
            )
        })?,
    };
    let result = VolumeRestore::of_point(
        point.describe(state),
        point.as_snapshot(state),
        state.agent_label(agent),
    );
    if wanted.dry_run {
        return Ok(reply::json(StatusCode::OK, &result));
    }
    let created = clock::calendar().as_nanos().unsigned_abs();
    let volume = OwnedVolume {
        terms: named::terms(&name, created).into(),
        owner: VolumeOwner {
            service: name.clone(),
            index: None,
            users: part.users.clone(),
        },
    };
    let body = open_archive(call, &point, &part)
        .await?
        .stream(None)
        .await?;
    let installed = super::copier(call).import((agent, &volume), body).await;
    count("import", &installed);
    installed.map_err(|it| it.reply())?;
    let command = transfers::add_volume(name, agent, created, part.users);
    done(&call.master.ask(Request::ChangeServices(command)).await)?;
    Ok(reply::json(StatusCode::OK, &result))
}

fn check_unused(state: &State, name: &str) -> Result<(), Box<Reply>> {
    let named = &state.services.volumes.named;
    let is_taken = named.get(name).is_some()
        || state.all_volume_users().contains_key(name)
        || service(state, name).is_some();
    if is_taken {
        Err(conflict(
            format!("the name {name} is in use"),
            "give --into a new name",
        ))
    } else if named.is_full() {
        Err(conflict(
            "the cluster has reached its limit of named volumes".to_owned(),
            "run `shoal volumes remove`",
        ))
    } else {
        Ok(())
    }
}

/// The agent of the original volume, or else that of the snapshot.
fn agent_beside(state: &State, point: &Point, part: &Part) -> Option<AgentId> {
    let own = state
        .services
        .volumes
        .agent_of(&Subject::parse(&part.subject));
    let holder = point.repository.is_none().then(|| point.record.agent());
    own.into_iter()
        .chain(holder)
        .find(|it| state.has_session(*it))
}
