//! Adds and deletes one TXT record with a dynamic update (RFC 2136) that is signed with TSIG (RFC 8945).

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::hmac;
use shoal_pki::ClusterKey;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::limits::{CHALLENGE_TTL_SECONDS, TSIG_FUDGE_SECONDS};
use crate::records::now;

const OPCODE_UPDATE: u16 = 5 << 11;
const TYPE_SOA: u16 = 6;
const TYPE_TXT: u16 = 16;
const TYPE_TSIG: u16 = 250;
const CLASS_IN: u16 = 1;
const CLASS_NONE: u16 = 254;
const CLASS_ANY: u16 = 255;
/// Binds an encrypted key to its purpose.
const CONTEXT: &str = "ingress TSIG key";

/// A key that a name server shares. Names are in wire format.
#[derive(Debug)]
pub struct TsigKey {
    algorithm: Vec<u8>,
    name: Vec<u8>,
    secret: hmac::Key,
}

impl TsigKey {
    /// Encrypts `ALGORITHM:NAME:SECRET` for the ledger.
    ///
    /// # Errors
    /// The string has another form. The error does not quote it.
    pub fn encrypt(text: &str, key: &ClusterKey) -> Result<Vec<u8>, &'static str> {
        TsigKey::parse(text).ok_or("the TSIG key must be ALGORITHM:NAME:SECRET, with hmac-sha256, hmac-sha384 or hmac-sha512 and a secret in Base64")?;
        Ok(key.seal(CONTEXT, text.as_bytes()))
    }

    pub(crate) fn decrypt(ciphertext: &[u8], key: &ClusterKey) -> Option<TsigKey> {
        let text = key.open(CONTEXT, ciphertext).ok()?;
        TsigKey::parse(&String::from_utf8_lossy(&text))
    }

    fn parse(text: &str) -> Option<TsigKey> {
        let (algorithm, rest) = text.trim().split_once(':')?;
        let (name, secret) = rest.split_once(':')?;
        let digest = match algorithm {
            "hmac-sha256" => hmac::HMAC_SHA256,
            "hmac-sha384" => hmac::HMAC_SHA384,
            "hmac-sha512" => hmac::HMAC_SHA512,
            _ => return None,
        };
        let secret = STANDARD.decode(secret).ok().filter(|it| !it.is_empty())?;
        Some(TsigKey {
            algorithm: wire_name(algorithm)?,
            name: wire_name(name)?,
            secret: hmac::Key::new(digest, &secret),
        })
    }

    /// Appends the TSIG record to a message without additional records (RFC 8945, sections 4.2 and 4.3).
    fn sign(&self, mut message: Vec<u8>, now: i64) -> Vec<u8> {
        let timers = [&now.to_be_bytes()[2..], &words(&[TSIG_FUDGE_SECONDS])].concat();
        let (class_and_ttl, no_error) = (words(&[CLASS_ANY, 0, 0]), words(&[0, 0]));
        let signed = [
            &message[..],
            &self.name,
            &class_and_ttl,
            &self.algorithm,
            &timers,
            &no_error,
        ];
        let mac = with_length(hmac::sign(&self.secret, &signed.concat()).as_ref());
        let data = [&self.algorithm[..], &timers, &mac, &message[..2], &no_error].concat();
        // The low byte of the number of additional records.
        message[11] = 1;
        [
            message,
            self.name.clone(),
            words(&[TYPE_TSIG]),
            class_and_ttl,
            with_length(&data),
        ]
        .concat()
    }
}

/// What happens to a record. Both are idempotent, and keep the other values of the name.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Action {
    Add,
    Delete,
}

/// A change of one TXT record.
#[derive(Debug)]
pub(crate) struct Update<'a> {
    pub action: Action,
    pub zone: &'a str,
    pub name: &'a str,
    pub value: &'a str,
}

impl Update<'_> {
    /// The response's signature is not checked: a forged success only makes the ACME server's validation fail.
    pub async fn send(&self, server: &str, key: &TsigKey) -> Result<(), String> {
        let id: [u8; 2] = shoal_pki::token::random();
        let message = self
            .encode(u16::from_be_bytes(id))
            .ok_or("the name is too long")?;
        let response = exchange(server, &key.sign(message, now())).await;
        let response = response.map_err(|error| format!("name server {server}: {error}"))?;
        let code = response.get(3).filter(|_| response.starts_with(&id));
        let why = match code.map(|it| it & 0xf) {
            Some(0) => return Ok(()),
            Some(2) => "SERVFAIL; see its log".to_owned(),
            Some(5) => "REFUSED; allow the TSIG key to update TXT records".to_owned(),
            Some(9) => {
                "NOTAUTH; check the zone, the TSIG key, its permissions and the clocks".to_owned()
            }
            Some(code) => format!("with response code {code}"),
            None => "with an invalid message".to_owned(),
        };
        Err(format!("name server {server} answers {why}"))
    }

    fn encode(&self, id: u16) -> Option<Vec<u8>> {
        let (class, ttl) = match self.action {
            Action::Add => (CLASS_IN, CHALLENGE_TTL_SECONDS),
            Action::Delete => (CLASS_NONE, 0),
        };
        let mut text = vec![u8::try_from(self.value.len()).ok()?];
        text.extend(self.value.bytes());
        let parts = [
            // One zone, no prerequisite, one update and no additional record.
            words(&[id, OPCODE_UPDATE, 1, 0, 1, 0]),
            wire_name(self.zone)?,
            words(&[TYPE_SOA, CLASS_IN]),
            wire_name(self.name)?,
            words(&[TYPE_TXT, class, 0, ttl]),
            with_length(&text),
        ];
        Some(parts.concat())
    }
}

/// Sends one message over TCP, and returns the response.
pub(crate) async fn exchange(server: &str, request: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(server).await?;
    stream.write_all(&with_length(request)).await?;
    let length = stream.read_u16().await?;
    let mut response = vec![0; usize::from(length)];
    stream.read_exact(&mut response).await?;
    Ok(response)
}

fn words(all: &[u16]) -> Vec<u8> {
    all.iter().flat_map(|it| it.to_be_bytes()).collect()
}

fn with_length(bytes: &[u8]) -> Vec<u8> {
    let length = u16::try_from(bytes.len()).expect("names and values have at most 255 bytes");
    [&length.to_be_bytes()[..], bytes].concat()
}

/// The canonical form: in lower case and without compression.
fn wire_name(name: &str) -> Option<Vec<u8>> {
    let mut wire = Vec::new();
    for label in name.strip_suffix('.').unwrap_or(name).split('.') {
        wire.push(
            u8::try_from(label.len())
                .ok()
                .filter(|it| (1..64).contains(it))?,
        );
        wire.extend(label.to_ascii_lowercase().bytes());
    }
    wire.push(0);
    (wire.len() <= 255).then_some(wire)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_update_equals_that_of_knsupdate() {
        let key = TsigKey::parse("hmac-sha256:Shoal.:c2VjcmV0\n").unwrap();
        let update = Update {
            action: Action::Add,
            zone: "a.test",
            name: "_acme-challenge.b.",
            value: "value",
        };
        let signed = key.sign(update.encode(0xba09).unwrap(), 1_798_865_165);
        assert_eq!(
            STANDARD.encode(signed),
            "ugkoAAABAAAAAQABAWEEdGVzdAAABgABD19hY21lLWNoYWxsZW5nZQFiAAAQAAEAAAAKAAYFdmFsdWUFc2hvYWwAAPoA/wAAAAAAPQtobWFjLXNoYTI1NgAAAGs4gQ0BLAAg8gvj9OiRsiN1koRwg8bhVmvpY7iyW7vjV/xAKTzemje6CQAAAAA="
        );
    }

    #[test]
    fn malformed_keys_are_refused() {
        for text in [
            "YQ==",
            "hmac-md5:a:YQ==",
            "hmac-sha256::YQ==",
            "hmac-sha256:a:",
            "hmac-sha256:a:!",
        ] {
            assert!(TsigKey::parse(text).is_none(), "{text}");
        }
    }
}
