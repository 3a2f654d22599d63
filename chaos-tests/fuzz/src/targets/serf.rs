//! The requests of Serf's RPC clients.

use shoal_serve_serf::limits;
use shoal_serve_serf::request::Request;

use super::PLAIN;
use crate::target::{Target, Verdict};

pub(super) const REQUEST: Target = Target {
    name: "serf-request",
    covers: "the requests of Serf's RPC clients",
    run,
    seeds: || {
        let commands: [&[u8]; 8] = [
            b"\xa9handshake\x81\xa7Version\x01",
            b"\xa4auth\x81\xa7AuthKey\xa1k",
            b"\xa7members",
            b"\xa5event\x83\xa4Name\xa1e\xa7Payload\xc4\x01\xff\xa8Coalesce\xc3",
            b"\xa4tags\x82\xa4Tags\x81\xa1k\xa1v\xaaDeleteTags\x91\xa1d",
            b"\xa4join\x82\xa8Existing\x91\xa1a\xa6Replay\xc2",
            b"\xa5query\x83\xa4Name\xa1q\xaaFilterTags\xc0\xa7Timeout\xcd\x01\x00",
            b"\xa7respond\x82\xa2ID\x01\xa7Payload\xa1x",
        ];
        let header: &[u8] = b"\x82\xa3Seq\x01\xa7Command";
        Vec::from(commands.map(|command| [header, command].concat()))
    },
    memory: PLAIN,
};

fn run(input: &[u8]) -> Verdict {
    let decoded = Request::decode(input);
    let Ok(Some((_, length))) = &decoded else {
        assert!(decoded.is_err() || input.len() < limits::REQUEST_BYTES);
        return Verdict::Refused;
    };
    // The result does not depend on how TCP splits the input.
    assert_eq!(Request::decode(&input[..*length]), decoded);
    assert_eq!(Request::decode(&input[..length - 1]), Ok(None));
    Verdict::Accepted
}
