//! Decides which tasks may use a cached image or layer without asking its source.
//!
//! An image that was pulled without a task's own credentials is open to all tasks, because any task could pull it. The
//! masters decide which tokens may name a loaded image.

use std::fs;

use serde::{Deserialize, Serialize};
use shoal_agent::image::{Digest, ImageName};
use shoal_api::Image;

use crate::layers::{chain_id, name_of};
use crate::{Images, Record, digest_of, limits};

/// The part of an image's file that restricts it to certain credentials.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Access {
    /// The digests of the credentials that the registry has accepted, the newest first. Empty if the image is open.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    logins: Vec<Digest>,
}

impl Access {
    /// Whether the request may use the cached image.
    pub(crate) fn admits(&self, wanted: &Image) -> bool {
        self.logins.is_empty() || login_of(wanted).is_some_and(|it| self.logins.contains(&it))
    }
}

/// The digest of a task's own credentials.
pub(crate) fn login_of(wanted: &Image) -> Option<Digest> {
    wanted.login.as_deref().map(digest_of)
}

impl Images {
    /// The record of a cached image and its access, from one read, because another pull can replace the file.
    pub(crate) fn record_with_access(&self, name: &ImageName) -> Option<(Record, Access)> {
        let text = fs::read(self.record_path(name)).ok()?;
        let record = serde_json::from_slice(&text).ok()?;
        Some((record, serde_json::from_slice(&text).ok()?))
    }

    /// The access to an image after a pull with `login`. Earlier access lasts while the content is the same.
    pub(crate) fn access_after(
        &self,
        name: &ImageName,
        new: &Record,
        login: Option<Digest>,
    ) -> Access {
        let Some(login) = login else {
            return Access::default();
        };
        match self.record_with_access(name) {
            Some((old, mut access)) if old == *new => {
                if !access.logins.is_empty() && !access.logins.contains(&login) {
                    access.logins.insert(0, login);
                    access.logins.truncate(limits::IMAGE_LOGINS);
                }
                access
            }
            Some(_) | None => Access {
                logins: vec![login],
            },
        }
    }

    /// The id under which a layer is stored. Any configuration can name any digest, so the id of a private layer also
    /// covers its `scope`: what its source has proved access to. A private image still uses the open layers that are here.
    pub(crate) fn stored_id(
        &self,
        parent: Option<&Digest>,
        plain: &Digest,
        scope: Option<&str>,
        first: Option<u32>,
    ) -> Digest {
        let open = chain_id(parent, plain);
        let Some(scope) = scope else {
            return open;
        };
        // `chain_id` hashes no text of this form, so a configuration cannot name the result.
        let own = digest_of(format!("private {scope} {open}").as_bytes());
        let is_here = |id: &Digest| self.layers.path(&name_of(id, first)).is_dir();
        match !is_here(&own) && is_here(&open) {
            true => open,
            false => own,
        }
    }
}
