//! Fuzz targets for the journal and the socket protocol.
//!
//! Each returns whether the input was accepted, and panics if an invariant is violated.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::protocol::{
    Answer, Body, Capabilities, Confinement, End, Failure, Fixture, Frames, Group, Identity, Limit,
    Mount, OwnNetwork, Part, Place, Request, Root, Seclusion, Spec, State, Task, frame,
};
use crate::sys::procfs::BootId;
use crate::tasks::journal::{MAGIC, Record, encode, read_records};

/// Reads a journal twice: unchanged, and with its checksums corrected.
pub fn journal(input: &[u8]) -> bool {
    let raw = one_journal(input);
    let mut corrected = input.to_vec();
    let mut at = MAGIC.len();
    while let Some(record) = corrected.get_mut(at..)
        && record.len() >= 8
    {
        let length = u32::from_le_bytes(record[..4].try_into().expect("four bytes")) as usize;
        let Some(body) = record.get(8..length.saturating_add(8)) else {
            break;
        };
        let sum = crc32fast::hash(body).to_le_bytes();
        record[4..8].copy_from_slice(&sum);
        at += 8 + length;
    }
    one_journal(&corrected) || raw
}

fn one_journal(bytes: &[u8]) -> bool {
    if !bytes.starts_with(MAGIC) {
        return false;
    }
    let (records, end) = read_records(bytes);
    assert!(end <= bytes.len(), "the records end inside the file");
    let mut written = MAGIC.to_vec();
    records
        .iter()
        .for_each(|record| written.extend(encode(record)));
    let (again, _) = read_records(&written);
    assert_eq!(again, records, "records round-trip");
    !records.is_empty()
}

/// The seed corpus for [`journal`].
pub fn journals() -> Vec<Vec<u8>> {
    let key = || "task-1".to_owned();
    let records = [
        Record::Intended { key: key() },
        Record::Started {
            key: key(),
            pid: 4_000_000,
            started: 99,
            boot: BootId(1 << 80),
            at: 1_700_000_000_000_000_000,
        },
        Record::Ended {
            key: key(),
            end: End::Signal(9),
            at: -1,
        },
        Record::NotStarted {
            key: key(),
            failure: Failure::Exec("no such file".to_owned()),
            at: 3,
        },
        Record::Forgotten { key: key() },
        Record::Grouped {
            key: key(),
            folders: vec!["/nowhere/shoal/1".to_owned()],
        },
    ];
    let mut bytes = MAGIC.to_vec();
    records
        .iter()
        .for_each(|record| bytes.extend(encode(record)));
    vec![bytes]
}

/// Decodes a stream as requests and as responses.
pub fn socket(input: &[u8]) -> bool {
    let requests = one_side::<Request>(input);
    one_side::<Answer>(input) || requests
}

fn one_side<T: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>(input: &[u8]) -> bool {
    let whole = messages::<T>(&[input]);
    let pieces: Vec<&[u8]> = input.chunks(7).collect();
    assert_eq!(messages::<T>(&pieces), whole, "chunking has no effect");
    for message in &whole {
        let written = frame(message).expect("a decoded message fits in a frame");
        let again = messages::<T>(&[&written]);
        assert_eq!(
            again[..],
            std::slice::from_ref(message)[..],
            "messages round-trip"
        );
    }
    !whole.is_empty()
}

fn messages<T: DeserializeOwned>(pieces: &[&[u8]]) -> Vec<T> {
    let mut frames = Frames::default();
    let mut found = Vec::new();
    for piece in pieces {
        frames.push(piece);
        loop {
            match frames.take() {
                Ok(Some(message)) => found.push(message),
                Ok(None) => break,
                Err(_) => return found,
            }
        }
    }
    found
}

/// Sets every field.
fn confinement() -> Confinement {
    Confinement {
        groups: vec![Group {
            folder: "/nowhere/shoal/1".to_owned(),
            around: Vec::new(),
            values: vec![("pids.max".to_owned(), "7".to_owned())],
            later: Vec::new(),
        }],
        no_new_privileges: true,
        limits: vec![Limit {
            resource: 7,
            soft: 1,
            hard: 2,
        }],
        private: Some(vec![Mount {
            source: "proc".to_owned(),
            target: "/proc".to_owned(),
            kind: "proc".to_owned(),
            flags: 14,
            options: String::new(),
        }]),
    }
}

/// Sets every field.
fn seclusion() -> Seclusion {
    Seclusion {
        capabilities: Some(Capabilities {
            bounding: 1 << 10,
            effective: Some(0),
        }),
        writes: Some(vec![
            Place::Folder("/nowhere".to_owned()),
            Place::File("/dev/null".to_owned()),
        ]),
        filter: vec![0x0006_0000_7fff_0000],
        fixtures: vec![
            Fixture::Memory {
                target: "/nowhere".to_owned(),
                options: vec![("size".to_owned(), "9".to_owned())],
            },
            Fixture::File {
                path: "/nowhere/a".to_owned(),
                bytes: vec![7],
                owner: Some((1, 1)),
            },
            Fixture::Bind {
                source: "/nowhere/a".to_owned(),
                target: "/nowhere/b".to_owned(),
                read_only: true,
            },
        ],
        no_network: true,
        users: Some(1 << 30),
        root: Some(root()),
        network: Some(OwnNetwork {
            space: "/nowhere".to_owned(),
            hostname: "nobody".to_owned(),
        }),
    }
}

fn root() -> Root {
    let path = || "nowhere".to_owned();
    Root {
        folder: "/nowhere".to_owned(),
        layers: 2,
        owner: 1 << 30,
        parts: vec![
            Part::Bind {
                source: "/nowhere".to_owned(),
                target: path(),
                is_folder: true,
                read_only: false,
            },
            Part::System {
                kind: "tmpfs".to_owned(),
                target: path(),
                options: vec![("mode".to_owned(), "755".to_owned())],
                flags: 6,
            },
            Part::Link {
                path: path(),
                to: path(),
            },
            Part::Folder {
                path: path(),
                mode: 0o1777,
            },
            Part::Fixed { path: path() },
            Part::Hidden { path: path() },
            Part::ReadOnly {
                except: vec![path()],
            },
        ],
    }
}

fn spec() -> Spec {
    Spec {
        program: "/bin/sh".to_owned(),
        arguments: vec!["sh".to_owned(), "-c".to_owned(), "true".to_owned()],
        environment: vec![("A".to_owned(), "b".to_owned())],
        directory: "/".to_owned(),
        stdout: "/dev/null".to_owned(),
        stderr: "/dev/null".to_owned(),
        identity: Some(Identity {
            uid: 1000,
            gid: 1000,
            groups: vec![27],
        }),
        umask: 0o22,
    }
}

/// The seed corpus for [`socket`].
pub fn sockets() -> Vec<Vec<u8>> {
    let key = || "task-1".to_owned();
    let spec = spec();
    let requests = [
        Request::Hello { version: 1 },
        Request::Spawn {
            key: key(),
            spec: Box::new(spec.clone()),
        },
        Request::Signal {
            key: key(),
            signal: 15,
        },
        Request::List,
        Request::Forget { key: key() },
        Request::Shutdown { grace_ms: 5_000 },
        Request::Confine {
            key: key(),
            spec: Box::new(spec.clone()),
            confinement: confinement(),
        },
        Request::Seclude {
            key: key(),
            spec: Box::new(spec),
            confinement: confinement(),
            seclusion: Box::new(seclusion()),
        },
        Request::Stack {
            folder: "/images/new/7".to_owned(),
            layers: 2,
        },
        Request::Upgrade {
            program: "/nowhere/shoal".to_owned(),
        },
    ];
    let task = |state| Task { key: key(), state };
    let responses = [
        Body::Hello {
            version: 1,
            pid: 7,
            stopping: false,
        },
        Body::Tasks(vec![
            task(State::Running { pid: 8, since: 1 }),
            task(State::Ended {
                end: End::Code(3),
                at: 2,
            }),
            task(State::Ended {
                end: End::OutOfMemory { limit: 9, used: 9 },
                at: 3,
            }),
        ]),
        Body::Refused("no".to_owned()),
    ];
    let responses = responses.map(|body| Answer { request: 1, body });
    vec![
        requests.iter().flat_map(framed).collect(),
        responses.iter().flat_map(framed).collect(),
    ]
}

fn framed<T: Serialize>(message: &T) -> Vec<u8> {
    frame(message).expect("it is short")
}
