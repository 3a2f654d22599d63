//! Validates and authorizes the name of a bundle. Unlike the name of an image, it is a path, so a
//! token's prefix applies to it.

use http::StatusCode;
use shoal_auth::authorize::Caller;
use shoal_http::reply::{self, Reply};

use super::super::allowed;
use crate::limits::FILES_NAME_BYTES;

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
