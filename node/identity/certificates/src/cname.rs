//! Follows the CNAME records that delegate a DNS-01 challenge to another zone.

use hickory_proto::op::{Message, MessageType, OpCode, Query, ResponseCode};
use hickory_proto::rr::{Name, RData, RecordType};
use shoal_network::ResolvConf;

use crate::limits::CNAME_CHAIN;
use crate::rfc2136::exchange;

/// The last name of the chain that starts at `name`, in lower case. Both have a final dot.
pub(crate) async fn target(name: &str, resolver: Option<&str>) -> Result<String, String> {
    let servers = match resolver {
        Some(server) => vec![server.to_owned()],
        None => ResolvConf::of_host()
            .servers()
            .iter()
            .map(ToString::to_string)
            .collect(),
    };
    let mut name = Name::from_ascii(name).map_err(|error| error.to_string())?;
    for _ in 0..=CNAME_CHAIN {
        let mut answer = Err(String::new());
        for server in &servers {
            if answer.is_err() {
                answer = alias(&name, server)
                    .await
                    .map_err(|why| format!("resolver {server}: {why}"));
            }
        }
        match answer? {
            Some(next) => name = next,
            None => return Ok(name.to_lowercase().to_ascii()),
        }
    }
    Err(format!(
        "it has more than {CNAME_CHAIN} CNAME records in a row"
    ))
}

async fn alias(name: &Name, server: &str) -> std::io::Result<Option<Name>> {
    let id = u16::from_be_bytes(shoal_pki::token::random());
    let mut query = Message::new(id, MessageType::Query, OpCode::Query);
    query.metadata.recursion_desired = true;
    query.add_query(Query::query(name.clone(), RecordType::CNAME));
    let response = exchange(server, &query.to_vec().map_err(std::io::Error::other)?).await?;
    let response = Message::from_vec(&response).map_err(std::io::Error::other)?;
    let code = response.metadata.response_code;
    if ![ResponseCode::NoError, ResponseCode::NXDomain].contains(&code) {
        return Err(std::io::Error::other(format!("{code} for {name}")));
    }
    Ok(response
        .answers
        .iter()
        .find_map(|record| match &record.data {
            RData::CNAME(next) if record.name == *name => Some(next.0.clone()),
            _ => None,
        }))
}
