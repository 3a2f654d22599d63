//! The commands that have one response. Changes are made by the handlers of the HTTP API.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::StatusCode;
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use shoal_api::member::{MemberStatus, Tags};
use shoal_auth::authorize::Caller;
use shoal_auth::key_text;
use shoal_gossip_shell::gossip::{Ended, Gossip};
use shoal_gossip_shell::keyring::Change;
use shoal_http::reply::Reply;
use shoal_membership::Filter;
use shoal_serve_core::audit;
use shoal_serve_core::route::orders::Members;
use shoal_serve_core::state::Api;
use shoal_serve_native::{keyring, members};
use shoal_v1::keyring::ClusterKeyring;
use shoal_v1::members::{
    ChangeTags, JoinMembers, JoinResult, LocalMember, NewUserEvent, RemoveMember,
};
use shoal_v1::responses::Empty;

use crate::access::{Refusal, body_of};
use crate::request::{self, KeyChange};
use crate::response::{Body, Coordinate, Response, SerfMember};

pub(crate) type Outcome = Result<Response, Refusal>;

/// The context of an authorized command.
pub(crate) struct Call<'a> {
    pub api: &'a Arc<Api>,
    pub caller: &'a Caller,
    pub gossip: &'a Gossip,
}

impl Call<'_> {
    async fn execute<T: DeserializeOwned>(
        &self,
        which: Members,
        body: impl Serialize,
    ) -> Result<T, Refusal> {
        let body = serde_json::to_vec(&body).expect("a request is plain data");
        audit::name_from_body(&body, members::AUDITED_FIELDS);
        parse(members::execute(self.api, self.caller, which, None, &body).await)
    }

    async fn change(&self, which: Members, body: impl Serialize) -> Outcome {
        let IgnoredAny = self.execute(which, body).await?;
        Ok(Response::default())
    }

    pub fn members(&self, wanted: request::MemberFilter) -> Outcome {
        let by_tag = filter(wanted.tags)?;
        let fields = [("name", wanted.name), ("status", wanted.status)];
        let by_field = filter(
            fields
                .into_iter()
                .filter(|(_, pattern)| !pattern.is_empty()),
        )?;
        let mut members: Vec<SerfMember> =
            self.gossip.members().iter().map(SerfMember::from).collect();
        // Serf's clients identify a member by its name, so a live member hides its predecessors.
        members.sort_by_cached_key(|member| (member.name.clone(), member.status != "alive"));
        members.dedup_by(|later, first| later.name == first.name);
        members.retain(|member| {
            let fields = [("name", member.name.as_str()), ("status", member.status)];
            let fields: Tags = fields
                .into_iter()
                .map(|(key, value)| (key.into(), value.into()))
                .collect();
            by_tag.matches_tags(&member.tags) && by_field.matches_tags(&fields)
        });
        Ok(Body::Members { members }.into())
    }

    pub async fn event(&self, event: request::Event) -> Outcome {
        let event = NewUserEvent {
            name: event.name,
            payload: None,
            payload_base64: Some(STANDARD.encode(event.payload)),
            coalesce: event.coalesce,
        };
        self.change(Members::Event, event).await
    }

    pub async fn tags(&self, change: request::Tags) -> Outcome {
        let (set, delete) = (change.tags, change.delete_tags);
        self.change(Members::Tags, ChangeTags { set, delete }).await
    }

    pub async fn join(&self, join: request::Join) -> Outcome {
        let port = self.gossip.me().gossip.port();
        let addresses = join
            .existing
            .iter()
            .map(|address| join_address(address, port))
            .collect();
        let joined: JoinResult = self
            .execute(Members::Join, JoinMembers { addresses })
            .await?;
        let error = match (joined.name_taken_by, joined.contacted) {
            (Some(holder), _) => format!("member {holder} already has this node's name"),
            (None, 0) => format!(
                "no response from {}; the node keeps trying, but can join only Shoal nodes with its gossip key",
                joined.silent.join(", ")
            ),
            (None, _) => String::new(),
        };
        Ok(Response {
            error,
            body: Some(Body::Joined {
                num: joined.contacted,
            }),
        })
    }

    pub async fn leave(&self) -> Outcome {
        self.change(Members::Leave, Empty {}).await
    }

    pub async fn force_leave(&self, target: request::Target) -> Outcome {
        let (member, prune) = (target.node, target.prune);
        match self
            .change(Members::Remove, RemoveMember { member, prune })
            .await
        {
            // As in Serf, so that clean-up scripts can run twice.
            Err(refusal) if refusal.status == StatusCode::NOT_FOUND => Ok(Response::default()),
            outcome => outcome,
        }
    }

    pub async fn stats(&self) -> Outcome {
        let own: LocalMember = self.execute(Members::Own, Empty {}).await?;
        let count = |status: &str| own.members.get(status).copied().unwrap_or(0).to_string();
        let is_encrypted = self
            .api
            .keys
            .get()
            .is_some_and(|keys| keys.secrecy().policy().encrypts());
        let serf = section([
            ("members", own.members.values().sum::<u64>().to_string()),
            ("failed", count("failed")),
            ("left", count("left")),
            ("event_time", own.event_time.to_string()),
            ("query_time", own.query_time.to_string()),
            ("intent_queue", own.queued.news.to_string()),
            ("event_queue", own.queued.broadcasts.to_string()),
            ("encrypted", is_encrypted.to_string()),
        ]);
        let runtime = section([
            ("os", std::env::consts::OS.to_owned()),
            ("arch", std::env::consts::ARCH.to_owned()),
            ("version", format!("shoal {}", own.version)),
        ]);
        let agent = section([("name", own.member.name.unwrap_or(own.member.id))]);
        let sections = [
            ("agent", agent),
            ("runtime", runtime),
            ("serf", serf),
            ("tags", own.member.tags),
        ];
        Ok(Body::Stats(sections.into()).into())
    }

    pub async fn coordinate(&self, name: &str) -> Outcome {
        let members = self.gossip.members();
        let member = members
            .iter()
            .filter(|member| member.name.as_ref().is_some_and(|it| it.as_str() == name))
            .min_by_key(|member| {
                matches!(member.status, MemberStatus::Left | MemberStatus::Failed)
            });
        let known = match member {
            Some(member) => self.gossip.coordinate(member.id).await?,
            None => None,
        };
        let ok = known.is_some();
        let coord = known.map_or_else(Coordinate::default, |it| Coordinate {
            vec: it.place.to_vec(),
            error: it.error,
            adjustment: it.adjustment,
            height: it.height,
        });
        Ok(Body::Coordinate { coord, ok }.into())
    }

    pub async fn list_keys(&self) -> Outcome {
        describe_keys(keyring::list(self.api.keys.get().ok_or(Ended)?).await)
    }

    pub async fn change_key(&self, change: KeyChange, key: &str) -> Outcome {
        let keys = self.api.keys.get().ok_or(Ended)?;
        if let Some(refusal) = keyring::refuse_managed(keys) {
            return Err(refusal.into());
        }
        let id = || key_text::parse_id(key).or_else(|_| key_text::parse(key).map(|key| key.id()));
        let change = match change {
            KeyChange::Install => key_text::parse(key).map(Change::Install),
            KeyChange::Use => id().map(Change::Use),
            KeyChange::Remove => id().map(Change::Remove),
        };
        let change = change.map_err(Refusal::invalid)?;
        describe_keys(keyring::make(keys, &change).await)
    }
}

fn parse<T: DeserializeOwned>(reply: Reply) -> Result<T, Refusal> {
    match reply.status().is_success() {
        true => serde_json::from_slice(body_of(&reply)).map_err(Refusal::invalid),
        false => Err(reply.into()),
    }
}

fn filter<Key: Into<Arc<str>>>(
    patterns: impl IntoIterator<Item = (Key, String)>,
) -> Result<Filter, Refusal> {
    let patterns: Vec<(Arc<str>, Arc<str>)> = patterns
        .into_iter()
        .map(|(key, pattern)| (key.into(), pattern.into()))
        .collect();
    Filter::new(Vec::new(), &patterns).map_err(Refusal::invalid)
}

fn section<const N: usize>(fields: [(&str, String); N]) -> BTreeMap<String, String> {
    fields.map(|(key, value)| (key.to_owned(), value)).into()
}

/// Converts Serf's `[NAME/]HOST[:PORT]` to `HOST:PORT`.
fn join_address(address: &str, default_port: u16) -> String {
    let address = address.split_once('/').map_or(address, |(_, rest)| rest);
    match address.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) => SocketAddr::new(ip, default_port).to_string(),
        Err(_) if address.contains(':') => address.to_owned(),
        Err(_) => format!("{address}:{default_port}"),
    }
}

/// Lists keys by their ids: no API reveals a gossip key.
fn describe_keys(reply: Reply) -> Outcome {
    let keyring: ClusterKeyring = parse(reply)?;
    let num_err = keyring.failed.len();
    let failed = keyring
        .failed
        .into_iter()
        .map(|it| (it.member.name, it.error));
    let silent = keyring
        .silent
        .into_iter()
        .map(|it| (it.name, "no response".to_owned()));
    let messages: BTreeMap<_, _> = failed.chain(silent).collect();
    let error = match keyring.complete {
        true => String::new(),
        false => format!(
            "{} of {} members failed or did not respond",
            messages.len(),
            keyring.members
        ),
    };
    let body = Some(Body::Keys {
        messages,
        keys: keyring
            .keys
            .into_iter()
            .map(|key| (key.id, key.members))
            .collect(),
        num_nodes: keyring.members,
        num_err,
        num_resp: keyring.answered,
    });
    Ok(Response { error, body })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_join_address_gets_the_default_port() {
        for (given, expected) in [
            ("db", "db:7946"),
            ("db/10.0.0.1:1", "10.0.0.1:1"),
            ("::1", "[::1]:7946"),
            ("[::1]:1", "[::1]:1"),
        ] {
            assert_eq!(join_address(given, 7946), expected);
        }
    }
}
