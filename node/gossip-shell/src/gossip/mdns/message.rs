//! The messages of multicast DNS that nodes exchange: a question for the service, and an answer with
//! one instance of it. Everything else that others say on the same group is passed over.
//!
//! *Source*: RFC 1035 (messages), RFC 6762 (multicast DNS), RFC 6763 (services).

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use bytes::{Buf, BufMut};

use crate::limits;

const SERVICE: [&str; 3] = ["_shoal", "_udp", "local"];
const ANSWER: u16 = 0x8400;
const RESPONSE_BIT: u16 = 0x8000;
pub const IN: u16 = 1;
/// In a question: answer to the asker alone. In a record: forget others of its name.
const TOP_BIT: u16 = 0x8000;
pub const A: u16 = 1;
const PTR: u16 = 12;
const TXT: u16 = 16;
pub const AAAA: u16 = 28;
pub const SRV: u16 = 33;
pub const ANY: u16 = 255;
const SECONDS: u32 = 120;
const CLUSTER: &str = "cluster=";

/// A node that says where its gossip is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Instance {
    /// One label, lower case: what tells it from others.
    pub id: String,
    /// The gossip's label.
    pub cluster: String,
    /// Where it gossips.
    pub address: SocketAddr,
}

/// What a message says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Heard {
    /// "Who offers the service?"
    Question,
    /// These do; none if it is an answer about something else.
    Answer(Vec<Instance>),
}

/// "Who offers the service?"
pub fn question() -> Vec<u8> {
    let mut message = head(0, 1, 0, 0);
    put_name(&mut message, &SERVICE);
    message.put_u16(PTR);
    message.put_u16(IN);
    message
}

/// "This one does."
pub fn answer(instance: &Instance) -> Vec<u8> {
    let id = instance.id.as_str();
    let full = [id, SERVICE[0], SERVICE[1], SERVICE[2]];
    let host = [id, "local"];
    let mut message = head(ANSWER, 0, 1, 3);
    put_record(&mut message, &SERVICE, PTR, IN, |body| {
        put_name(body, &full)
    });
    put_record(&mut message, &full, SRV, IN | TOP_BIT, |body| {
        body.put_u32(0);
        body.put_u16(instance.address.port());
        put_name(body, &host);
    });
    put_record(&mut message, &full, TXT, IN | TOP_BIT, |body| {
        let text = format!("{CLUSTER}{}", instance.cluster);
        body.put_u8(u8::try_from(text.len()).expect("a label of a cluster is short"));
        body.put_slice(text.as_bytes());
    });
    let kind = match instance.address.ip() {
        IpAddr::V4(_) => A,
        IpAddr::V6(_) => AAAA,
    };
    put_record(
        &mut message,
        &host,
        kind,
        IN | TOP_BIT,
        |body| match instance.address.ip() {
            IpAddr::V4(ip) => body.put_slice(&ip.octets()),
            IpAddr::V6(ip) => body.put_slice(&ip.octets()),
        },
    );
    message
}

fn head(flags: u16, questions: u16, answers: u16, more: u16) -> Vec<u8> {
    let mut message = Vec::new();
    for field in [0, flags, questions, answers, 0, more] {
        message.put_u16(field);
    }
    message
}

/// Writes a name, the innermost label first; each has at most 63 bytes.
pub fn put_name(message: &mut Vec<u8>, labels: &[&str]) {
    for label in labels {
        message.put_u8(u8::try_from(label.len()).expect("labels are short"));
        message.put_slice(label.as_bytes());
    }
    message.put_u8(0);
}

fn put_record(
    message: &mut Vec<u8>,
    name: &[&str],
    kind: u16,
    class: u16,
    body: impl FnOnce(&mut Vec<u8>),
) {
    put_name(message, name);
    message.put_u16(kind);
    message.put_u16(class);
    message.put_u32(SECONDS);
    let mut written = Vec::new();
    body(&mut written);
    message.put_u16(u16::try_from(written.len()).expect("bodies are short"));
    message.put_slice(&written);
}

/// Reads a message; nothing if it is malformed or says nothing of services.
pub fn read(message: &[u8]) -> Option<Heard> {
    let mut reader = Reader { message, at: 0 };
    let _id = reader.number()?;
    let flags = reader.number()?;
    let counts = [(); 4].map(|()| reader.number());
    let [questions, answers, authorities, more] = counts;
    let (questions, answers) = (questions?, answers?);
    let mut asked = false;
    for _ in 0..questions {
        let name = reader.name()?;
        let kind = reader.number()?;
        let class = reader.number()? & !TOP_BIT;
        asked |= name == SERVICE && matches!(kind, PTR | ANY) && matches!(class, IN | ANY);
    }
    if flags & RESPONSE_BIT == 0 {
        return asked.then_some(Heard::Question);
    }
    let records = usize::from(answers) + usize::from(authorities?) + usize::from(more?);
    let mut found = Found::default();
    for _ in 0..records.min(limits::MDNS_RECORDS) {
        found.take(&mut reader)?;
    }
    Some(Heard::Answer(found.instances()))
}

type Labels = Vec<String>;

/// Records by the names that they belong to.
#[derive(Debug, Default)]
struct Found {
    places: BTreeMap<Labels, (u16, Labels)>,
    clusters: BTreeMap<Labels, String>,
    hosts: BTreeMap<Labels, IpAddr>,
}

impl Found {
    fn take(&mut self, reader: &mut Reader<'_>) -> Option<()> {
        let name = reader.name()?;
        let kind = reader.number()?;
        let class = reader.number()? & !TOP_BIT;
        let _seconds = (reader.number()?, reader.number()?);
        let length = usize::from(reader.number()?);
        let body = reader.body(length)?;
        if class != IN {
            return Some(());
        }
        match kind {
            SRV => {
                let mut inner = Reader {
                    message: reader.message,
                    at: reader.at - length + 4,
                };
                let port = inner.number()?;
                let host = inner.name()?;
                self.places.insert(name, (port, host));
            }
            TXT => {
                let cluster = strings(body).into_iter().find_map(|text| {
                    let text = String::from_utf8(text.to_vec()).ok()?;
                    text.strip_prefix(CLUSTER).map(str::to_owned)
                });
                if let Some(cluster) = cluster {
                    self.clusters.insert(name, cluster);
                }
            }
            A => {
                let octets: [u8; 4] = body.try_into().ok()?;
                self.hosts.insert(name, Ipv4Addr::from(octets).into());
            }
            AAAA => {
                let octets: [u8; 16] = body.try_into().ok()?;
                self.hosts.insert(name, Ipv6Addr::from(octets).into());
            }
            _ => {}
        }
        Some(())
    }

    fn instances(&self) -> Vec<Instance> {
        let all = self.places.iter().filter_map(|(name, (port, host))| {
            let (id, service) = name.split_first()?;
            let ip = *self.hosts.get(host)?;
            let known = service == SERVICE && *port != 0 && !ip.is_unspecified();
            known.then(|| Instance {
                id: id.clone(),
                cluster: self.clusters.get(name).cloned().unwrap_or_default(),
                address: SocketAddr::new(ip, *port),
            })
        });
        all.collect()
    }
}

/// The strings of a text record.
fn strings(mut body: &[u8]) -> Vec<&[u8]> {
    let mut all = Vec::new();
    while let Some((length, rest)) = body.split_first() {
        let (text, rest) = rest.split_at(usize::from(*length).min(rest.len()));
        all.push(text);
        body = rest;
    }
    all
}

/// A place in a message.
#[derive(Debug)]
pub struct Reader<'a> {
    pub message: &'a [u8],
    pub at: usize,
}

impl<'a> Reader<'a> {
    pub fn number(&mut self) -> Option<u16> {
        let number = self.message.get(self.at..)?.try_get_u16().ok()?;
        self.at += 2;
        Some(number)
    }

    pub fn body(&mut self, length: usize) -> Option<&'a [u8]> {
        let body = self.message.get(self.at..self.at + length)?;
        self.at += length;
        Some(body)
    }

    /// A name, in lower case. A pointer leads backwards only, so that reading ends.
    pub fn name(&mut self) -> Option<Labels> {
        let (mut labels, mut bytes) = (Labels::new(), 0);
        let mut at = self.at;
        let mut end = None;
        loop {
            let length = *self.message.get(at)?;
            match length {
                0 => {
                    self.at = end.unwrap_or(at + 1);
                    return Some(labels);
                }
                1..0x40 => {
                    let label = self.message.get(at + 1..at + 1 + usize::from(length))?;
                    bytes += label.len() + 1;
                    if bytes > limits::MDNS_NAME_BYTES {
                        return None;
                    }
                    labels.push(std::str::from_utf8(label).ok()?.to_ascii_lowercase());
                    at += 1 + label.len();
                }
                0xc0.. => {
                    let low = *self.message.get(at + 1)?;
                    let to = usize::from(u16::from_be_bytes([length & 0x3f, low]));
                    end = end.or(Some(at + 2));
                    if to >= at {
                        return None;
                    }
                    at = to;
                }
                0x40..0xc0 => return None,
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn instance(address: &str) -> Instance {
        Instance {
            id: "00ff".to_owned(),
            cluster: "a b".to_owned(),
            address: address.parse().expect("an address"),
        }
    }

    #[test]
    fn what_is_written_is_read() {
        assert_eq!(read(&question()), Some(Heard::Question));
        for address in ["10.0.0.1:7946", "[fd00::1]:7946"] {
            let one = instance(address);
            assert_eq!(read(&answer(&one)), Some(Heard::Answer(vec![one])));
        }
    }

    #[test]
    fn a_name_may_point_backwards_only() {
        let mut message = head(0, 2, 0, 0);
        put_name(&mut message, &SERVICE);
        message.put_slice(&[0, 12, 0, 1]);
        let pointed = [&message[..], &[0xc0, 12, 0, 12, 0, 1]].concat();
        assert_eq!(read(&pointed), Some(Heard::Question));
        let itself = u8::try_from(message.len()).expect("it is short");
        for to in [itself, itself + 1, 0xff] {
            let looped = [&message[..], &[0xc0, to, 0, 12, 0, 1]].concat();
            assert_eq!(read(&looped), None, "{to}");
        }
    }

    #[test]
    fn what_is_cut_or_of_something_else_says_nothing() {
        let whole = answer(&instance("10.0.0.1:7946"));
        for cut in 0..whole.len() {
            assert_eq!(read(&whole[..cut]), None, "cut at {cut}");
        }
        let mut other = head(0, 1, 0, 0);
        put_name(&mut other, &["_http", "_tcp", "local"]);
        other.put_slice(&[0, 12, 0, 1]);
        assert_eq!(read(&other), None);
        let answer = head(ANSWER, 0, 0, 0);
        assert_eq!(read(&answer), Some(Heard::Answer(Vec::new())));
    }
}
