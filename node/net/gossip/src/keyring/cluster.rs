//! Lists and changes the keyrings of all members through internal queries.
//!
//! Keys travel in gossip, encrypted with the existing keys. A node therefore sends and answers
//! these queries only while encryption is required. Otherwise an unverified peer could read or send
//! them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use shoal_api::NodeId;
use shoal_api::member::{Member, MemberStatus};
use shoal_auth::key_text;
use shoal_membership::limits::INTERNAL_PREFIX;
use shoal_membership::{AnswerBody, EventName, Policy, Query, QueryOptions, QueryRequest};
use tokio::sync::mpsc;

use super::{Change, Keys};
use crate::gossip::{Gossip, QueryUpdate};
use crate::limits::KEYRING_ANSWERS;

/// A keyring request. Without a change, it only lists the keys. It has no `Debug`, because it may
/// hold a key.
#[derive(Serialize, Deserialize)]
struct Asked {
    install: Option<String>,
    #[serde(rename = "use")]
    use_id: Option<String>,
    remove: Option<String>,
}

impl Asked {
    fn of(change: Option<&Change>) -> Asked {
        let mut asked = Asked {
            install: None,
            use_id: None,
            remove: None,
        };
        match change {
            Some(Change::Install(key)) => asked.install = Some(key_text::secret(key)),
            Some(Change::Use(id)) => asked.use_id = Some(id.to_string()),
            Some(Change::Remove(id)) => asked.remove = Some(id.to_string()),
            None => {}
        }
        asked
    }

    fn change(&self) -> Result<Option<Change>, String> {
        let id = key_text::parse_id;
        let install = self.install.as_deref().map(key_text::parse).transpose()?;
        Ok(match (install, &self.use_id, &self.remove) {
            (Some(key), None, None) => Some(Change::Install(key)),
            (None, Some(use_id), None) => Some(Change::Use(id(use_id)?)),
            (None, None, Some(remove)) => Some(Change::Remove(id(remove)?)),
            (None, None, None) => None,
            (_, _, _) => return Err("the request contains more than one change".to_owned()),
        })
    }
}

/// A node's response to a keyring request.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Told {
    /// Why the change was not made; empty if it was.
    pub error: String,
    /// The ids of its keys, primary key first.
    pub keys: Vec<String>,
    /// The ids of the keys that it removed most recently and has not installed again.
    #[serde(default)]
    pub forgotten: Vec<String>,
}

/// The responses of all members to a keyring request.
#[derive(Clone, Debug)]
pub struct Answers {
    /// The live members, including this node.
    pub members: Vec<Member>,
    /// The responses, by node.
    pub told: BTreeMap<NodeId, Told>,
}

/// Why a keyring request was not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AskError {
    /// Gossip has stopped.
    #[error("this node is leaving")]
    Ended,
    /// Encryption is not required, so an unverified peer could read or answer the request.
    #[error("gossip_encryption is {mode} here, so keys cannot be sent over gossip", mode = key_text::policy(*.0))]
    NotEncrypted(Policy),
}

impl Answers {
    /// Members that did not answer.
    pub fn silent(&self) -> impl Iterator<Item = &Member> {
        let told = &self.told;
        self.members
            .iter()
            .filter(|member| !told.contains_key(&member.id))
    }

    /// The members that reported an error, each with its message.
    pub fn failed(&self) -> impl Iterator<Item = (&Member, &str)> {
        self.members.iter().filter_map(|member| {
            let told = self.told.get(&member.id)?;
            (!told.error.is_empty()).then_some((member, told.error.as_str()))
        })
    }

    /// Whether every member responded without an error.
    pub fn is_complete(&self) -> bool {
        self.silent().next().is_none() && self.failed().next().is_none()
    }

    /// For each key, the numbers of members that have it and that use it as their primary key.
    pub fn keys(&self) -> BTreeMap<&str, (usize, usize)> {
        let mut keys = BTreeMap::<&str, (usize, usize)>::new();
        for told in self.told.values() {
            for (at, key) in told.keys.iter().enumerate() {
                let count = keys.entry(key).or_default();
                count.0 += 1;
                count.1 += usize::from(at == 0);
            }
        }
        keys
    }
}

/// Answers the keyring requests of other members, until gossip stops.
pub async fn serve(mut asked: mpsc::Receiver<Query>, keys: Arc<Keys>, gossip: Gossip) {
    while let Some(query) = asked.recv().await {
        if query.name != name() {
            continue;
        }
        let (keys, payload) = (Arc::clone(&keys), query.payload.clone());
        let told = tokio::task::spawn_blocking(move || answer(&keys, &payload));
        let told = told.await.expect("changing a keyring does not panic");
        let body = serde_json::to_vec(&told).expect("it can be written");
        let body = AnswerBody::new(Bytes::from(body)).expect("a keyring is short");
        if gossip.answer(query.key, body).await.is_err() {
            return;
        }
    }
}

fn answer(keys: &Keys, payload: &[u8]) -> Told {
    let result = require_encryption(keys).map_err(|error| error.to_string());
    let result = result.and_then(|()| {
        // The parser's error is dropped, because it may quote a key.
        let asked: Asked = serde_json::from_slice(payload)
            .map_err(|_| "this node cannot decode the request".to_owned())?;
        match asked.change()? {
            Some(change) => keys
                .change(&change)
                .map(drop)
                .map_err(|why| why.to_string()),
            None => Ok(()),
        }
    });
    Told {
        // Truncated, so that the response fits in an answer even with a full keyring.
        error: result.err().unwrap_or_default().chars().take(300).collect(),
        keys: keys.ids(),
        forgotten: keys.forgotten(),
    }
}

fn require_encryption(keys: &Keys) -> Result<(), AskError> {
    match keys.secrecy().policy() {
        Policy::Required => Ok(()),
        policy @ (Policy::Off | Policy::Incoming | Policy::Outgoing) => {
            Err(AskError::NotEncrypted(policy))
        }
    }
}

/// Queries the keyring of one member by name. `None` if it does not respond.
pub(super) async fn ask_one(keys: &Keys, member: &Member) -> Option<Told> {
    require_encryption(keys).ok()?;
    let payload = serde_json::to_vec(&Asked::of(None)).expect("it can be written");
    let options = QueryOptions {
        nodes: member.name.iter().cloned().collect(),
        timeout: Some(KEYRING_ANSWERS),
        ..QueryOptions::default()
    };
    let request = QueryRequest::new(name(), Bytes::from(payload), options).ok()?;
    let mut replies = keys.gossip.ask(request).await.ok()?;
    loop {
        match replies.recv().await? {
            QueryUpdate::Reply(reply) if reply.node == member.id => {
                if let Some(body) = reply.answer {
                    return serde_json::from_slice(&body).ok();
                }
            }
            QueryUpdate::Reply(_) => {}
            QueryUpdate::End(_) => return None,
        }
    }
}

/// Asks all live members to apply a change, or only to list their keys. Waits until all have
/// responded, or for [`KEYRING_ANSWERS`].
///
/// # Errors
/// [`AskError`].
pub async fn ask(keys: &Keys, change: Option<&Change>) -> Result<Answers, AskError> {
    require_encryption(keys)?;
    let payload = serde_json::to_vec(&Asked::of(change)).expect("it can be written");
    let options = QueryOptions {
        timeout: Some(KEYRING_ANSWERS),
        ..QueryOptions::default()
    };
    let request = QueryRequest::new(name(), Bytes::from(payload), options);
    let request = request.expect("a key is short");
    let mut replies = keys
        .gossip
        .ask(request)
        .await
        .map_err(|_| AskError::Ended)?;
    let members: Vec<Member> = (keys.gossip.members().iter())
        .filter(|member| is_live(member))
        .cloned()
        .collect();
    let mut answers = Answers {
        members,
        told: BTreeMap::new(),
    };
    let all = async {
        while answers.silent().next().is_some() {
            match replies.recv().await {
                Some(QueryUpdate::Reply(reply)) => {
                    if let Some(told) = reply
                        .answer
                        .and_then(|body| serde_json::from_slice(&body).ok())
                    {
                        answers.told.insert(reply.node, told);
                    }
                }
                Some(QueryUpdate::End(_)) | None => return,
            }
        }
    };
    // Members that have not responded by then are reported as silent.
    drop(tokio::time::timeout(KEYRING_ANSWERS + Duration::from_secs(1), all).await);
    Ok(answers)
}

fn is_live(member: &Member) -> bool {
    match member.status {
        MemberStatus::Alive | MemberStatus::Suspect => true,
        MemberStatus::Leaving | MemberStatus::Left | MemberStatus::Failed => false,
    }
}

fn name() -> EventName {
    EventName::new(&format!("{INTERNAL_PREFIX}keyring")).expect("a short name")
}

/// A fuzz target for keyring requests and responses. A valid request must survive a round trip.
#[cfg(feature = "fuzzing")]
pub fn keyring_query(payload: &[u8]) -> bool {
    let answer = serde_json::from_slice::<Told>(payload).is_ok();
    let Ok(asked) = serde_json::from_slice::<Asked>(payload) else {
        return answer;
    };
    match asked.change() {
        Ok(change) => {
            let again = Asked::of(change.as_ref()).change();
            assert_eq!(again, Ok(change), "it survives the road");
            true
        }
        Err(why) => {
            assert!(!why.is_empty(), "what is refused has a reason");
            answer
        }
    }
}

/// The seed corpus for [`keyring_query`]: requests and one response.
#[cfg(feature = "fuzzing")]
pub fn keyring_queries() -> Vec<Vec<u8>> {
    let key = shoal_membership::Key::new(std::array::from_fn(|at| at as u8));
    let id = key.id();
    let changes = [Change::Use(id), Change::Remove(id), Change::Install(key)];
    let asked = changes.iter().map(Some).chain([None]).map(Asked::of);
    let mut all: Vec<_> = asked.map(|asked| serde_json::to_vec(&asked)).collect();
    let told = Told {
        error: "keyring is full".to_owned(),
        keys: vec![id.to_string()],
        forgotten: vec!["0123abcd".to_owned()],
    };
    all.push(serde_json::to_vec(&told));
    all.into_iter()
        .map(|json| json.expect("it can be written"))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_round_trip() {
        let key = key_text::generate();
        let changes = [
            None,
            Some(Change::Use(key.id())),
            Some(Change::Remove(key.id())),
            Some(Change::Install(key)),
        ];
        for change in changes {
            let bytes = serde_json::to_vec(&Asked::of(change.as_ref())).unwrap();
            let asked: Asked = serde_json::from_slice(&bytes).unwrap();
            assert_eq!(asked.change(), Ok(change));
        }
        let two = Asked {
            install: None,
            use_id: Some("00000001".to_owned()),
            remove: Some("00000001".to_owned()),
        };
        assert!(two.change().is_err());
    }

    #[test]
    fn a_full_keyring_with_a_long_error_fits_an_answer() {
        let told = Told {
            error: "\u{10ffff}".repeat(75),
            keys: vec!["0123abcd".to_owned(); shoal_membership::limits::KEYS],
            forgotten: vec!["0123abcd".to_owned(); crate::limits::KEYS_FORGOTTEN_SENT],
        };
        let bytes = serde_json::to_vec(&told).unwrap();
        assert!(AnswerBody::new(bytes.into()).is_ok());
    }
}
