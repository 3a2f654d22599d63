//! Restore points: lists snapshots and off-site backups together, and selects one by its id, a time or an age.

use std::collections::BTreeSet;
use std::io;

use http::StatusCode;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use shoal_api::units;
use shoal_builtin::services::transfers::Subject;
use shoal_controllers::offsite::{IMAGES, ItemRecord, LEDGER, TargetRecord, groups};
use shoal_http::reply::{self, Reply};
use shoal_master::State;
use shoal_v1::volumes::{
    RestorePoint, RestorePointList, RestoreVolumes, SnapshotVolume, VolumeSnapshot,
};
use tokio::sync::Semaphore;

use super::super::offsite::session::Session;
use super::super::offsite::{backups, blocking};
use super::super::{Call, Outcome};
use super::records::{Part, SnapshotRecord, is_visible, now};
use super::select::{agent_name, full_name, subjects};
use super::{conflict, invalid, not_found};
use crate::limits::OFFSITE_READERS;

static READERS: Semaphore = Semaphore::const_new(OFFSITE_READERS);

/// A snapshot or an off-site backup.
#[derive(Clone, Debug)]
pub(super) struct Point {
    /// That of a backup has no holder.
    pub record: SnapshotRecord,
    /// The repository, if it is a backup.
    pub repository: Option<String>,
}

/// How a request names a point in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum At {
    Id(String),
    /// The newest point that is not later than this, in seconds since 1970.
    Time(u64),
}

/// The kinds of points that a request considers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Among {
    All,
    /// Only off-site backups, with the number of newest backups to skip. Without that number, a
    /// damaged backup description is an error.
    Backups(Option<usize>),
}

impl Among {
    pub fn of(wanted: &RestoreVolumes) -> Among {
        match wanted.backups_only || wanted.skip_backups.is_some() {
            true => Among::Backups(wanted.skip_backups),
            false => Among::All,
        }
    }
}

impl At {
    /// An empty selector chooses the newest point. A time without an offset is in UTC.
    pub fn parse(text: Option<&str>, now: u64) -> Result<At, Box<Reply>> {
        let Some(text) = text else {
            return Ok(At::Time(u64::MAX));
        };
        if text.len() == 12 && text.bytes().all(|it| it.is_ascii_hexdigit()) {
            return Ok(At::Id(text.to_ascii_lowercase()));
        }
        let age =
            units::duration(text).filter(|_| text.ends_with(|it: char| it.is_ascii_alphabetic()));
        let civil = || {
            Offset::UTC
                .to_timestamp(text.parse::<DateTime>().ok()?)
                .ok()
        };
        let time = || {
            u64::try_from(
                text.parse::<jiff::Timestamp>()
                    .ok()
                    .or_else(civil)?
                    .as_second(),
            )
            .ok()
        };
        let found = age.map(|it| now.saturating_sub(it.as_secs())).or_else(time);
        found.map(At::Time).ok_or_else(|| {
            let hint = "give an id from `shoal volumes restore-points`, a time such as 2027-01-04T12:00, or an age such as 24h";
            invalid(format!("`{text:.100}` is not a point in time"), hint)
        })
    }
}

impl Point {
    pub fn of_snapshot(record: SnapshotRecord) -> Point {
        Point {
            record,
            repository: None,
        }
    }

    pub fn describe(&self, state: &State) -> RestorePoint {
        let (record, is_backup) = (&self.record, self.repository.is_some());
        let volume = |it: &Part| SnapshotVolume {
            name: it.name.clone(),
            index: it.index,
            path: it.path.clone(),
        };
        RestorePoint {
            id: record.id.clone(),
            kind: self.kind().to_owned(),
            volumes: record.parts.iter().map(volume).collect(),
            place: match is_backup {
                true => "off-site".to_owned(),
                false => agent_name(state, record.agent()),
            },
            available: is_backup || record.is_available(state),
            taken: record.taken,
            age_seconds: now().saturating_sub(record.taken),
            size_bytes: record.size_bytes,
        }
    }

    /// The form in which the response to a restore has always described its source.
    pub fn as_snapshot(&self, state: &State) -> VolumeSnapshot {
        let it = self.describe(state);
        VolumeSnapshot {
            id: it.id,
            volumes: it.volumes,
            agent: it.place,
            available: it.available,
            taken: it.taken,
            age_seconds: it.age_seconds,
            size_bytes: it.size_bytes,
            frozen_ms: self.record.frozen_ms,
        }
    }

    pub fn kind(&self) -> &'static str {
        self.repository.as_ref().map_or("snapshot", |_| "backup")
    }
}

/// The volumes that a name selects, including removed ones.
#[derive(Clone, Debug)]
pub(super) struct Scope {
    name: String,
    /// Whether the name also stands for everything below it, as that of a project does.
    is_prefix: bool,
    index: Option<u32>,
    present: Vec<Subject>,
}

impl Scope {
    /// A service or a named volume, by its full name.
    pub fn of(state: &State, name: &str, index: Option<u32>) -> Scope {
        Scope {
            name: name.to_owned(),
            is_prefix: false,
            index,
            present: subjects(state, name),
        }
    }

    fn below(state: &State, name: &str) -> Scope {
        let mut scope = Scope {
            is_prefix: true,
            ..Scope::of(state, name, None)
        };
        let services = state.services.services().map(|it| it.0.as_str());
        let names = services.chain(state.services.volumes.named.iter().map(|it| it.0));
        let own = names.filter(|it| scope.has_name(it));
        scope.present = Vec::from_iter(own.flat_map(|it| subjects(state, it)));
        scope
    }

    fn has_name(&self, name: &str) -> bool {
        let rest = name.strip_prefix(self.name.trim_end_matches('/'));
        rest.is_some_and(|it| it.is_empty() || self.is_prefix && it.starts_with('/'))
    }

    pub fn has(&self, part: &Part) -> bool {
        (self.has_name(&part.name) || self.present.contains(&Subject::parse(&part.subject)))
            && part
                .index
                .zip(self.index)
                .is_none_or(|(own, wanted)| own == wanted)
    }

    /// Whether a point is of the present volumes, if there are any, and not of earlier ones with their names.
    fn is_current(&self, state: &State, point: &Point) -> bool {
        self.present.is_empty()
            || self
                .present
                .iter()
                .any(|it| point.record.is_of_present(state, it))
    }

    /// The repositories of the latest backups of its volumes, or else all. A fleet has one for each site.
    fn repositories(&self, state: &State, target: &TargetRecord) -> BTreeSet<String> {
        let own = groups(state)
            .into_iter()
            .filter(|it| it.1.iter().any(|it| self.present.contains(it)));
        let items = own.filter_map(|it| state.records.get::<ItemRecord>(&it.1[0].key()));
        let mut all = BTreeSet::from_iter(items.map(|it| it.repository));
        all.retain(|it| target.repositories.contains(it));
        if all.is_empty() {
            all.extend(target.repositories.iter().cloned());
        }
        all.retain(|it| ![LEDGER, IMAGES].contains(&it.as_str()));
        all
    }
}

/// The backups that were found, and why the list may lack one.
type Backups = (Vec<Point>, io::Result<()>);

pub(super) async fn list_points(call: &Call<'_>) -> Outcome {
    let state = super::volume_view(call).await?.state;
    let scope = Scope::below(
        &state,
        &full_name(&call.parameter("name").unwrap_or_default()),
    );
    let found = stored_backups(call, &state, &scope).await;
    let (mut all, outcome) = found.unwrap_or_else(|error| (Vec::new(), Err(error)));
    all.extend(snapshots_in(call, &state, &scope));
    all.sort_by_key(|it| it.record.taken);
    let list = RestorePointList {
        restore_points: all.iter().map(|it| it.describe(&state)).collect(),
        incomplete: outcome.err().map(|it| explain(call, &it)),
    };
    Ok(reply::json(StatusCode::OK, &list))
}

/// The error of the target can name the bucket and other sites, which a token with a prefix must not see.
fn explain(call: &Call<'_>, error: &io::Error) -> String {
    match call.sight().prefix() {
        None => format!("cannot read all off-site backups: {error}"),
        Some(_) => {
            "cannot read all off-site backups; `shoal backup verify` shows an admin why".to_owned()
        }
    }
}

fn snapshots_in(call: &Call<'_>, state: &State, scope: &Scope) -> Vec<Point> {
    let (mut all, sight) = (SnapshotRecord::all(state), call.sight());
    all.retain(|it| it.parts.iter().any(|part| scope.has(part)) && is_visible(it, &sight));
    all.into_iter().map(Point::of_snapshot).collect()
}

/// Oldest first within each repository.
async fn stored_backups(call: &Call<'_>, state: &State, scope: &Scope) -> io::Result<Backups> {
    let Some(target) = TargetRecord::of(&state.records) else {
        return Ok((Vec::new(), Ok(())));
    };
    let (names, scope) = (scope.repositories(state, &target), scope.clone());
    let (session, _slot) = (
        Session::new(call.api, call.master).await?,
        READERS.acquire().await,
    );
    let listing = blocking(move || {
        let (mut all, mut outcome) = (Vec::new(), Ok(()));
        for name in names {
            let (found, checked) = backups::list(&session, &name, |it| {
                it.parts.iter().any(|it| scope.has(it))
            })?;
            let repository = Some(name);
            all.extend(found.into_iter().map(|record| Point {
                record,
                repository: repository.clone(),
            }));
            outcome = outcome.and(checked);
        }
        Ok((all, outcome))
    });
    let (mut all, outcome) = listing.await?;
    let sight = call.sight();
    all.retain(|it| is_visible(&it.record, &sight));
    Ok((all, outcome))
}

/// Never falls back to an older point because a newer one cannot be read.
pub(super) async fn choose_point(
    call: &Call<'_>,
    state: &State,
    scope: &Scope,
    at: &At,
    among: Among,
) -> Result<Point, Box<Reply>> {
    let name = &scope.name;
    let hint =
        format!("`shoal volumes restore-points {name}` lists the points, and --at selects one");
    let mut all = match among {
        Among::All => snapshots_in(call, state, scope),
        Among::Backups(_) => Vec::new(),
    };
    let is_wanted = |it: &Point| match at {
        At::Id(id) => it.record.id == *id,
        At::Time(time) => {
            let is_lost = it.repository.is_none() && it.record.is_lost(state);
            it.record.taken <= *time && scope.is_current(state, it) && !is_lost
        }
    };
    let skip = match among {
        Among::Backups(skip) => skip,
        Among::All => None,
    };
    all.retain(is_wanted);
    if all.is_empty() || matches!(at, At::Time(_)) {
        let unread = |error: io::Error| conflict(explain(call, &error), &hint);
        let (mut backups, outcome) = stored_backups(call, state, scope).await.map_err(unread)?;
        if skip.is_none() && matches!(at, At::Time(_)) {
            outcome.map_err(unread)?;
        }
        backups.retain(is_wanted);
        backups.truncate(backups.len().saturating_sub(skip.unwrap_or(0)));
        // Each kind has an order that no clock affects. Only the choice between the two needs the time.
        let newer = backups.pop().filter(|it| {
            all.last()
                .is_none_or(|own| own.record.taken < it.record.taken)
        });
        all.extend(newer);
    }
    let kinds = if among == Among::All {
        "snapshot or backup"
    } else {
        "backup"
    };
    let which = match at {
        At::Id(id) => format!(" {id}"),
        At::Time(u64::MAX) => String::new(),
        At::Time(_) => " from that time or earlier".to_owned(),
    };
    let found = all
        .pop()
        .ok_or_else(|| not_found(format!("{name:.200} has no {kinds}{which}"), &hint))?;
    let RestorePoint {
        id,
        place,
        available,
        ..
    } = found.describe(state);
    match available {
        true => Ok(found),
        false => Err(conflict(
            format!("snapshot {id} is on agent {place}, which is not connected or has lost it"),
            &hint,
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_point_in_time_is_an_id_a_time_or_an_age() {
        let noon = 1_799_064_000;
        let parse = |text| At::parse(Some(text), noon).ok();
        assert_eq!(
            parse("5F0C1D9E77AB"),
            Some(At::Id("5f0c1d9e77ab".to_owned()))
        );
        for (text, age) in [
            ("90m", 5_400),
            ("1d", 86_400),
            ("2027-01-04", 43_200),
            ("2027-01-04 11:00", 3_600),
            ("2027-01-04T12:00:00.000Z", 0),
            ("2027-01-04T12:00+01:00", 3_600),
        ] {
            assert_eq!(parse(text), Some(At::Time(noon - age)), "{text}");
        }
        for text in ["", "24", "yesterday", "5f0c1d9e", "1969-01-01"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
