//! Sticky sessions without state, so that all agents choose the same instance.
//!
//! The cookie holds a keyed hash of the instance's address. Without a valid cookie, rendezvous hashing of the client's
//! address selects the instance.

use std::net::IpAddr;

use http::header::{COOKIE, SET_COOKIE};
use http::{HeaderMap, HeaderValue};
use ring::hmac;

use crate::config::Route;
use crate::headers;

/// The cookie of one route.
#[derive(Debug)]
pub(crate) struct Sticky {
    /// With `=`. Each route of a host has its own.
    name: String,
    /// The address and the token of each instance, in the route's order.
    tokens: Vec<(String, u64)>,
    /// Without a key, a client could find the address by trying all of them, so no cookie is set.
    has_key: bool,
}

/// What selects the instance of one request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Affinity {
    cookie: Option<u64>,
    client: u64,
    is_secure: bool,
}

impl Sticky {
    pub fn new(key: &[u8], route: &Route) -> Sticky {
        let signer = hmac::Key::new(hmac::HMAC_SHA256, key);
        let token = |text: &str| {
            let tag = hmac::sign(&signer, format!("{} {text}", route.service).as_bytes());
            (tag.as_ref().first_chunk::<8>()).map_or(0, |it| u64::from_be_bytes(*it))
        };
        Sticky {
            name: format!("shoal_{:08x}=", token(&route.path) >> 32),
            tokens: route
                .instances()
                .map(|it| (it.clone(), token(it)))
                .collect(),
            has_key: !key.is_empty(),
        }
    }

    pub fn affinity(&self, client: IpAddr, request: &HeaderMap) -> Affinity {
        let values = request.get_all(COOKIE).into_iter();
        let mut cookies = values.flat_map(|it| it.as_bytes().split(|byte| *byte == b';'));
        let bits = match client {
            IpAddr::V4(it) => u128::from(it.to_bits()),
            IpAddr::V6(it) => it.to_bits(),
        };
        Affinity {
            cookie: cookies.find_map(|cookie| {
                let value = cookie.trim_ascii().strip_prefix(self.name.as_bytes())?;
                u64::from_str_radix(str::from_utf8(value).ok()?, 16).ok()
            }),
            client: mix(mix((bits >> 64) as u64) ^ bits as u64),
            is_secure: headers::is_secure(request),
        }
    }

    /// The index of the best instance that `is_good` accepts.
    pub fn choose(&self, affinity: Affinity, is_good: impl Fn(usize) -> bool) -> Option<usize> {
        let rank = |at: &usize| {
            let token = self.tokens[*at].1;
            (affinity.cookie == Some(token), mix(token ^ affinity.client))
        };
        // `is_good` takes a lock, so the usual request asks only once.
        let best = (0..self.tokens.len()).max_by_key(rank);
        let others = (0..self.tokens.len()).filter(|at| is_good(*at));
        best.filter(|at| is_good(*at))
            .or_else(|| others.max_by_key(rank))
    }

    pub fn set_cookie(&self, affinity: Affinity, instance: &str, response: &mut HeaderMap) {
        if let Some((_, token)) = self.tokens.iter().find(|it| it.0 == instance)
            && self.has_key
            && affinity.cookie != Some(*token)
        {
            let secure = if affinity.is_secure { "; Secure" } else { "" };
            let cookie = format!(
                "{}{token:016x}; Path=/; HttpOnly; SameSite=Lax{secure}",
                self.name
            );
            response.append(
                SET_COOKIE,
                HeaderValue::try_from(cookie).expect("it is printable"),
            );
        }
    }
}

/// The finalizer of SplitMix64. Unlike the standard hasher, it is the same in every build.
fn mix(mut bits: u64) -> u64 {
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_cookie_holds_on_another_agent_and_from_any_address() {
        let sticky = |count: u8| {
            let backends = (0..count).map(|it| format!("a:{it}")).collect();
            Sticky::new(
                b"key",
                &Route {
                    backends,
                    ..Route::default()
                },
            )
        };
        let (first, second, mut headers) = (sticky(2), sticky(3), HeaderMap::new());
        let chosen = |headers: &HeaderMap, failed: usize| {
            let all = (0..100_u8).map(|it| second.affinity([10, 0, 0, it].into(), headers));
            BTreeSet::from_iter(all.filter_map(|it| second.choose(it, |at| at != failed)))
        };
        assert_eq!(chosen(&headers, 9), BTreeSet::from([0, 1, 2]));
        let affinity = first.affinity([0_u8; 4].into(), &headers);
        first.set_cookie(affinity, "a:1", &mut headers);
        headers.insert(COOKIE, headers[SET_COOKIE].clone());
        assert_eq!(chosen(&headers, 9), BTreeSet::from([1]));
        assert_eq!(chosen(&headers, 1), BTreeSet::from([0, 2]));
    }
}
