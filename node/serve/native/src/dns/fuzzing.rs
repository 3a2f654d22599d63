//! The fuzz target for DNS queries.

use super::names::{Code, Place};
use super::query::Query;

/// Checks that each response fits the size limit and is not itself a query. Returns whether the
/// input is a valid query.
pub fn dns_question(input: &[u8]) -> bool {
    let question = match Query::read(input) {
        Ok(question) => question,
        Err(refusal) => {
            assert!(refusal.is_none_or(|answer| Query::read(&answer) == Err(None)));
            return false;
        }
    };
    let domain = ["shoal".to_owned()];
    let places = (0..100).map(|number| Place {
        address: [10, 0, 0, number].into(),
        port: Some(u16::from(number)),
    });
    let places: Vec<Place> = places.collect();
    for found in [Ok(&places[..]), Ok(&[]), Err(Code::NoName)] {
        let answer = question.respond(&domain, found, question.datagram_bytes());
        let answer = answer.expect("every query gets a response");
        assert!(answer.len() <= usize::from(question.datagram_bytes()));
        assert_eq!(Query::read(&answer), Err(None), "an answer is no question");
    }
    true
}

/// The seed corpus for [`dns_question`].
pub fn dns_questions() -> Vec<Vec<u8>> {
    let plain = b"\x12\x34\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00\x03web\x07service\x05shoal\x00\x00\x01\x00\x01";
    let mut longer = plain.to_vec();
    longer[11] = 1;
    longer.extend_from_slice(b"\x00\x00\x29\x10\x00\x00\x00\x00\x00\x00\x00");
    let mut ports = longer.clone();
    ports[31] = 33;
    vec![plain.to_vec(), longer, ports]
}
