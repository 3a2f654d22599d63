//! Decides what a caller may do: its scopes come from Shoal's tokens and settings, and ACLs from ZooKeeper's clients.

use std::net::IpAddr;

use prost::Message;

use crate::{Error, level2, limits, path};

/// A bit of [`Acl::permissions`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// Read the value and the children.
    Read = 1,
    /// Set the value.
    Write = 2,
    /// Create a child.
    Create = 4,
    /// Delete a child.
    Delete = 8,
    /// Set the ACL.
    Admin = 16,
}

/// An entry of a node's access control list.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Acl {
    /// The sum of its [`Permission`]s.
    #[prost(int32, tag = "1")]
    pub permissions: i32,
    /// `world`, `digest`, `ip` or `sasl`.
    #[prost(string, tag = "2")]
    pub scheme: String,
    /// `anyone`, `USER:HASH`, an address with an optional prefix length, or a SASL user.
    #[prost(string, tag = "3")]
    pub id: String,
}

impl Acl {
    /// All permissions.
    pub const ALL: i32 = 31;

    /// The list that gives these permissions to every caller.
    pub fn world(permissions: i32) -> Vec<Acl> {
        let (scheme, id) = ("world".to_owned(), "anyone".to_owned());
        vec![Acl {
            permissions,
            scheme,
            id,
        }]
    }

    /// Whether the newest format level can store it.
    pub fn is_valid(&self) -> bool {
        match self.scheme.as_str() {
            "world" => self.id == "anyone",
            "digest" => self.id.trim_end_matches(':').split(':').count() == 2,
            "ip" => network(&self.id).is_some(),
            "sasl" => !self.id.is_empty(),
            _ => false,
        }
    }

    fn matches(&self, id: &Id) -> bool {
        if self.scheme != "ip" || id.scheme != "ip" {
            return self.scheme == id.scheme && self.id == id.id;
        }
        let both = network(&self.id).zip(network(&id.id));
        both.is_some_and(|((own, bits), (other, _))| (own ^ other).leading_zeros() >= bits)
    }
}

/// An address as IPv6, and the length of its prefix.
fn network(text: &str) -> Option<(u128, u32)> {
    let (address, bits) = text
        .split_once('/')
        .map_or((text, None), |(a, b)| (a, Some(b)));
    let (address, length) = match address.parse().ok()? {
        IpAddr::V4(address) => (address.to_ipv6_mapped(), 32),
        IpAddr::V6(address) => (address, 128),
    };
    let bits: u32 = bits.map_or(Ok(length), str::parse).ok()?;
    (bits <= length).then(|| (address.to_bits(), 128 - length + bits))
}

/// An identity of a caller, which ACLs can name.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Id {
    /// `digest`, `ip` or `sasl`.
    #[prost(string, tag = "1")]
    pub scheme: String,
    /// `USER:HASH`, an address, or a SASL user.
    #[prost(string, tag = "2")]
    pub id: String,
    /// Whether it only matches ACLs, and the scheme `auth` leaves it out. Ignored below format level 3.
    #[prost(bool, tag = "30")]
    pub is_alias: bool,
}

impl Id {
    /// An identity that is not an alias.
    pub fn new(scheme: &str, id: impl Into<String>) -> Id {
        Id {
            scheme: scheme.to_owned(),
            id: id.into(),
            is_alias: false,
        }
    }
}

/// A subtree that a caller may read.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Scope {
    /// Its top node.
    #[prost(string, tag = "1")]
    pub path: String,
    /// Whether the caller may also change it.
    #[prost(bool, tag = "2")]
    pub may_write: bool,
}

/// The identities and permissions of a caller. An operation needs both a scope and the ACL's consent.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Caller {
    /// Its identities.
    #[prost(message, repeated, tag = "1")]
    pub ids: Vec<Id>,
    /// Its subtrees.
    #[prost(message, repeated, tag = "2")]
    pub scopes: Vec<Scope>,
    /// Whether neither scopes nor ACLs restrict it.
    #[prost(bool, tag = "3")]
    pub is_super: bool,
}

impl Caller {
    /// The caller that may do everything.
    pub fn admin() -> Caller {
        Caller {
            is_super: true,
            ..Caller::default()
        }
    }

    /// Whether its scopes let it read this path.
    pub fn may_read(&self, path: &str) -> bool {
        self.is_super
            || path::is_within(path, path::RESERVED)
            || self
                .scopes
                .iter()
                .any(|scope| path::is_within(path, &scope.path))
    }

    /// Whether it may learn that this path exists. Clients check the ancestors of a node before they create it.
    pub fn may_see(&self, path: &str) -> bool {
        self.may_read(path)
            || self
                .scopes
                .iter()
                .any(|scope| path::is_within(&scope.path, path))
    }

    pub(crate) fn may_write(&self, path: &str) -> bool {
        let covers = |scope: &Scope| scope.may_write && path::is_within(path, &scope.path);
        self.is_super || self.scopes.iter().any(covers)
    }

    /// Checks an ACL.
    ///
    /// # Errors
    /// [`Error::NoAuth`].
    pub fn require(&self, acl: &[Acl], permission: Permission) -> Result<(), Error> {
        let mut entries = acl
            .iter()
            .filter(|it| it.permissions & permission as i32 != 0);
        let is_own =
            |entry: &Acl| entry.scheme == "world" || self.ids.iter().any(|id| entry.matches(id));
        (self.is_super || entries.any(is_own))
            .then_some(())
            .ok_or(Error::NoAuth)
    }

    /// The list to store: without duplicates, and with the caller's identities in place of the scheme `auth`.
    pub(crate) fn resolve(&self, given: &[Acl], level: u32) -> Result<Vec<Acl>, Error> {
        let mut acl: Vec<Acl> = Vec::with_capacity(given.len().min(limits::ACL_ENTRIES));
        for entry in given {
            let own = self.ids.iter().filter(|id| level2::is_creator(level, id));
            let entries = match entry.scheme.as_str() {
                "auth" => Vec::from_iter(own.map(|id| Acl {
                    permissions: entry.permissions,
                    scheme: id.scheme.clone(),
                    id: id.id.clone(),
                })),
                _ => Vec::from_iter(level2::is_storable(level, entry).then(|| entry.clone())),
            };
            if entries.is_empty() {
                return Err(Error::InvalidAcl);
            }
            for entry in entries {
                if !acl.contains(&entry) {
                    acl.push(entry);
                }
            }
            if acl.len() > limits::ACL_ENTRIES {
                return Err(Error::InvalidAcl);
            }
        }
        (!acl.is_empty()).then_some(acl).ok_or(Error::InvalidAcl)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(scheme: &str, id: &str) -> Acl {
        Acl {
            permissions: Acl::ALL,
            scheme: scheme.to_owned(),
            id: id.to_owned(),
        }
    }

    #[test]
    fn sasl_and_aliases_take_effect_at_level_3() {
        let alias = Id {
            is_alias: true,
            ..Id::new("digest", "token:old")
        };
        let caller = Caller {
            ids: vec![alias, Id::new("sasl", "ann")],
            ..Caller::default()
        };
        let (old, ann) = (
            vec![entry("digest", "token:old")],
            vec![entry("sasl", "ann")],
        );
        assert_eq!(caller.require(&old, Permission::Write), Ok(()));
        assert_eq!(caller.resolve(&ann, 0), Err(Error::InvalidAcl));
        assert_eq!(caller.resolve(&ann, 3), Ok(ann.clone()));
        assert_eq!(caller.resolve(&[entry("auth", "")], 0), Ok(old));
        assert_eq!(caller.resolve(&[entry("auth", "")], 3), Ok(ann));
    }
}
