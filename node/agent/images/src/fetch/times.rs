//! The modification times of archive entries.

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use rustix::fs::FileType;
use shoal_file_tree::Entry;
use zip::ExtraField;
use zip::read::ZipFile;

use crate::fetch::limits;
use crate::fetch::tree::SandboxWriter;

/// Seconds from 1601, the epoch of NTFS, to 1970.
const NTFS_EPOCH: i64 = 11_644_473_600;

/// Sets the times of extracted entries. Directories wait for [`Times::flush`], because filling one changes its time.
#[derive(Debug, Default)]
pub struct Times {
    directories: Vec<(PathBuf, Timestamp)>,
    /// The memory that `directories` takes.
    bytes: usize,
}

impl Times {
    /// Records the time of an entry that has been extracted. The sandbox itself keeps its time.
    pub fn set(
        &mut self,
        tree: &SandboxWriter<'_>,
        name: &Path,
        time: Option<Timestamp>,
    ) -> io::Result<()> {
        let Some(time) = time.filter(|_| name.file_name().is_some()) else {
            return Ok(());
        };
        let entry = tree.entry(name)?;
        if entry.kind()? != Some(FileType::Directory) {
            return touch(&entry, time);
        }
        let path = name.to_owned();
        self.bytes += path.capacity() + size_of::<(PathBuf, Timestamp)>();
        self.directories.push((path, time));
        match self.bytes > limits::DIRECTORY_TIMES_BYTES {
            true => self.flush(tree),
            false => Ok(()),
        }
    }

    /// Sets the times of the directories so far.
    pub fn flush(&mut self, tree: &SandboxWriter<'_>) -> io::Result<()> {
        let directories = std::mem::take(self).directories;
        (directories.iter()).try_for_each(|(path, time)| touch(&tree.entry(path)?, *time))
    }
}

fn touch(entry: &Entry, time: Timestamp) -> io::Result<()> {
    let nanoseconds = time.subsec_nanosecond();
    let seconds = time.as_second() - i64::from(nanoseconds < 0);
    let time = (seconds, nanoseconds.rem_euclid(1_000_000_000).into());
    entry.set_times(shoal_file_tree::Times::Modified, time)
}

/// The time of a tar entry. A pax record, which may have a fraction, overrides the header.
pub fn of_tar(entry: &mut tar::Entry<'_, impl Read>) -> Option<Timestamp> {
    let header = entry.header().mtime().ok();
    let mut records = entry.pax_extensions().ok().flatten().into_iter().flatten();
    let exact = records.find_map(|record| {
        let record = record.ok().filter(|record| record.key() == Ok("mtime"))?;
        let text = record.value().ok()?;
        let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
        let nanoseconds = format!("{seconds}{fraction:0<9.9}").parse::<i128>().ok()?;
        let seconds = i64::try_from(nanoseconds / 1_000_000_000).ok()?;
        Timestamp::new(seconds, (nanoseconds % 1_000_000_000) as i32).ok()
    });
    // A time before 1970 is stored in two's complement.
    exact.or_else(|| Timestamp::from_second(header?.cast_signed()).ok())
}

/// The time of a zip entry. Without an extra field it has only a wall-clock time, which is read in `zone`.
pub fn of_zip(entry: &ZipFile<'_, impl Read>, zone: &TimeZone) -> Option<Timestamp> {
    let exact = entry.extra_data_fields().find_map(|field| match field {
        ExtraField::ExtendedTimestamp(times) => times.mod_time().map(i64::from),
        ExtraField::Ntfs(times) => Some((times.mtime() / 10_000_000).cast_signed() - NTFS_EPOCH),
        _ => None,
    });
    if let Some(seconds) = exact {
        return Timestamp::from_second(seconds).ok();
    }
    let at = entry.last_modified()?;
    let [month, day, hour, minute, second] =
        [at.month(), at.day(), at.hour(), at.minute(), at.second()].map(u8::cast_signed);
    let civil = DateTime::new(at.year().cast_signed(), month, day, hour, minute, second, 0);
    zone.to_timestamp(civil.ok()?).ok()
}

/// The machine's time zone, as `unzip` would use it.
pub fn local_zone() -> TimeZone {
    let variable = std::env::var("TZ").unwrap_or_default();
    let name = variable.trim_start_matches(':');
    let named = TimeZone::get(name).or_else(|_| TimeZone::posix(name)).ok();
    let installed = || TimeZone::tzif("local", &std::fs::read("/etc/localtime").ok()?).ok();
    named.or_else(installed).unwrap_or(TimeZone::UTC)
}
