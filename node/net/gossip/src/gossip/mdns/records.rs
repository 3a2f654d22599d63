//! The DNS-SD query and records by which nodes find each other. Other traffic on the multicast group is ignored.
//!
//! *Source*: RFC 6762 (multicast DNS), RFC 6763 (service discovery).

use std::net::SocketAddr;

use hickory_proto::op::{Message, MessageType, OpCode, Query};
use hickory_proto::rr::rdata::{PTR, SRV, TXT};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};

use crate::limits;

const SERVICE: [&str; 3] = ["_shoal", "_udp", "local"];
const TTL_SECONDS: u32 = 120;
const CLUSTER: &str = "cluster=";

/// A node that announces its gossip address.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Instance {
    /// A unique DNS label, in lower case.
    pub id: String,
    /// The cluster's gossip label.
    pub cluster: String,
    /// The gossip address.
    pub address: SocketAddr,
}

/// The meaning of a received message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Heard {
    /// A query for the service.
    Question,
    /// A response with these instances; empty if it is about another service.
    Answer(Vec<Instance>),
}

/// Encodes the query for the service.
pub fn question() -> Vec<u8> {
    let mut message = Message::new(0, MessageType::Query, OpCode::Query);
    message.add_query(Query::query(name(&SERVICE), RecordType::PTR));
    message.to_vec().expect("the query is constant")
}

/// Encodes the announcement of an instance.
pub fn answer(instance: &Instance) -> Vec<u8> {
    let id = instance.id.as_str();
    let full = name(&[id, SERVICE[0], SERVICE[1], SERVICE[2]]);
    let host = name(&[id, "local"]);
    let mut message = Message::response(0, OpCode::Query);
    message.metadata.authoritative = true;
    let pointer = RData::PTR(PTR(full.clone()));
    message.add_answer(Record::from_rdata(name(&SERVICE), TTL_SECONDS, pointer));
    let location = SRV::new(0, 0, instance.address.port(), host.clone());
    let cluster = format!("{CLUSTER}{}", instance.cluster).into_bytes();
    let cluster =
        TXT::try_new(std::iter::once(cluster)).expect("a cluster label fits a TXT string");
    for (owner, data) in [
        (full.clone(), RData::SRV(location)),
        (full, RData::TXT(cluster)),
        (host, RData::from(instance.address.ip())),
    ] {
        let mut record = Record::from_rdata(owner, TTL_SECONDS, data);
        record.mdns_cache_flush = true;
        message.add_additional(record);
    }
    message.to_vec().expect("the announcement is short")
}

/// Decodes a message. Returns `None` for a malformed message, and for a query about another service.
pub fn read(bytes: &[u8]) -> Option<Heard> {
    let message = Message::from_vec(&bytes[..bytes.len().min(limits::MDNS_BYTES)]).ok()?;
    let service = name(&SERVICE);
    if message.message_type == MessageType::Query {
        let is_for_service = |query: &Query| {
            query.name == service
                && matches!(query.query_type, RecordType::PTR | RecordType::ANY)
                && matches!(query.query_class, DNSClass::IN | DNSClass::ANY)
        };
        let asked = message.queries.iter().any(is_for_service);
        return asked.then_some(Heard::Question);
    }
    let records = message.all_sections();
    let records = records.filter(|record| record.name.base_name() == service);
    let instances = records.filter_map(|record| instance(&message, record));
    Some(Heard::Answer(instances.collect()))
}

/// The instance that an SRV record describes, completed by the other records of its message.
fn instance(message: &Message, record: &Record) -> Option<Instance> {
    let (RData::SRV(location), DNSClass::IN) = (&record.data, record.dns_class) else {
        return None;
    };
    let id = std::str::from_utf8(record.name.iter().next()?).ok()?;
    let ip = data_of(message, &location.target).find_map(RData::ip_addr)?;
    let cluster = data_of(message, &record.name).find_map(|data| {
        let RData::TXT(text) = data else { return None };
        let mut strings = text.txt_data.iter();
        strings.find_map(|string| std::str::from_utf8(string).ok()?.strip_prefix(CLUSTER))
    });
    (location.port != 0 && !ip.is_unspecified()).then(|| Instance {
        id: id.to_ascii_lowercase(),
        cluster: cluster.unwrap_or_default().to_owned(),
        address: SocketAddr::new(ip, location.port),
    })
}

fn data_of<'a>(message: &'a Message, owner: &'a Name) -> impl Iterator<Item = &'a RData> {
    let records = message.all_sections();
    let owned =
        records.filter(move |record| record.name == *owner && record.dns_class == DNSClass::IN);
    owned.map(|record| &record.data)
}

fn name(labels: &[&str]) -> Name {
    let labels = labels.iter().map(|label| label.as_bytes());
    Name::from_labels(labels).expect("an instance id is one label")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An announcement as release 0.1.0 encodes it, without name compression.
    const RELEASED: &[u8] = b"\0\0\x84\0\0\0\0\x01\0\0\0\x03\
        \x06_shoal\x04_udp\x05local\0\0\x0c\0\x01\0\0\0\x78\0\x18\x0400ff\x06_shoal\x04_udp\x05local\0\
        \x0400ff\x06_shoal\x04_udp\x05local\0\0\x21\x80\x01\0\0\0\x78\0\x12\0\0\0\0\x1f\x0a\x0400ff\x05local\0\
        \x0400ff\x06_shoal\x04_udp\x05local\0\0\x10\x80\x01\0\0\0\x78\0\x0c\x0bcluster=a b\
        \x0400ff\x05local\0\0\x01\x80\x01\0\0\0\x78\0\x04\x0a\0\0\x01";

    fn at(address: &str) -> Instance {
        Instance {
            id: "00ff".to_owned(),
            cluster: "a b".to_owned(),
            address: address.parse().expect("an address"),
        }
    }

    #[test]
    fn messages_round_trip() {
        assert_eq!(read(&question()), Some(Heard::Question));
        for address in ["10.0.0.1:7946", "[fd00::1]:7946"] {
            let one = at(address);
            assert_eq!(read(&answer(&one)), Some(Heard::Answer(vec![one])));
        }
    }

    #[test]
    fn messages_match_those_of_the_first_release() {
        let one = at("10.0.0.1:7946");
        let decode = |bytes| Message::from_vec(bytes).unwrap();
        assert_eq!(decode(&answer(&one)), decode(RELEASED));
        assert_eq!(read(RELEASED), Some(Heard::Answer(vec![one])));
        let query = b"\0\0\0\0\0\x01\0\0\0\0\0\0\x06_shoal\x04_udp\x05local\0\0\x0c\0\x01";
        assert_eq!(question(), query);
    }

    #[test]
    fn a_query_may_have_any_letter_case_and_the_unicast_bit() {
        let query = b"\0\0\0\0\0\x01\0\0\0\0\0\0\x06_SHOAL\x04_udp\x05Local\0\0\x0c\x80\x01";
        assert_eq!(read(query), Some(Heard::Question));
    }

    #[test]
    fn truncated_and_unrelated_messages_are_ignored() {
        for cut in 0..RELEASED.len() {
            assert_eq!(read(&RELEASED[..cut]), None, "cut at {cut}");
        }
        let other = b"\0\0\0\0\0\x01\0\0\0\0\0\0\x05_http\x04_tcp\x05local\0\0\x0c\0\x01";
        assert_eq!(read(other), None);
        let empty = Message::response(0, OpCode::Query).to_vec().unwrap();
        assert_eq!(read(&empty), Some(Heard::Answer(Vec::new())));
    }
}
