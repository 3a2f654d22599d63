//! The limits that format level 3 has changed, by [`crate::Write::level`]. Old logs replay through the earlier values.

use shoal_api::Feature;

use crate::limits;

/// Whether the level in a write has a feature.
pub(crate) fn supports(level: u32, feature: Feature) -> bool {
    level >= feature.level().0.into()
}

pub(crate) fn operations(level: u32) -> usize {
    if !supports(level, Feature::Rules3) {
        limits::OPERATIONS
    } else {
        usize::MAX
    }
}

pub(crate) fn result_bytes(level: u32) -> usize {
    if !supports(level, Feature::Rules3) {
        usize::MAX
    } else {
        limits::RESULT_BYTES
    }
}

pub(crate) fn value_bytes(level: u32) -> usize {
    if !supports(level, Feature::Rules3) {
        limits::VALUE_BYTES
    } else {
        limits::LARGE_VALUE_BYTES
    }
}

/// Whether the ACL scheme `auth` stands for this identity. Level 2 has neither aliases nor SASL.
pub(crate) fn is_creator(level: u32, id: &crate::Id) -> bool {
    match supports(level, Feature::SaslUsers) {
        false => id.scheme == "digest",
        true => matches!(id.scheme.as_str(), "digest" | "sasl") && !id.is_alias,
    }
}

/// Whether an ACL may contain this entry.
pub(crate) fn is_storable(level: u32, entry: &crate::Acl) -> bool {
    entry.is_valid() && (supports(level, Feature::SaslUsers) || entry.scheme != "sasl")
}
