//! Questions and answers of DNS, as far as a name server for one small domain needs them.
//!
//! What deliberately does not live here: what a name stands for. *Source*: RFC 1035 (messages), RFC 2782 (SRV), RFC
//! 2308 (what is not there), RFC 6891 (longer answers). Names are read as those of multicast DNS are.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::ops::Range;

use bytes::BufMut;
use shoal_gossip_shell::gossip::mdns::message::{A, AAAA, ANY, IN, Reader, SRV, put_name};

use crate::limits;

const HEAD: usize = 12;
const RESPONSE: u16 = 0x8000;
const AUTHORITATIVE: u16 = 0x0400;
const TRUNCATED: u16 = 0x0200;
const RECURSION_WANTED: u16 = 0x0100;
const OPERATION: u16 = 0x7800;
const START: u16 = 6;
const OPTIONS: u16 = 41;
/// Where the name of the question stands, as a pointer.
const ASKED: u16 = 0xc000 + HEAD as u16;

/// One question.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    id: u16,
    flags: u16,
    /// In lower case, the innermost first.
    pub labels: Vec<String>,
    kind: u16,
    /// Its own bytes, which the answer repeats.
    text: Range<usize>,
    /// How long an answer the asker takes, if it says so.
    room: Option<u16>,
}

/// How an answer ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    /// The name is there; what was asked of it may not be.
    Fine = 0,
    /// The question makes no sense.
    Malformed = 1,
    /// It cannot be answered now.
    Failed = 2,
    /// There is no such name.
    NoName = 3,
    /// Only questions are answered.
    Unsupported = 4,
    /// The name is somebody else's.
    Refused = 5,
}

/// Where something is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place {
    /// Its machine.
    pub address: IpAddr,
    /// Its port, if it has one.
    pub port: Option<u16>,
}

/// Reads a message; `Err` holds the answer to one that is no question, and nothing for what is answered by nothing.
///
/// # Errors
/// See above.
pub fn read(message: &[u8]) -> Result<Question, Option<Vec<u8>>> {
    let mut reader = Reader { message, at: 0 };
    let head = [(); 6].map(|()| reader.number());
    let [
        Some(id),
        Some(flags),
        Some(questions),
        Some(answers),
        Some(others),
        Some(more),
    ] = head
    else {
        return Err(None);
    };
    if flags & RESPONSE != 0 {
        return Err(None);
    }
    let refused = |code| Err(Some(bare(id, flags, code)));
    if flags & OPERATION != 0 {
        return refused(Code::Unsupported);
    }
    let asked = (|| {
        let labels = reader.name()?;
        let (kind, class) = (reader.number()?, reader.number()?);
        matches!(class, IN | ANY).then_some((labels, kind))
    })();
    let (Some((labels, kind)), 1, 0, 0) = (asked, questions, answers, others) else {
        return refused(Code::Malformed);
    };
    let text = HEAD..reader.at;
    let mut room = None;
    for _ in 0..more.min(limits::DNS_RECORDS) {
        let record = (|| {
            let _name = reader.name()?;
            let (kind, class) = (reader.number()?, reader.number()?);
            let _seconds = (reader.number()?, reader.number()?);
            let length = reader.number()?;
            reader.body(usize::from(length))?;
            Some((kind, class))
        })();
        match record {
            Some((OPTIONS, class)) => room = Some(class),
            Some(_) => {}
            None => return refused(Code::Malformed),
        }
    }
    Ok(Question {
        id,
        flags,
        labels,
        kind,
        text,
        room,
    })
}

fn bare(id: u16, flags: u16, code: Code) -> Vec<u8> {
    let mut message = Vec::with_capacity(HEAD);
    message.put_u16(id);
    message.put_u16(RESPONSE | flags & (OPERATION | RECURSION_WANTED) | code as u16);
    message.put_slice(&[0; 8]);
    message
}

impl Question {
    /// The longest answer that the asker takes in one datagram.
    pub fn room(&self) -> usize {
        let room = self.room.unwrap_or(limits::DNS_PLAIN_BYTES);
        let room = room.clamp(limits::DNS_PLAIN_BYTES, limits::DNS_DATAGRAM_BYTES);
        usize::from(room)
    }

    /// Writes the answer, at most so long: one that has no room for all says so. `message` is what was read; `domain`
    /// is ours.
    pub fn answer(
        &self,
        message: &[u8],
        domain: &[String],
        found: Result<&[Place], Code>,
        room: usize,
    ) -> Vec<u8> {
        let (places, code) = match found {
            Ok(places) => (places, Code::Fine),
            Err(code) => (&[][..], code),
        };
        let (mut answers, mut hosts) = (Records::default(), Records::default());
        // Each asker has another one first.
        let first = usize::from(self.id) % places.len().max(1);
        let mut told = BTreeSet::new();
        for place in places[first..].iter().chain(&places[..first]) {
            // Several may be on one machine.
            let is_new = told.insert(place.address);
            self.put(*place, is_new, domain, (&mut answers, &mut hosts));
        }
        let is_domain = code == Code::Fine && self.labels == domain;
        if is_domain && matches!(self.kind, START | ANY) {
            answers.put_asked(START, |body| put_start(body, domain));
        }
        let text = &message[self.text.clone()];
        let is_ours = matches!(code, Code::Fine | Code::NoName);
        let mut start = Records::default();
        if is_ours && answers.ends.is_empty() {
            start.put(domain, START, |body| put_start(body, domain));
        }
        let options = usize::from(self.room.is_some()) * 11;
        let left = room.saturating_sub(HEAD + text.len() + options + start.bytes.len());
        let (answered, is_cut) = answers.fit(left);
        let (hosted, _) = hosts.fit(left - answers.upto(answered));
        let mut flags = RESPONSE | self.flags & RECURSION_WANTED | code as u16;
        flags |= if is_ours { AUTHORITATIVE } else { 0 };
        flags |= if is_cut { TRUNCATED } else { 0 };
        let mut out = Vec::with_capacity(room.min(usize::from(limits::DNS_DATAGRAM_BYTES)));
        let more = hosted + usize::from(self.room.is_some());
        let counts = [1, answered, start.ends.len(), more];
        out.put_u16(self.id);
        out.put_u16(flags);
        for count in counts {
            out.put_u16(u16::try_from(count).unwrap_or(u16::MAX));
        }
        out.put_slice(text);
        out.put_slice(&answers.bytes[..answers.upto(answered)]);
        out.put_slice(&start.bytes);
        out.put_slice(&hosts.bytes[..hosts.upto(hosted)]);
        if self.room.is_some() {
            out.put_slice(&[0, 0, OPTIONS as u8]);
            out.put_u16(limits::DNS_DATAGRAM_BYTES);
            out.put_slice(&[0; 6]);
        }
        out
    }

    /// The records of one place, as far as they are asked for; its address once only.
    fn put(
        &self,
        place: Place,
        is_new: bool,
        domain: &[String],
        (answers, hosts): (&mut Records, &mut Records),
    ) {
        let address = |body: &mut Vec<u8>| match place.address {
            IpAddr::V4(ip) => body.put_slice(&ip.octets()),
            IpAddr::V6(ip) => body.put_slice(&ip.octets()),
        };
        let kind = match place.address {
            IpAddr::V4(_) => A,
            IpAddr::V6(_) => AAAA,
        };
        if is_new && (self.kind == kind || self.kind == ANY) {
            answers.put_asked(kind, address);
        }
        if let Some(port) = place.port.filter(|_| matches!(self.kind, SRV | ANY)) {
            let target = target(place.address, domain);
            answers.put_asked(SRV, |body| {
                body.put_u32(0);
                body.put_u16(port);
                put_labels(body, &target);
            });
            if is_new {
                hosts.put(&target, kind, address);
            }
        }
    }
}

/// The name of a machine, which is its address in other words.
fn target(address: IpAddr, domain: &[String]) -> Vec<String> {
    let own = match address {
        IpAddr::V4(ip) => ip.to_string().replace('.', "-"),
        IpAddr::V6(ip) => format!("{:032x}", u128::from(ip)),
    };
    let mut labels = vec![own, "address".to_owned()];
    labels.extend_from_slice(domain);
    labels
}

/// The address that a label of `target` is.
pub fn address_of(label: &str) -> Option<IpAddr> {
    match label.len() {
        32 => u128::from_str_radix(label, 16)
            .ok()
            .map(|bits| IpAddr::V6(bits.into())),
        _ => label.replace('-', ".").parse().ok().map(IpAddr::V4),
    }
}

fn put_labels(body: &mut Vec<u8>, labels: &[String]) {
    let labels: Vec<&str> = labels.iter().map(String::as_str).collect();
    put_name(body, &labels);
}

/// Who answers for the domain, and for how long it holds that something is not there.
fn put_start(body: &mut Vec<u8>, domain: &[String]) {
    for own in ["ns", "hostmaster"] {
        let name = std::iter::once(own).chain(domain.iter().map(String::as_str));
        put_name(body, &name.collect::<Vec<&str>>());
    }
    // Its number and the pauses of secondary servers, of which there are none.
    for number in [1, 3600, 600, 86_400, limits::DNS_SECONDS] {
        body.put_u32(number);
    }
}

/// Records on their way into an answer.
#[derive(Debug, Default)]
struct Records {
    bytes: Vec<u8>,
    /// Where each ends.
    ends: Vec<usize>,
}

impl Records {
    fn put(&mut self, name: &[String], kind: u16, body: impl FnOnce(&mut Vec<u8>)) {
        put_labels(&mut self.bytes, name);
        self.finish(kind, body);
    }

    /// Of the name that was asked for.
    fn put_asked(&mut self, kind: u16, body: impl FnOnce(&mut Vec<u8>)) {
        self.bytes.put_u16(ASKED);
        self.finish(kind, body);
    }

    fn finish(&mut self, kind: u16, body: impl FnOnce(&mut Vec<u8>)) {
        self.bytes.put_u16(kind);
        self.bytes.put_u16(IN);
        self.bytes.put_u32(limits::DNS_SECONDS);
        let mut written = Vec::new();
        body(&mut written);
        self.bytes
            .put_u16(u16::try_from(written.len()).expect("bodies are short"));
        self.bytes.put_slice(&written);
        self.ends.push(self.bytes.len());
    }

    /// How many have room, and whether some have none.
    fn fit(&self, room: usize) -> (usize, bool) {
        let count = self.ends.partition_point(|end| *end <= room);
        (count, count < self.ends.len())
    }

    /// The bytes of so many.
    fn upto(&self, count: usize) -> usize {
        match count {
            0 => 0,
            count => self.ends[count - 1],
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn domain() -> Vec<String> {
        vec!["shoal".to_owned()]
    }

    /// A question, as `dig` writes it.
    fn ask(name: &[&str], kind: u16, room: Option<u16>) -> Vec<u8> {
        let mut message = vec![0x12, 0x34, 0x01, 0x20, 0, 1, 0, 0, 0, 0, 0];
        message.push(u8::from(room.is_some()));
        put_name(&mut message, name);
        message.put_u16(kind);
        message.put_u16(IN);
        if let Some(room) = room {
            message.put_slice(&[0, 0, 41]);
            message.put_u16(room);
            message.put_slice(&[0; 6]);
        }
        message
    }

    fn places(count: u8) -> Vec<Place> {
        let place = |number| Place {
            address: [10, 0, 0, number].into(),
            port: Some(31_000 + u16::from(number)),
        };
        (0..count).map(place).collect()
    }

    fn number(message: &[u8], at: usize) -> u16 {
        u16::from_be_bytes([message[at], message[at + 1]])
    }

    #[test]
    fn what_is_asked_is_answered() {
        let message = ask(&["Web", "service", "shoal"], A, None);
        let question = read(&message).unwrap();
        assert_eq!(question.labels, ["web", "service", "shoal"]);
        let answer = question.answer(&message, &domain(), Ok(&places(2)), question.room());
        assert_eq!(number(&answer, 0), 0x1234);
        assert_eq!(number(&answer, 2), 0x8500);
        assert_eq!(&answer[4..12], [0, 1, 0, 2, 0, 0, 0, 0]);
        assert_eq!(&answer[12..16], b"\x03Web", "as it was written");
        assert!(answer.ends_with(&[10, 0, 0, 1]));
        let answer = question.answer(&message, &domain(), Err(Code::NoName), question.room());
        assert_eq!((number(&answer, 2), number(&answer, 8)), (0x8503, 1));
        let message = ask(&["web", "service", "shoal"], SRV, Some(4096));
        let question = read(&message).unwrap();
        let answer = question.answer(&message, &domain(), Ok(&places(1)), question.room());
        assert_eq!(&answer[4..12], [0, 1, 0, 1, 0, 0, 0, 2]);
        let own = b"\x0810-0-0-0\x07address\x05shoal\x00";
        let told = answer.windows(own.len()).filter(|part| part == own).count();
        assert_eq!(told, 2, "the port's machine, and its address");
        assert_eq!(address_of("10-0-0-0"), Some([10, 0, 0, 0].into()));
    }

    #[test]
    fn the_start_of_the_domain_is_answered_and_not_only_mentioned() {
        let counts = |name: &[&str]| {
            let message = ask(name, START, None);
            let question = read(&message).unwrap();
            let answer = question.answer(&message, &domain(), Ok(&[]), question.room());
            (number(&answer, 6), number(&answer, 8))
        };
        assert_eq!(counts(&["shoal"]), (1, 0));
        assert_eq!(counts(&["service", "shoal"]), (0, 1));
    }

    #[test]
    fn an_answer_is_never_too_long() {
        for kind in [A, SRV, ANY] {
            for (room, many) in [(None, 200), (Some(600), 200), (Some(65_000), 255)] {
                let message = ask(&["web", "service", "shoal"], kind, room);
                let question = read(&message).unwrap();
                let found = places(many);
                let answer = question.answer(&message, &domain(), Ok(&found), question.room());
                assert!(answer.len() <= question.room(), "{kind} {room:?}");
                assert_ne!(number(&answer, 2) & TRUNCATED, 0);
                let whole = question.answer(&message, &domain(), Ok(&found), 65_000);
                assert_eq!(number(&whole, 2) & TRUNCATED, 0);
            }
        }
    }

    #[test]
    fn a_refusal_of_the_longest_name_has_room() {
        let domain = "d".repeat(59);
        let name = [63, 63, 63, 2].map(|length| "n".repeat(length));
        let mut labels: Vec<&str> = name.iter().map(String::as_str).collect();
        labels.push(&domain);
        for room in [None, Some(512)] {
            let message = ask(&labels, A, room);
            let question = read(&message).unwrap();
            let domain = std::slice::from_ref(&domain);
            let answer = question.answer(&message, domain, Err(Code::NoName), question.room());
            assert!(answer.len() <= 512, "{}", answer.len());
        }
    }

    #[test]
    fn what_is_no_question_is_refused() {
        let good = ask(&["web", "shoal"], A, Some(1232));
        for cut in 0..good.len() {
            let read = read(&good[..cut]);
            assert!(read.is_err(), "cut at {cut}");
        }
        let mut answer = good.clone();
        answer[2] |= 0x80;
        assert_eq!(
            read(&answer),
            Err(None),
            "who answers answers could be made to for ever"
        );
        let mut update = good;
        update[2] |= 0x28;
        let refused = read(&update).unwrap_err().unwrap();
        assert_eq!(number(&refused, 2) & 0xf, Code::Unsupported as u16);
    }
}
