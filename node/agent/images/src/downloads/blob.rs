//! The identity of a download.

use serde::{Deserialize, Serialize};
use shoal_agent::image::Digest;

use crate::sum::digest_of;

/// The kinds have separate names, so that content of one kind cannot pose as another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    Layer,
    Manifest,
    File,
    Delivered,
}

/// Something to download. It is shared within a site only if it has a digest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Blob {
    pub(super) kind: Kind,
    pub(super) id: Digest,
    pub(super) digest: Option<Digest>,
    pub(super) size: Option<u64>,
}

impl Blob {
    /// The id covers `source`, because the knowledge of a digest must not give access to the content.
    pub(crate) fn new(
        kind: Kind,
        source: &impl Serialize,
        digest: Option<&Digest>,
        size: Option<u64>,
    ) -> Blob {
        let id = digest_of(&serde_json::to_vec(&(source, digest)).expect("it is plain data"));
        Blob {
            kind,
            id,
            digest: digest.cloned(),
            size,
        }
    }

    /// A blob that masters deliver.
    pub fn delivered(digest: &Digest, size: Option<u64>) -> Blob {
        Blob {
            kind: Kind::Delivered,
            id: digest.clone(),
            digest: Some(digest.clone()),
            size,
        }
    }

    /// The name of its file.
    pub(crate) fn name(&self) -> String {
        format!("{}{}", self.kind.prefix(), self.id.hexadecimal())
    }
}

impl Kind {
    pub(super) fn prefix(self) -> &'static str {
        match self {
            Kind::Layer => "layer-",
            Kind::Manifest => "manifest-",
            Kind::File => "file-",
            Kind::Delivered => "delivered-",
        }
    }
}
