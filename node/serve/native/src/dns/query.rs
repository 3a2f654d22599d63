//! Validates a DNS query and builds its response. `names` decides what a name resolves to.
//!
//! *Source*: RFC 2782 (SRV), RFC 2308 (negative answers), RFC 2181 section 9 (truncation), RFC 6891 (EDNS).

use std::collections::BTreeSet;
use std::net::IpAddr;

use hickory_proto::op::{Edns, Header, Message, MessageType, Metadata, OpCode, ResponseCode};
use hickory_proto::rr::rdata::{SOA, SRV};
use hickory_proto::rr::{DNSClass, Name, RData, Record, RecordType};
use hickory_proto::serialize::binary::{BinDecodable, BinEncodable, BinEncoder};

use super::names::{Code, Place, address_label};
use crate::limits;

/// HAProxy sends no traffic to a target of weight 0.
const SRV_WEIGHT: u16 = 1;
/// The size of an A record with a compressed name.
const SMALLEST_RECORD_BYTES: usize = 16;

/// A standard query with exactly one question.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    /// The labels of the queried name in lower case, leftmost first.
    pub labels: Vec<String>,
    message: Message,
}

impl Query {
    /// Decodes a query.
    ///
    /// # Errors
    /// The error response to send, or `None` if the message must not be answered.
    pub fn read(bytes: &[u8]) -> Result<Query, Option<Vec<u8>>> {
        let Header { metadata, counts } = Header::from_bytes(bytes).map_err(|_| None)?;
        // Two servers that answered responses would keep each other busy.
        if metadata.message_type == MessageType::Response {
            return Err(None);
        }
        let records = [counts.answers, counts.authorities, counts.additionals];
        let is_small = counts.queries <= 1
            && records.into_iter().map(usize::from).sum::<usize>() <= limits::DNS_RECORDS
            && bytes.len() <= usize::from(limits::DNS_DATAGRAM_BYTES);
        let message = is_small.then(|| Message::from_vec(bytes).ok()).flatten();
        let message = message.unwrap_or_else(|| header_only(metadata));
        if let Some(code) = rejection(&message) {
            let response = response_to(&message, code);
            return Err(encode(&response, limits::DNS_PLAIN_BYTES));
        }
        let labels = message.queries[0].name.iter();
        let labels = labels.map(|label| String::from_utf8_lossy(label).to_ascii_lowercase());
        let labels = labels.collect();
        Ok(Query { labels, message })
    }

    /// The size limit of a response over UDP.
    pub fn datagram_bytes(&self) -> u16 {
        let advertised = self.message.max_payload();
        advertised.clamp(limits::DNS_PLAIN_BYTES, limits::DNS_DATAGRAM_BYTES)
    }

    /// Encodes the response in at most `limit` bytes. It has the TC flag if answers had to be left out.
    pub fn respond(
        &self,
        zone: &[String],
        found: Result<&[Place], Code>,
        limit: u16,
    ) -> Option<Vec<u8>> {
        let code = match found {
            Ok(_) => ResponseCode::NoError,
            Err(Code::Failed) => ResponseCode::ServFail,
            Err(Code::NoName) => ResponseCode::NXDomain,
            Err(Code::Refused) => ResponseCode::Refused,
        };
        let mut response = response_to(&self.message, code);
        if matches!(found, Ok(_) | Err(Code::NoName)) {
            response.metadata.authoritative = true;
            self.add_places(&mut response, zone, found.unwrap_or_default(), limit);
            if self.labels == zone && self.wants(RecordType::SOA) {
                response.add_answer(record(self.name(), soa(zone)));
            }
            if response.answers.is_empty() {
                response.add_authority(record(name_in(&[], zone), soa(zone)));
            }
        }
        let bytes = encode(&response, limit)?;
        let Header { metadata, counts } = Header::from_bytes(&bytes).ok()?;
        if !metadata.truncation {
            return Some(bytes);
        }
        // The encoder also sets TC when only optional records are missing, which would send clients to TCP.
        let fitting = usize::from(counts.additionals) - usize::from(response.edns.is_some());
        let is_complete = usize::from(counts.answers) == response.answers.len();
        let kept = if is_complete { fitting } else { 0 };
        response.additionals.truncate(kept);
        encode(&response, limit)
    }

    fn add_places(&self, response: &mut Message, zone: &[String], places: &[Place], limit: u16) {
        // Rotating by the query id spreads clients over the instances.
        let first = usize::from(self.message.id) % places.len().max(1);
        let mut addresses = BTreeSet::new();
        for place in places[first..].iter().chain(&places[..first]) {
            if response.answers.len() > usize::from(limit) / SMALLEST_RECORD_BYTES {
                break;
            }
            // Several instances can share a host.
            let is_new = addresses.insert(place.address);
            let address = RData::from(place.address);
            if is_new && self.wants(address.record_type()) {
                response.add_answer(record(self.name(), address.clone()));
            }
            if let Some(port) = place.port.filter(|_| self.wants(RecordType::SRV)) {
                let target = target(place.address, zone);
                if is_new {
                    response.add_additional(record(target.clone(), address));
                }
                let location = SRV::new(0, SRV_WEIGHT, port, target);
                response.add_answer(record(self.name(), RData::SRV(location)));
            }
        }
    }

    /// The queried name, in the client's letter case.
    fn name(&self) -> Name {
        self.message.queries[0].name.clone()
    }

    fn wants(&self, kind: RecordType) -> bool {
        [kind, RecordType::ANY].contains(&self.message.queries[0].query_type)
    }
}

fn header_only(metadata: Metadata) -> Message {
    let mut message = Message::new(metadata.id, metadata.message_type, metadata.op_code);
    message.metadata = metadata;
    message
}

/// The error code for a request that this server does not answer.
fn rejection(request: &Message) -> Option<ResponseCode> {
    if request.version() > 0 {
        return Some(ResponseCode::BADVERS);
    }
    if request.op_code != OpCode::Query {
        return Some(ResponseCode::NotImp);
    }
    let [question] = &request.queries[..] else {
        return Some(ResponseCode::FormErr);
    };
    let is_internet = matches!(question.query_class, DNSClass::IN | DNSClass::ANY);
    let is_transfer = matches!(question.query_type, RecordType::AXFR | RecordType::IXFR);
    (!is_internet || is_transfer).then_some(ResponseCode::Refused)
}

/// A response without records, which repeats the question and uses EDNS if the request does.
fn response_to(request: &Message, code: ResponseCode) -> Message {
    let mut response = header_only(Metadata::response_from_request(&request.metadata));
    response.metadata.response_code = code;
    response.queries.clone_from(&request.queries);
    response.edns = request.edns.as_ref().map(|requested| {
        let mut edns = Edns::new();
        edns.set_max_payload(limits::DNS_DATAGRAM_BYTES);
        edns.set_dnssec_ok(requested.flags().dnssec_ok);
        edns
    });
    response
}

fn encode(message: &Message, limit: u16) -> Option<Vec<u8>> {
    let mut bytes = Vec::new();
    let mut encoder = BinEncoder::new(&mut bytes);
    encoder.set_max_size(limit);
    message.emit(&mut encoder).ok()?;
    Some(bytes)
}

fn record(name: Name, data: RData) -> Record {
    Record::from_rdata(name, limits::DNS_SECONDS, data)
}

fn name_in(prefix: &[&str], zone: &[String]) -> Name {
    let labels = prefix.iter().map(|label| label.as_bytes());
    let labels = labels.chain(zone.iter().map(String::as_bytes));
    Name::from_labels(labels).expect("the zone's length is validated")
}

/// The SRV target for an address.
fn target(address: IpAddr, zone: &[String]) -> Name {
    name_in(&[&address_label(address), "address"], zone)
}

/// Only the last field matters, the TTL of negative answers: the zone has no secondary servers.
fn soa(zone: &[String]) -> RData {
    let (server, contact) = (name_in(&["ns"], zone), name_in(&["hostmaster"], zone));
    let ttl = limits::DNS_SECONDS;
    RData::SOA(SOA::new(server, contact, 1, 3600, 600, 86_400, ttl))
}

#[cfg(test)]
mod tests {
    use hickory_proto::op::Query as Question;

    use super::*;

    const WEB: &str = "web.service.shoal.";

    fn request(name: &str, kind: RecordType, payload: Option<u16>) -> Message {
        let mut message = Message::new(0x1234, MessageType::Query, OpCode::Query);
        message.add_query(Question::query(Name::from_ascii(name).unwrap(), kind));
        message.edns = payload.map(|bytes| Edns::new().set_max_payload(bytes).clone());
        message
    }

    fn places(count: u8) -> Vec<Place> {
        let place = |number| Place {
            address: [10, 0, 0, number].into(),
            port: Some(31_000 + u16::from(number)),
        };
        (0..count).map(place).collect()
    }

    /// The response over UDP.
    fn ask(request: &Message, found: Result<&[Place], Code>) -> Message {
        let bytes = match Query::read(&request.to_vec().unwrap()) {
            Ok(query) => query.respond(&["shoal".to_owned()], found, query.datagram_bytes()),
            Err(rejection) => rejection,
        };
        let bytes = bytes.unwrap();
        assert!(bytes.len() <= usize::from(request.max_payload().min(1232)));
        Message::from_vec(&bytes).unwrap()
    }

    fn lines(records: &[Record]) -> Vec<String> {
        records.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_response_keeps_the_letter_case_of_its_query() {
        let request = request("wEb.Service.SHOAL.", RecordType::A, None);
        let query = Query::read(&request.to_vec().unwrap()).unwrap();
        assert_eq!(query.labels, ["web", "service", "shoal"]);
        let response = ask(&request, Ok(&places(1)));
        assert!(response.authoritative && response.edns.is_none());
        assert_eq!(response.id, 0x1234);
        assert!(response.queries[0].name.eq_case(&request.queries[0].name));
        assert!(response.answers[0].name.eq_case(&request.queries[0].name));
        assert_eq!(response.answers[0].data.to_string(), "10.0.0.0");
    }

    #[test]
    fn an_srv_record_has_a_weight_and_the_address_of_its_target() {
        let response = ask(&request(WEB, RecordType::SRV, None), Ok(&places(1)));
        let answer = "web.service.shoal. 5 IN SRV 0 1 31000 10-0-0-0.address.shoal.";
        assert_eq!(lines(&response.answers), [answer]);
        let address = "10-0-0-0.address.shoal. 5 IN A 10.0.0.0";
        assert_eq!(lines(&response.additionals), [address]);
    }

    #[test]
    fn the_soa_record_is_an_answer_at_the_apex_and_an_authority_elsewhere() {
        let counts = |name, found| {
            let response = ask(&request(name, RecordType::SOA, None), found);
            (response.answers.len(), response.authorities.len())
        };
        assert_eq!(counts("shoal.", Ok(&[])), (1, 0));
        assert_eq!(counts("service.shoal.", Ok(&[])), (0, 1));
        assert_eq!(counts("x.shoal.", Err(Code::NoName)), (0, 1));
        assert_eq!(counts("example.", Err(Code::Refused)), (0, 0));
    }

    #[test]
    fn missing_answers_set_the_truncation_flag() {
        for kind in [RecordType::A, RecordType::SRV, RecordType::ANY] {
            for payload in [None, Some(600), Some(65_000)] {
                let request = request(WEB, kind, payload);
                let response = ask(&request, Ok(&places(200)));
                assert!(response.truncation && !response.answers.is_empty());
                assert_eq!(response.edns.is_some(), payload.is_some());
                let query = Query::read(&request.to_vec().unwrap()).unwrap();
                let whole = query.respond(&["shoal".to_owned()], Ok(&places(200)), u16::MAX);
                let whole = Message::from_vec(&whole.unwrap()).unwrap();
                assert!(!whole.truncation && whole.answers.len() >= 200);
            }
        }
    }

    #[test]
    fn missing_additional_records_do_not() {
        for payload in [None, Some(512)] {
            let response = ask(&request(WEB, RecordType::SRV, payload), Ok(&places(9)));
            assert_eq!((response.truncation, response.answers.len()), (false, 9));
            assert!((1..9).contains(&response.additionals.len()));
        }
    }

    #[test]
    fn a_negative_answer_for_the_longest_name_fits_a_datagram() {
        let zone = ["d".repeat(59)];
        let labels = [63, 63, 63, 1].map(|length| "n".repeat(length)).join(".");
        let name = format!("{labels}.{}.", zone[0].to_uppercase());
        let request = request(&name, RecordType::A, Some(512));
        let query = Query::read(&request.to_vec().unwrap()).unwrap();
        let response = query.respond(&zone, Err(Code::NoName), 512).unwrap();
        let response = Message::from_vec(&response).unwrap();
        assert_eq!(response.response_code, ResponseCode::NXDomain);
        assert_eq!(
            (response.truncation, response.authorities.len()),
            (false, 1)
        );
    }

    #[test]
    fn edns_is_version_0_and_echoes_the_dnssec_flag() {
        let mut request = request(WEB, RecordType::A, Some(4096));
        request.edns.as_mut().unwrap().set_dnssec_ok(true);
        let edns = ask(&request, Ok(&[])).edns.unwrap();
        assert_eq!((edns.max_payload(), edns.flags().dnssec_ok), (1232, true));
        request.edns.as_mut().unwrap().set_version(1);
        let response = ask(&request, Ok(&places(1)));
        assert_eq!(u16::from(response.response_code), 16, "BADVERS");
        assert_eq!((response.version(), response.answers.len()), (0, 0));
    }

    #[test]
    fn unsupported_requests_are_rejected() {
        let good = request(WEB, RecordType::A, Some(1232));
        let code = |change: fn(&mut Message)| {
            let mut request = good.clone();
            change(&mut request);
            ask(&request, Ok(&[])).response_code
        };
        let update = code(|request| request.metadata.op_code = OpCode::Update);
        assert_eq!(update, ResponseCode::NotImp);
        let chaos = code(|request| request.queries[0].query_class = DNSClass::CH);
        assert_eq!(chaos, ResponseCode::Refused);
        let transfer = code(|request| request.queries[0].query_type = RecordType::AXFR);
        assert_eq!(transfer, ResponseCode::Refused);
        let empty = code(|request| request.queries.clear());
        assert_eq!(empty, ResponseCode::FormErr);
        let bytes = good.to_vec().unwrap();
        assert!((0..bytes.len()).all(|cut| Query::read(&bytes[..cut]).is_err()));
        let response = good.into_response().to_vec().unwrap();
        assert_eq!(Query::read(&response), Err(None));
    }
}
