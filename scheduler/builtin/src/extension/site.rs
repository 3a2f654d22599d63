//! The keys `site`, `standby` and `takeover_after`, and the constraint that a site implies.
//!
//! Implied settings are derived whenever a definition is read and are never stored in it, so no client can remove them.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::extension::Extension;
use shoal_api::service::{Constraint, Field, Rule};
use shoal_api::site::SitePolicy;

use super::Invalid;
use crate::limits::{SITE_NAME_BYTES, SITE_STANDBYS, TAKEOVER_AFTER, TAKEOVER_MAX, TAKEOVER_MIN};

/// The field of the implied constraint. Unlike the attribute `site`, it also selects agents in remote regions.
pub const FIELD: &str = "@site";

/// The constraint that keeps work in a site.
pub fn constraint(site: &str) -> Constraint {
    Constraint {
        field: Field::Attribute(Arc::from(FIELD)),
        rule: Rule::Is(Arc::from(site)),
    }
}

/// The site that an extension declares.
///
/// # Errors
/// A value is out of range, or a key needs `site`.
pub fn policy(extension: &Extension) -> Result<Option<SitePolicy>, Invalid> {
    let takeover_after = extension.takeover_after_ms.map(Duration::from_millis);
    let Some(site) = &extension.site else {
        let key = match (extension.standby, takeover_after) {
            (None, None) => return Ok(None),
            (Some(_), _) => "standby",
            (None, Some(_)) => "takeover_after",
        };
        return Err(Invalid::new(
            key,
            "needs `site`, such as site = \"shop-17\"",
        ));
    };
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let is_valid = site.starts_with(|c: char| c.is_ascii_alphanumeric())
        && site.len() <= SITE_NAME_BYTES
        && site.chars().all(is_plain);
    if !is_valid {
        let why = format!(
            "invalid site name: use at most {SITE_NAME_BYTES} letters, digits, `.`, `_` and `-`, and start with a \
             letter or a digit"
        );
        return Err(Invalid::new("site", why));
    }
    let standby = extension.standby.unwrap_or(0);
    if standby > SITE_STANDBYS {
        let why = format!("must be at most {SITE_STANDBYS}");
        return Err(Invalid::new("standby", why));
    }
    let takeover_after = takeover_after.unwrap_or(TAKEOVER_AFTER);
    check_takeover(takeover_after).map_err(|why| Invalid::new("takeover_after", why))?;
    Ok(Some(SitePolicy {
        site: Arc::from(site.as_str()),
        standby,
        takeover_after,
    }))
}

/// Checks the range of `takeover_after`.
///
/// # Errors
/// The range.
pub fn check_takeover(after: Duration) -> Result<(), String> {
    let (min, max) = (TAKEOVER_MIN.as_secs(), TAKEOVER_MAX.as_secs() / 3_600);
    match (TAKEOVER_MIN..=TAKEOVER_MAX).contains(&after) {
        true => Ok(()),
        false => Err(format!("must be between {min}s and {max}h")),
    }
}
