//! Fuzz targets for the formats that the gossip driver parses itself: stream framing and multicast
//! DNS.

use std::pin::pin;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use shoal_membership::limits::FRAME_BYTES;
use shoal_peer::fuzzing::Pieces;

use super::mdns::records::{self, Heard, Instance};
use super::streams::frame;

/// Reads the frames of a stream that arrives in pieces. Also returns whether it ended cleanly.
fn frames(pieces: &[&[u8]]) -> (Vec<Bytes>, bool) {
    let mut stream = pieces.to_vec();
    stream.reverse();
    let mut stream = Pieces(stream);
    let mut found = Vec::new();
    loop {
        let next = pin!(frame(&mut stream));
        match next.poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(Ok(Some(frame))) => found.push(frame),
            Poll::Ready(Ok(None)) => return (found, true),
            Poll::Ready(Err(_)) => return (found, false),
            Poll::Pending => panic!("pieces in memory are never awaited"),
        }
    }
}

/// Fuzzes the gossip TCP port: the frames must not depend on how the input is split.
pub fn gossip_stream(input: &[u8]) -> bool {
    let whole = frames(&[input]);
    let pieces: Vec<&[u8]> = input.chunks(3).collect();
    assert_eq!(frames(&pieces), whole, "cuts carry no meaning");
    let most = whole.0.iter().map(Bytes::len).max();
    assert!(most.is_none_or(|most| (1..=FRAME_BYTES).contains(&most)));
    !whole.0.is_empty()
}

/// The seed corpus for [`gossip_stream`].
pub fn gossip_streams() -> Vec<Vec<u8>> {
    let frame = |body: &[u8]| {
        let length = u32::try_from(body.len()).expect("frames are bounded");
        [&length.to_be_bytes()[..], body].concat()
    };
    vec![
        frame(b"one"),
        [frame(b"first"), frame(&[7; 300]), frame(b"x")].concat(),
        frame(&[1; 2_000]),
        vec![0, 0, 0, 0],
        vec![0, 1, 0, 1, 9],
    ]
}

/// Fuzzes an mDNS message: each decoded instance must survive a round trip.
pub fn mdns_message(input: &[u8]) -> bool {
    let instances = match records::read(input) {
        Some(Heard::Answer(instances)) => instances,
        Some(Heard::Question) => return true,
        None => return false,
    };
    for instance in &instances {
        if instance.cluster.len() > shoal_membership::limits::LABEL_BYTES {
            continue;
        }
        let again = records::read(&records::answer(instance));
        assert_eq!(again, Some(Heard::Answer(vec![instance.clone()])));
    }
    !instances.is_empty()
}

/// The seed corpus for [`mdns_message`]: a query, and responses for IPv4 and IPv6.
pub fn mdns_messages() -> Vec<Vec<u8>> {
    let instance = |address: &str| Instance {
        id: "00000000000000000000000000000007".to_owned(),
        cluster: "shoal".to_owned(),
        address: address.parse().expect("an address"),
    };
    vec![
        records::question(),
        records::answer(&instance("10.0.0.1:7946")),
        records::answer(&instance("[fd00::1]:7946")),
    ]
}
