//! Answers a task's DNS queries for the names of its networks.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use hickory_proto::op::{Edns, Message, MessageType, Metadata, OpCode, ResponseCode};
use hickory_proto::rr::{RData, Record, RecordType};
use hickory_proto::serialize::binary::{BinEncodable as _, BinEncoder};
use shoal_api::network::Transport;

use super::plan::resolver_alias;
use super::protocol::{Client, Config};
use crate::forwarder::{OwnServers, Verdict};
use crate::limits;
use crate::resolver::DNS_PORT;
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
    let own = client.records.iter().find(|it| it.name == name);
    let found = own.map(|it| it.addresses.clone()).or_else(|| {
        // Rotating by the query id spreads clients over the addresses.
        let all = config.lookup(&client.networks, &name)?;
        let (last, first) = all.split_at(usize::from(request.id) % all.len().max(1));
        Some([first, last].concat())
    });
    // Databases look up their clients' addresses, and must not wait for an outside server.
    let is_private = reversed(&name).is_some_and(|address| range(config).contains(address));
    if found.is_none() && !is_private {
        let servers = own_servers(config, client);
        if servers.is_some() || !client.is_internal {
            return Verdict::Forward(servers);
        }
    }
    let mut bytes = Vec::new();
    let mut encoder = BinEncoder::new(&mut bytes);
    encoder.set_max_size(match transport {
        Transport::Udp => request.max_payload().min(limits::PRIVATE_DNS_BYTES),
        Transport::Tcp => u16::MAX,
    });
    match response(&request, found.as_deref()).emit(&mut encoder) {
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

/// The name servers of a task, without the addresses of this server. `None` if the host's servers apply.
fn own_servers(config: &Config, client: &Client) -> Option<OwnServers> {
    let gateway = Ipv4Addr::from(config.gateway);
    let this = [
        gateway,
        resolver_alias(Subnet::around(gateway, 30)),
        Ipv4Addr::new(127, 0, 0, 11),
    ];
    let all = client
        .servers
        .iter()
        .filter_map(|it| it.parse::<IpAddr>().ok());
    let others = all.filter(|it| !this.map(IpAddr::V4).contains(&it.to_canonical()));
    let servers = Vec::from_iter(others.map(|it| SocketAddr::new(it, DNS_PORT)));
    (!servers.is_empty()).then(|| OwnServers {
        servers,
        namespace: client.namespace.clone(),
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
            for address in addresses {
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
