//! The JSON documents of a repository.

use std::fmt;

use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use crate::crypto::array;

/// The SHA-256 of a blob's plain text, or of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(crate) struct Id(pub [u8; 32]);

impl Id {
    pub fn of(bytes: &[u8]) -> Id {
        Id(array(digest(&SHA256, bytes).as_ref()))
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl From<Id> for String {
    fn from(id: Id) -> String {
        id.to_string()
    }
}

impl TryFrom<String> for Id {
    type Error = hex::FromHexError;

    fn try_from(text: String) -> Result<Id, Self::Error> {
        hex::FromHex::from_hex(text).map(Id)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Kind {
    Data = 0,
    Tree = 1,
}

/// A blob's position in its pack.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Blob {
    pub id: Id,
    #[serde(rename = "type")]
    pub kind: Kind,
    pub offset: usize,
    pub length: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uncompressed_length: Option<usize>,
}

impl Blob {
    pub fn key(&self) -> (Kind, Id) {
        (self.kind, self.id)
    }

    pub fn end(&self) -> usize {
        self.offset + self.length
    }

    pub fn size(&self) -> u64 {
        self.uncompressed_length
            .unwrap_or(self.length.saturating_sub(32)) as u64
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Index {
    pub packs: Vec<IndexedPack>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct IndexedPack {
    pub id: Id,
    pub blobs: Vec<Blob>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Tree {
    pub nodes: Vec<File>,
}

/// A [`Tree`] as Shoal writes it. Restic restores its files with these times.
#[derive(Serialize)]
pub(crate) struct DatedTree<'a> {
    pub nodes: Vec<DatedFile<'a>>,
}

#[derive(Serialize)]
pub(crate) struct DatedFile<'a> {
    #[serde(flatten)]
    pub file: &'a File,
    pub mtime: &'a str,
    pub atime: &'a str,
    pub ctime: &'a str,
}

/// The blobs that any tree refers to. Those of restic also have directories and links.
#[derive(Deserialize)]
pub(crate) struct TreeReferences {
    pub nodes: Vec<NodeReferences>,
}

#[derive(Deserialize)]
pub(crate) struct NodeReferences {
    pub content: Option<Vec<Id>>,
    pub subtree: Option<Id>,
}

/// One file of a backup. There are no directories.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct File {
    /// It contains no slash.
    pub name: String,
    /// In bytes.
    pub size: u64,
    #[serde(rename = "type")]
    kind: String,
    mode: u32,
    pub(crate) content: Vec<Id>,
}

impl File {
    pub(crate) fn new(name: String) -> File {
        File {
            name,
            size: 0,
            kind: "file".to_owned(),
            mode: 0o600,
            content: Vec::new(),
        }
    }
}

/// What restic calls a snapshot.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Backup {
    /// Backups of one series count toward one retention limit. Restic shows it as the host.
    #[serde(rename = "hostname")]
    pub series: String,
    /// The caller's description.
    #[serde(rename = "shoal_note")]
    pub note: Vec<u8>,
    /// Orders the backups of a repository, whatever the clocks say.
    #[serde(rename = "shoal_sequence")]
    pub(crate) sequence: u64,
    pub(crate) time: String,
    pub(crate) tree: Id,
    pub(crate) paths: Vec<String>,
}
