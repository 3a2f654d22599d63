//! What distinguishes bundles from other loaded images: a prefix covers their names, and unused ones are removed.

use std::collections::BTreeSet;

use http::StatusCode;
use shoal_api::FormatLevel;
use shoal_auth::authorize::Caller;
use shoal_http::reply::{self, Reply};

use super::super::allowed;
use super::Users;
use super::records::ImageRecord;
use crate::limits::{BUNDLE_GRACE, FILES_NAME_BYTES};

/// The first level with bundles.
pub(super) const LEVEL: FormatLevel = FormatLevel(4);

/// Checks that a caller may store a bundle under a name.
pub(super) fn check(caller: &Caller, name: &str) -> Result<(), Box<Reply>> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "/._-".contains(c);
    if !name.starts_with('/') || name.len() > FILES_NAME_BYTES || !name.chars().all(is_plain) {
        let why = "the name of a bundle must be a path, such as /shop/assets";
        return Err(Box::new(reply::problem(
            StatusCode::BAD_REQUEST,
            why,
            "",
            "",
        )));
    }
    shoal_auth::audit::request::name_object(name);
    allowed(caller.may_change(name))
}

/// The keys of the bundles to remove. While one version of a name is in use, the others stay for rollbacks.
pub(super) fn unused<'a>(
    all: &'a [(String, ImageRecord)],
    users: &Users,
    now: u64,
) -> Vec<&'a str> {
    let bundles = all.iter().filter(|it| it.1.is_bundle);
    let live = bundles
        .clone()
        .filter(|(_, it)| users.contains_key(&it.id) || now < it.loaded + BUNDLE_GRACE.as_secs());
    let live = BTreeSet::from_iter(live.map(|it| &it.1.name));
    bundles
        .filter(|it| !live.contains(&it.1.name))
        .map(|it| it.0.as_str())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_old_bundles_without_a_used_version_are_removed() {
        let now = BUNDLE_GRACE.as_secs();
        let all = [
            ("previous", "/a", 0),
            ("used", "/a", 0),
            ("unused", "/b", 0),
            ("new", "/c", now),
            ("image", "web:1", 0),
        ];
        let all = all.map(|(id, name, loaded)| {
            let record = ImageRecord {
                name: name.to_owned(),
                id: id.to_owned(),
                loaded,
                is_bundle: id != "image",
                ..ImageRecord::default()
            };
            (id.to_owned(), record)
        });
        let users = Users::from([("used".to_owned(), "/web".to_owned())]);
        assert_eq!(unused(&all, &users, now), ["unused"]);
    }
}
