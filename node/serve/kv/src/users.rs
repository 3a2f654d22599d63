//! The SASL users of the ZooKeeper port.
//!
//! DIGEST-MD5 needs an equivalent of the password on the server, so it cannot use API tokens. Users are encrypted like
//! secrets, but are records of another kind, which no route returns and no task can mount.

use http::StatusCode;
use prost::Message;
use shoal_api::Feature;
use shoal_auth::authorize::Caller;
use shoal_auth::grant::TokenRole;
use shoal_host::clock;
use shoal_http::reply::{self, Reply};
use shoal_kv::path;
use shoal_ledger::records::Record;
use shoal_master::Refused;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_master_shell::records;
use shoal_pki::certificate::to_seconds;
use shoal_pki::{Authority, ClusterKey};
use shoal_serve_core::state::Api;
use shoal_v1::kv_access::{KvUser, KvUserList, NewKvUser};
use shoal_zookeeper::sasl;

use crate::limits::{SASL_NAME_BYTES, SASL_USERS, ZOOKEEPER_CREDENTIAL_BYTES};
use crate::store::{Served, invalid, unanswered};

/// The record's name is the user's.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct User {
    /// [`sasl::verifier`], encrypted with the cluster key.
    #[prost(bytes = "vec", tag = "1")]
    sealed: Vec<u8>,
    #[prost(string, tag = "2")]
    pub role: String,
    #[prost(string, optional, tag = "3")]
    pub prefix: Option<String>,
    /// Seconds since 1970.
    #[prost(int64, tag = "4")]
    created: i64,
}

impl Record for User {
    const KIND: u32 = 47;
}

impl User {
    fn new(key: &ClusterKey, name: &str, request: NewKvUser) -> Result<User, String> {
        let NewKvUser {
            role,
            prefix,
            password,
        } = request;
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-@".contains(c);
        if name.len() > SASL_NAME_BYTES
            || !name.starts_with(char::is_alphanumeric)
            || !name.chars().all(is_plain)
        {
            return Err(format!(
                "a user's name has 1 to {SASL_NAME_BYTES} letters, digits and the characters . _ - @, and starts with a letter or a digit"
            ));
        }
        // Clients disagree about the encoding of other characters.
        if !(1..=ZOOKEEPER_CREDENTIAL_BYTES).contains(&password.len())
            || !password.bytes().all(|it| matches!(it, b' '..=b'~'))
        {
            return Err(format!(
                "a password has 1 to {ZOOKEEPER_CREDENTIAL_BYTES} printable ASCII characters"
            ));
        }
        if !matches!(
            TokenRole::named(&role),
            Some(TokenRole::Viewer | TokenRole::Deployer | TokenRole::Admin)
        ) {
            return Err("a user's role is admin, deployer or viewer".to_owned());
        }
        if prefix
            .as_deref()
            .is_some_and(|it| it == path::ROOT || !path::is_valid(it))
        {
            return Err("a prefix is a path such as /shop; omit it for the whole store".to_owned());
        }
        let mut user = User {
            sealed: Vec::new(),
            role,
            prefix,
            created: to_seconds(clock::calendar()),
        };
        user.sealed = key.seal(&user.context(name), &sasl::verifier(name, &password));
        Ok(user)
    }

    /// The associated data, which binds the password to the name and the permissions.
    fn context(&self, name: &str) -> String {
        let prefix = self.prefix.as_deref().unwrap_or_default();
        format!("sasl user {name} {} {prefix}", self.role)
    }

    /// The last message of the exchange, if the response proves this user's password.
    pub fn verify(&self, api: &Api, response: &sasl::Response, nonce: &str) -> Option<String> {
        let verifier = key(api)?.open(&self.context(&response.user), &self.sealed);
        response.verify(&verifier.ok()?, nonce)
    }

    fn describe(self, name: &str) -> KvUser {
        KvUser {
            name: name.to_owned(),
            role: self.role,
            prefix: self.prefix,
            created: self.created,
        }
    }
}

fn key(api: &Api) -> Option<&ClusterKey> {
    api.dev_secrets_key
        .get()
        .or_else(|| api.trust.get()?.cluster_key())
}

fn problem(status: StatusCode, error: impl Into<String>, hint: &str) -> Box<Reply> {
    Box::new(reply::problem(status, error, "", hint))
}

/// Answers the requests below `kv/users`.
pub(crate) struct Users<'a> {
    master: &'a Mailbox,
    key: &'a ClusterKey,
}

impl<'a> Users<'a> {
    /// Requires a token in a TLS cluster; the route has checked its role. Otherwise an anonymous
    /// caller could create a user during a migration to TLS, and keep its access afterwards.
    pub fn of(api: &'a Api, caller: &Caller, master: &'a Mailbox) -> Served<Users<'a>> {
        if api.trust.get().is_some() && caller.grant.is_none() {
            return Err(problem(
                StatusCode::FORBIDDEN,
                "only an admin token may manage SASL users",
                "",
            ));
        }
        let hint = "create a cluster with `shoal cluster init`, or migrate this one: docs/how-to/migrate-to-tls.md";
        let error = "this master has no cluster key to encrypt SASL users";
        let key = key(api).ok_or_else(|| problem(StatusCode::CONFLICT, error, hint))?;
        Ok(Users { master, key })
    }

    pub async fn list(&self) -> Served {
        let state = records::read(self.master).await.map_err(unanswered)?;
        let users = state.records.list::<User>();
        let users = users.map(|(name, user)| user.describe(name)).collect();
        Ok(reply::json(StatusCode::OK, &KvUserList { users }))
    }

    pub async fn create(&self, name: &str, request: NewKvUser) -> Served {
        let user = User::new(self.key, name, request).map_err(invalid)?;
        if records::read(self.master)
            .await
            .map_err(unanswered)?
            .level()
            < Feature::SaslUsers.level()
        {
            return Err(unanswered(Refused::NeedsLevel(Feature::SaslUsers.level())));
        }
        let created = records::update(self.master, |records, writes| {
            if Authority::of(records).is_ok_and(|authority| !authority.accepts(self.key)) {
                let error = "this master has the wrong cluster key, and is stopping";
                return Err(Box::new(reply::unchanged(error, "try another master")));
            }
            let error = if records.get::<User>(name).is_some() {
                format!("SASL user '{name}' already exists")
            } else if records.list::<User>().count() >= SASL_USERS {
                format!("the cluster has {SASL_USERS} SASL users, which is the limit")
            } else {
                writes.put(name, &user);
                return Ok(());
            };
            Err(problem(
                StatusCode::CONFLICT,
                error,
                "run `shoal kv user revoke NAME` first",
            ))
        });
        created.await.map_err(unanswered)??;
        Ok(reply::json(StatusCode::OK, &user.describe(name)))
    }

    pub async fn revoke(&self, name: &str) -> Served {
        let revoked = records::update(self.master, |records, writes| {
            writes.delete::<User>(name);
            records.get::<User>(name).ok_or_else(|| {
                let error = format!("SASL user '{name:.64}' does not exist");
                problem(
                    StatusCode::NOT_FOUND,
                    error,
                    "`shoal kv user list` shows the names",
                )
            })
        });
        let user = revoked.await.map_err(unanswered)??;
        Ok(reply::json(StatusCode::OK, &user.describe(name)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_is_no_operator() {
        let request = NewKvUser {
            role: "operator".to_owned(),
            prefix: None,
            password: "secret".to_owned(),
        };
        let refused = User::new(&ClusterKey::generate(), "ann", request).err();
        assert_eq!(
            refused.unwrap(),
            "a user's role is admin, deployer or viewer"
        );
    }

    #[test]
    fn a_password_opens_only_under_its_name_role_and_prefix() {
        let key = ClusterKey::generate();
        let request = NewKvUser {
            role: "viewer".to_owned(),
            prefix: Some("/db".to_owned()),
            password: "secret".to_owned(),
        };
        let user = User::new(&key, "ann", request).unwrap();
        let opens = |user: &User, name: &str| key.open(&user.context(name), &user.sealed).is_ok();
        assert!(opens(&user, "ann") && !opens(&user, "bob"));
        let (mut promoted, mut widened) = (user.clone(), user);
        (promoted.role, widened.prefix) = ("admin".to_owned(), None);
        assert!(!opens(&promoted, "ann") && !opens(&widened, "ann"));
    }
}
