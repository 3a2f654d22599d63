//! Typed requests to `/shoal/v1/kv`.

use crate::response::{read, to_json};
use serde::Serialize;
use serde::de::DeserializeOwned;
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_http::query::encode;
use shoal_v1::kv::{KvList, PATH};

/// The nodes that a listing includes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Query<'a> {
    pub path: &'a str,
    pub depth: u32,
    pub has_values: bool,
}

impl Query<'_> {
    /// One node with its value.
    pub fn node(path: &str) -> Query<'_> {
        Query {
            path,
            depth: 0,
            has_values: true,
        }
    }

    /// Reads all pages. With `unchanged`, the first waits for another revision.
    pub fn list(self, client: &Client, unchanged: Option<i64>) -> Result<KvList, Failure> {
        let Query {
            path,
            depth,
            has_values,
        } = self;
        let url = format!(
            "{PATH}?path={}&depth={depth}&values={has_values}",
            encode(path)
        );
        let wait = unchanged
            .map(|it| format!("&unchanged={it}"))
            .unwrap_or_default();
        let mut list: KvList = read(&client.get(&format!("{url}{wait}"))?)?;
        while let Some(offset) = list.next {
            let page: KvList = read(&client.get(&format!("{url}&offset={offset}"))?)?;
            list.next = page.next;
            list.nodes.extend(page.nodes);
        }
        Ok(list)
    }
}

pub(crate) fn post<T: DeserializeOwned>(
    client: &Client,
    route: &str,
    body: &impl Serialize,
) -> Result<T, Failure> {
    read(&client.post(&format!("{PATH}/{route}"), &to_json(body))?)
}

/// A path without its first slash is absolute too.
pub(crate) fn absolute(text: &str) -> Result<String, String> {
    let path = format!("/{}", text.strip_prefix('/').unwrap_or(text));
    match !text.is_empty() && shoal_kv::path::is_valid(&path) {
        true => Ok(path),
        false => Err("write names separated by `/`, such as /shop/config, without `.`, `..` or a final slash".to_owned()),
    }
}
