//! The key `uplink_proxy`.

use base64::prelude::{BASE64_STANDARD, Engine};
use shoal_host::address::parse_host_port;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::decode;
use shoal_peer::Proxy;

use crate::key::{Setting, Shape};

/// Reads the URL of a proxy.
///
/// # Errors
/// The expected form. It does not repeat the URL, which may hold a password.
pub fn parse(url: &str) -> Result<Proxy, String> {
    let invalid = || format!("expected {}", Proxy::RANGE);
    let rest = url
        .strip_prefix("http://")
        .ok_or_else(invalid)?
        .trim_end_matches('/');
    let (user, address) = rest.rsplit_once('@').unwrap_or(("", rest));
    let user = decode(&user.replace('+', "%2B")).ok_or_else(invalid)?;
    Ok(Proxy {
        address: parse_host_port(address).map_err(|_| invalid())?,
        authorization: (!user.is_empty())
            .then(|| format!("Basic {}", BASE64_STANDARD.encode(user))),
    })
}

/// The error for a node outside a remote site, whose gossip with the masters cannot pass a proxy.
pub fn needs_site() -> Failure {
    let hint = "remove it, or join with a token from `shoal cluster token create --site NAME`";
    Failure::new(
        Exit::Usage,
        "uplink_proxy is only for a node in a remote site",
        hint,
    )
}

impl Setting for Proxy {
    const SHAPE: Shape = Shape::Text;
    const RANGE: &'static str = "`http://HOST:PORT` or `http://USER:PASSWORD@HOST:PORT`";
    const PLACEHOLDER: &'static str = "URL";
    const SECRET: bool = true;

    fn read(texts: &[String]) -> Result<Self, String> {
        parse(&texts.concat())
    }

    fn texts(&self) -> Vec<String> {
        let user = if self.authorization.is_some() {
            "***@"
        } else {
            ""
        };
        vec![format!("http://{user}{}", self.address)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_decoded_and_never_shown() {
        let proxy = parse("http://till:a+b%40c@proxy.lan:3128/").unwrap();
        assert_eq!(
            proxy.authorization,
            Some(format!("Basic {}", BASE64_STANDARD.encode("till:a+b@c")))
        );
        assert_eq!(proxy.texts(), ["http://***@proxy.lan:3128"]);
        for url in [
            "socks5://u:hidden@p:1",
            "http://u:hidden@p",
            "http://u:hidden@p:1/path",
        ] {
            assert!(!parse(url).unwrap_err().contains("hidden"));
        }
    }
}
