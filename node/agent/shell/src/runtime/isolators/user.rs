//! Looks up the host's users and groups as the system does.
//!
//! Lookups run `getent`, which consults every source in `nsswitch.conf`. Unlike a call into the C library it also works
//! from a static binary, and it can be killed when a directory hangs. A host without `getent` has only its files.
//! Every lookup can block for seconds, so call it on a blocking thread.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::process::Command;
use std::sync::Mutex;
use std::time::{Duration, Instant};
use std::{fs, io};

use shoal_host::cancel::Cancel;
use shoal_keeper::protocol::Identity;

use crate::limits;
use crate::lock::lock;
use crate::runtime::network::finish_within;

/// The group of a uid that has no entry: `nogroup`, which owns no files.
const NO_GROUP: u32 = 65534;
/// The exit code of `getent` for an unknown key.
const NOT_FOUND: i32 = 2;

/// Why a user could not be resolved.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LookupError {
    /// No source knows the name.
    #[error("this machine has no {kind} '{name}': create it, or use a numeric id")]
    Unknown {
        /// `user` or `group`.
        kind: &'static str,
        name: String,
    },
    /// `getent` failed or timed out.
    #[error("`getent {query}` {problem}: check the sources in /etc/nsswitch.conf")]
    Unavailable {
        /// Its arguments.
        query: String,
        problem: String,
    },
}

type Found = Result<Identity, LookupError>;

/// Resolves `USER[:GROUP]`, each a name or a number. As in Docker, a `GROUP` replaces all groups of the user.
///
/// # Errors
/// [`LookupError`].
pub fn find(spec: &str) -> Found {
    static RECENT: Mutex<BTreeMap<String, (Instant, Found)>> = Mutex::new(BTreeMap::new());
    let recent = || {
        let mut recent = lock(&RECENT);
        recent.retain(|_, (at, _)| at.elapsed() < limits::USER_CACHE_TIME);
        recent
    };
    if let Some((_, found)) = recent().get(spec) {
        return found.clone();
    }
    let found = Directory::system(limits::USER_LOOKUP_TIME).resolve(spec);
    // A timeout is cached too, so that a batch of tasks waits only once.
    let mut recent = recent();
    if !matches!(found, Err(LookupError::Unknown { .. })) && recent.len() < limits::USERS_CACHED {
        recent.insert(spec.to_owned(), (Instant::now(), found.clone()));
    }
    found
}

/// The `default_user` for a new node on this host: the package's `shoal-task`, or else `nobody`. `None` unless this
/// process is root, because only root can switch users.
pub fn suggest_default() -> Option<&'static str> {
    if !rustix::process::getuid().is_root() {
        return None;
    }
    let is_usable = |name: &&str| find(name).is_ok_and(|found| found.uid != 0);
    let known = ["shoal-task", "nobody"].into_iter().find(is_usable);
    // The ids of `nobody` need no entry in the user database.
    Some(known.unwrap_or("65534:65534"))
}

/// The user and group databases. Source of their formats: passwd(5), group(5).
#[derive(Debug)]
struct Directory<'a> {
    getent: &'a str,
    /// The directory of the files `passwd` and `group`.
    etc: &'a str,
    deadline: Instant,
}

impl Directory<'_> {
    fn system(timeout: Duration) -> Directory<'static> {
        Directory {
            getent: "getent",
            etc: "/etc",
            deadline: Instant::now() + timeout,
        }
    }

    fn resolve(&self, spec: &str) -> Found {
        let (user, group) = spec.split_once(':').unwrap_or((spec, ""));
        let unknown = |kind, name: &str| LookupError::Unknown {
            kind,
            name: name.to_owned(),
        };
        let entry = match (id(user), id(group)) {
            (Some(_), Some(_)) => None,
            _ => self.entry("passwd", user)?,
        };
        let number = |entry: &Option<String>, at| id(field(entry.as_deref()?, at));
        let uid = id(user).or(number(&entry, 2));
        let uid = uid.ok_or_else(|| unknown("user", user))?;
        let gid = match (group, id(group)) {
            ("", _) => number(&entry, 3).unwrap_or(NO_GROUP),
            (_, Some(gid)) => gid,
            (name, None) => {
                number(&self.entry("group", name)?, 2).ok_or_else(|| unknown("group", name))?
            }
        };
        let mut groups = vec![gid];
        if let Some(entry) = entry.filter(|_| group.is_empty()) {
            let mut others = self.memberships(field(&entry, 0))?;
            others.sort_unstable();
            others.dedup();
            groups.extend(others.into_iter().filter(|other| *other != gid));
        }
        Ok(Identity { uid, gid, groups })
    }

    /// The line of a database for a name or an id.
    fn entry(&self, database: &str, key: &str) -> Result<Option<String>, LookupError> {
        // `getent` would read `+0` and `4294967296` as uid 0.
        let digits = key.trim_start().trim_start_matches(['+', '-']);
        let is_bad_number = id(key).is_none() && digits.bytes().all(|byte| byte.is_ascii_digit());
        if is_bad_number || key.starts_with('-') || key.contains('\0') {
            return Ok(None);
        }
        if let Some(output) = self.getent(database, key)? {
            return Ok(output.lines().next().map(str::to_owned));
        }
        let at = if id(key).is_some() { 2 } else { 0 };
        let file = self.file(database);
        Ok(file
            .lines()
            .find(|line| field(line, at) == key)
            .map(str::to_owned))
    }

    /// The supplementary groups of a user.
    fn memberships(&self, user: &str) -> Result<Vec<u32>, LookupError> {
        let output = self.getent("initgroups", user)?;
        if let Some(groups) = output.as_ref().and_then(|output| output.strip_prefix(user)) {
            return Ok(groups.split_whitespace().filter_map(id).collect());
        }
        let file = self.file("group");
        let has_user = |line: &&str| field(line, 3).split(',').any(|member| member == user);
        let groups = file.lines().filter(has_user);
        Ok(groups.filter_map(|line| id(field(line, 2))).collect())
    }

    /// The output of `getent`, which is empty for an unknown key. `None` if the host lacks the program, or the program
    /// lacks the database, as musl's does `initgroups`.
    fn getent(&self, database: &str, key: &str) -> Result<Option<String>, LookupError> {
        let unavailable = |problem: String| LookupError::Unavailable {
            query: format!("{database} {key}"),
            problem,
        };
        let left = self.deadline.saturating_duration_since(Instant::now());
        let mut command = Command::new(self.getent);
        let output =
            match finish_within(command.args([database, key]), b"", left, &Cancel::default()) {
                Ok(output) => output,
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
                Err(error) => return Err(unavailable(format!("cannot be started ({error})"))),
            };
        match output.status.code() {
            Some(0 | NOT_FOUND) => Ok(Some(String::from_utf8_lossy(&output.stdout).into_owned())),
            Some(1) => Ok(None),
            None if Instant::now() >= self.deadline => Err(unavailable("timed out".to_owned())),
            _ => Err(unavailable(format!("failed ({})", output.status))),
        }
    }

    fn file(&self, database: &str) -> String {
        let bytes = fs::read(format!("{}/{database}", self.etc)).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }
}

fn field(line: &str, at: usize) -> &str {
    line.split(':').nth(at).unwrap_or_default()
}

/// Parses a uid or a gid. To `setresuid` the largest number means "unchanged", so it is not an id.
fn id(text: &str) -> Option<u32> {
    let number = text.parse().ok().filter(|_| !text.starts_with('+'));
    number.filter(|number| *number != u32::MAX)
}

/// The names of the owners in one directory listing.
#[derive(Debug)]
pub struct Names {
    directory: Directory<'static>,
    known: RefCell<BTreeMap<(&'static str, u32), String>>,
}

impl Names {
    /// Reads the host's files. Other ids are looked up on demand, for at most [`limits::OWNER_LOOKUP_TIME`] in all.
    pub fn read() -> Names {
        let directory = Directory::system(limits::OWNER_LOOKUP_TIME);
        let mut known = BTreeMap::new();
        for database in ["passwd", "group"] {
            let file = directory.file(database);
            let named = |line| Some(((database, id(field(line, 2))?), field(line, 0).to_owned()));
            known.extend(file.lines().rev().filter_map(named));
        }
        let known = RefCell::new(known);
        Names { directory, known }
    }

    /// The name of a user, or else the uid.
    pub fn user(&self, uid: u32) -> String {
        self.name("passwd", uid)
    }

    /// The name of a group, or else the gid.
    pub fn group(&self, gid: u32) -> String {
        self.name("group", gid)
    }

    fn name(&self, database: &'static str, id: u32) -> String {
        let look_up = || {
            let (key, has_time) = (id.to_string(), Instant::now() < self.directory.deadline);
            match has_time.then(|| self.directory.entry(database, &key)) {
                Some(Ok(Some(entry))) => field(&entry, 0).to_owned(),
                _ => key,
            }
        };
        let mut known = self.known.borrow_mut();
        known.entry((database, id)).or_insert_with(look_up).clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A directory service with a user that the files lack, and one whose lookup hangs.
    const GETENT: &str = r#"#!/bin/sh
case "$1 $2" in
  "passwd Ann Lee" | "passwd 7001") printf 'Ann Lee:*:7001:513:Ren\351e:/srv/ann:/bin/sh\n' ;;
  "initgroups Ann Lee") echo "Ann Lee               9002 513 9001" ;;
  "group staff") echo "staff:*:9001:" ;;
  "passwd slow") exec sleep 1000 ;;
  *) exit 2 ;;
esac
"#;

    fn ids(directory: &Directory<'_>, spec: &str) -> Result<(u32, u32, Vec<u32>), String> {
        let found = directory.resolve(spec).map_err(|error| error.to_string())?;
        Ok((found.uid, found.gid, found.groups))
    }

    #[test]
    fn users_come_from_the_name_service() {
        let place = tempfile::tempdir().unwrap();
        let getent = format!("{}/getent", place.path().display());
        // A file that this process wrote could still be open in the child of another test, and so not be executable.
        let mut install = Command::new("sh");
        install.args([
            "-c",
            r#"printf %s "$1" > "$0" && chmod +x "$0""#,
            &getent,
            GETENT,
        ]);
        assert!(install.status().unwrap().success());
        let within = |timeout| Directory {
            getent: &getent,
            ..Directory::system(timeout)
        };
        let directory = within(Duration::from_secs(600));
        for (spec, expected) in [
            ("Ann Lee", (7001, 513, vec![513, 9001, 9002])),
            ("7001", (7001, 513, vec![513, 9001, 9002])),
            ("Ann Lee:staff", (7001, 9001, vec![9001])),
            ("12:34", (12, 34, vec![34])),
            ("4242", (4242, NO_GROUP, vec![NO_GROUP])),
        ] {
            assert_eq!(ids(&directory, spec), Ok(expected), "{spec}");
        }
        assert!(
            ids(&directory, "bob")
                .unwrap_err()
                .contains("no user 'bob'")
        );
        assert!(
            ids(&directory, "7001:ops")
                .unwrap_err()
                .contains("no group 'ops'")
        );
        let why = ids(&within(Duration::from_millis(20)), "slow").unwrap_err();
        assert!(why.starts_with("`getent passwd slow` timed out"), "{why}");
    }

    #[test]
    fn without_getent_the_files_are_read_whatever_their_encoding() {
        let etc = tempfile::tempdir().unwrap();
        let users = b"rene:x:5:5:Ren\xe9:/:/bin/sh\nann:x:1000:100::/:/bin/sh\nbad:x:a\n";
        let groups =
            b"\xe9quipe:x:8:ann\nusers:x:100:ann\naudio:x:29:bob,ann\nvideo:x:44:annette\n";
        fs::write(etc.path().join("passwd"), users).unwrap();
        fs::write(etc.path().join("group"), groups).unwrap();
        let directory = Directory {
            getent: "no-such-program",
            etc: etc.path().to_str().unwrap(),
            deadline: Instant::now(),
        };
        assert_eq!(ids(&directory, "ann"), Ok((1000, 100, vec![100, 8, 29])));
        assert_eq!(ids(&directory, "5:audio"), Ok((5, 29, vec![29])));
        assert!(ids(&directory, "bad").is_err());
    }

    #[test]
    fn a_malformed_number_is_not_root() {
        assert_eq!(find("root").map(|root| root.uid), Ok(0));
        assert_eq!(Names::read().user(0), "root");
        for spec in [
            "+0",
            " 0",
            "-0",
            "4294967295",
            "4294967296",
            ":0",
            "1:4294967295",
            "--help",
        ] {
            assert!(
                matches!(find(spec), Err(LookupError::Unknown { .. })),
                "{spec}"
            );
        }
    }
}
