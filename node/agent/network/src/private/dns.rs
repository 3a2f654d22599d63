//! Answers a task's DNS queries for the names of its networks.

use std::net::Ipv4Addr;

use hickory_proto::op::{Edns, Message, MessageType, Metadata, OpCode, ResponseCode};
use hickory_proto::rr::{RData, Record, RecordType};
use hickory_proto::serialize::binary::{BinEncodable as _, BinEncoder};
use shoal_api::network::Transport;

use super::protocol::{Client, Config};
use crate::forwarder::Verdict;
use crate::limits;
use crate::settings::Subnet;

/// Decides about one query.
pub fn answer(config: &Config, from: Ipv4Addr, query: &[u8], transport: Transport) -> Verdict {
    let client = config
        .clients
        .iter()
        .find(|it| it.address == from.to_bits());
    let (Some(client), Some(request)) = (client, decode(query)) else {
        return Verdict::Ignore;
    };
    let labels = request.queries[0].name.iter().map(String::from_utf8_lossy);
    let name = labels.collect::<Vec<_>>().join(".").to_ascii_lowercase();
    let found = lookup(config, client, &name);
    // Databases look up their clients' addresses, and must not wait for an outside server.
    let is_private = reversed(&name).is_some_and(|address| range(config).contains(address));
    if found.is_none() && !is_private && !client.is_internal {
        return Verdict::Forward;
    }
    let mut bytes = Vec::new();
    let mut encoder = BinEncoder::new(&mut bytes);
    encoder.set_max_size(match transport {
        Transport::Udp => request.max_payload().min(limits::PRIVATE_DNS_BYTES),
        Transport::Tcp => u16::MAX,
    });
    match response(&request, found).emit(&mut encoder) {
        Ok(()) => Verdict::Respond(bytes),
        Err(_) => Verdict::Ignore,
    }
}

/// The cluster's private range.
pub fn range(config: &Config) -> Subnet {
    Subnet::around(config.gateway.into(), config.range_prefix as u8)
}

/// A standard query with one question.
fn decode(query: &[u8]) -> Option<Message> {
    // The decoder allocates by the header's counts.
    let is_small = matches!(query.get(4..12)?, [0, 1, 0, 0, 0, 0, 0, 0..=2])
        && query.len() <= usize::from(limits::PRIVATE_DNS_BYTES);
    let message = is_small.then(|| Message::from_vec(query))?.ok()?;
    (message.message_type == MessageType::Query && message.op_code == OpCode::Query)
        .then_some(message)
}

fn lookup<'a>(config: &'a Config, client: &Client, name: &str) -> Option<&'a [u32]> {
    client.networks.iter().find_map(|network| {
        let zone = config.zones.iter().find(|zone| zone.network == *network)?;
        let at = zone.records.binary_search_by_key(&name, |it| &it.name);
        Some(&zone.records[at.ok()?].addresses[..])
    })
}

/// The address in a name of a reverse lookup.
fn reversed(name: &str) -> Option<Ipv4Addr> {
    let backwards: Ipv4Addr = name.strip_suffix(".in-addr.arpa")?.parse().ok()?;
    Some(backwards.to_bits().swap_bytes().into())
}

fn response(request: &Message, found: Option<&[u32]>) -> Message {
    let mut response = Message::new(request.id, MessageType::Response, OpCode::Query);
    response.metadata = Metadata::response_from_request(&request.metadata);
    response.metadata.authoritative = true;
    response.metadata.recursion_available = true;
    response.queries.clone_from(&request.queries);
    response.edns = request.edns.as_ref().map(|_| {
        let mut edns = Edns::new();
        edns.set_max_payload(limits::PRIVATE_DNS_BYTES);
        edns
    });
    let question = &request.queries[0];
    match found {
        None => response.metadata.response_code = ResponseCode::NXDomain,
        Some(addresses) if [RecordType::A, RecordType::ANY].contains(&question.query_type) => {
            // Rotating by the query id spreads clients over the addresses.
            let (last, first) =
                addresses.split_at(usize::from(request.id) % addresses.len().max(1));
            for address in first.iter().chain(last) {
                let data = RData::from(Ipv4Addr::from(*address));
                response.add_answer(Record::from_rdata(
                    question.name.clone(),
                    limits::PRIVATE_DNS_SECONDS,
                    data,
                ));
            }
        }
        // After NXDOMAIN for AAAA, musl and nginx would discard the A records.
        Some(_) => {}
    }
    response
}
