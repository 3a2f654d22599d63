//! Chooses the proxy for a URL from `http_proxy`, `https_proxy`, `all_proxy` and `no_proxy`.
//!
//! reqwest's own matcher is not used: it ignores ports and `*.` in `no_proxy`, applies `*` only to names, and sends
//! loopback requests to the proxy. The rules here are those of Go, and so of Docker.

use std::fmt;
use std::net::IpAddr;

use reqwest::Url;

use super::Error;

/// The proxy settings of a client. Loopback destinations never use a proxy.
#[derive(Default)]
pub struct Proxies {
    /// An invalid value fails only the requests that would use it.
    http: Option<Result<Url, Error>>,
    https: Option<Result<Url, Error>>,
    /// The value of `no_proxy`, in lower case.
    exempt: String,
}

/// Proxy URLs may hold passwords.
impl fmt::Debug for Proxies {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Proxies").finish_non_exhaustive()
    }
}

impl Proxies {
    /// Every connection is direct. Use this for requests to nodes and tasks.
    pub fn never() -> Proxies {
        Proxies::default()
    }

    /// Reads the environment variables. The lower-case name wins, and an empty value counts as unset.
    pub fn from_environment() -> Proxies {
        Proxies::from_variables(|name| std::env::var(name).ok())
    }

    pub(super) fn from_variables(lookup: impl Fn(&str) -> Option<String>) -> Proxies {
        let variable = |name: &str| {
            let mut names = [name.to_owned(), name.to_uppercase()].into_iter();
            names.find_map(|name| {
                let value = lookup(&name).filter(|value| !value.trim().is_empty())?;
                Some((name, value))
            })
        };
        let proxy = |name| {
            let (name, value) = variable(name).or_else(|| variable("all_proxy"))?;
            Some(parse(&name, value.trim()))
        };
        let (_, exempt) = variable("no_proxy").unwrap_or_default();
        Proxies {
            http: proxy("http_proxy"),
            https: proxy("https_proxy"),
            exempt: exempt.to_lowercase(),
        }
    }

    /// The proxy for a URL, or `None` for a direct connection.
    pub(super) fn choose(&self, url: &Url) -> Result<Option<&Url>, Error> {
        let proxy = match url.scheme() {
            "https" => &self.https,
            _ => &self.http,
        };
        let host = bare(url.host_str().unwrap_or_default());
        let port = url.port_or_known_default().unwrap_or_default();
        let local = ["localhost", "127.0.0.0/8", "::1", "0.0.0.0", "::"];
        let mut exempt = self.exempt.split([',', ' ']).chain(local);
        match proxy {
            Some(proxy) if !exempt.any(|entry| matches(entry.trim(), host, port)) => {
                proxy.as_ref().map(Some).map_err(Error::clone)
            }
            Some(_) | None => Ok(None),
        }
    }
}

fn parse(name: &str, value: &str) -> Result<Url, Error> {
    let url = match value.contains("://") {
        true => super::url(value),
        false => super::url(&format!("http://{value}")),
    };
    url.map_err(|error| Error::invalid(format!("cannot use the proxy in {name}: {error}")))
}

/// A host without brackets and without a final dot.
fn bare(host: &str) -> &str {
    host.trim_matches(['[', ']']).trim_end_matches('.')
}

/// Whether an entry of `no_proxy` covers a destination: `*`, a CIDR block, or an address or domain with an optional
/// port. A domain includes its subdomains.
fn matches(entry: &str, host: &str, port: u16) -> bool {
    let address = host.parse::<IpAddr>().ok();
    if let Some((network, prefix)) = entry.split_once('/') {
        return match (bare(network).parse(), prefix.parse(), address) {
            (Ok(network), Ok(prefix), Some(address)) => contains(network, prefix, address),
            _ => false,
        };
    }
    let name = match entry.rsplit_once(':') {
        Some((name, only)) if name.ends_with(']') || !name.contains(':') => {
            if only.parse() != Ok(port) {
                return false;
            }
            bare(name)
        }
        Some(_) | None => bare(entry),
    };
    let domain = name.trim_start_matches("*.").trim_start_matches('.');
    match address {
        _ if name == "*" => true,
        Some(address) => name.parse() == Ok(address),
        None => {
            let rest = host.strip_suffix(domain);
            rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
        }
    }
}

fn contains(network: IpAddr, prefix: u32, address: IpAddr) -> bool {
    let common = match (network, address) {
        (IpAddr::V4(a), IpAddr::V4(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
        (IpAddr::V6(a), IpAddr::V6(b)) => (a.to_bits() ^ b.to_bits()).leading_zeros(),
        (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => return false,
    };
    common >= prefix
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(variables: &[(&str, &str)], url: &str) -> Result<Option<String>, String> {
        let proxies = Proxies::from_variables(|name| {
            let found = variables.iter().find(|(key, _)| *key == name);
            found.map(|(_, value)| (*value).to_owned())
        });
        let proxy = proxies.choose(&url.parse().unwrap());
        (proxy.map(|proxy| proxy.map(Url::to_string))).map_err(|error| error.to_string())
    }

    #[test]
    fn the_most_specific_variable_wins() {
        let variables = [
            ("http_proxy", "lower:1"),
            ("HTTP_PROXY", "http://upper:2"),
            ("https_proxy", ""),
            ("ALL_PROXY", "https://all:3"),
        ];
        let proxy = |variables, url| chosen(variables, url).unwrap().unwrap();
        assert_eq!(proxy(&variables, "http://a.test"), "http://lower:1/");
        assert_eq!(proxy(&variables[1..], "http://a.test"), "http://upper:2/");
        assert_eq!(proxy(&variables, "https://a.test"), "https://all:3/");
        assert_eq!(chosen(&variables[..2], "https://a.test"), Ok(None));
    }

    #[test]
    fn no_proxy_covers_domains_addresses_and_networks() {
        for (entry, url, is_direct) in [
            ("", "http://localhost:8", true),
            ("", "http://127.0.0.9", true),
            ("", "http://[::1]", true),
            (",", "http://a.test", false),
            ("*", "http://192.0.2.1", true),
            ("x, Corp.Test", "http://a.corp.test.", true),
            ("corp.test", "http://acorp.test", false),
            (".corp.test", "http://corp.test", true),
            ("*.corp.test", "http://a.corp.test", true),
            ("corp.test:443", "https://corp.test", true),
            ("corp.test:443", "http://corp.test", false),
            ("2.1", "http://192.0.2.1", false),
            ("192.0.2.1:5000", "http://192.0.2.1:5000", true),
            ("192.0.2.0/25", "http://192.0.2.127", true),
            ("192.0.2.0/25", "http://192.0.2.128", false),
            ("2001:db8::/32", "http://[2001:db8::7]", true),
            ("2001:db8::7", "http://[2001:db8::7]", true),
            ("[2001:db8::7]:81", "http://[2001:db8::7]:81", true),
        ] {
            let proxy = chosen(&[("all_proxy", "proxy:1"), ("NO_PROXY", entry)], url);
            assert_eq!(proxy.unwrap().is_none(), is_direct, "{entry} {url}");
        }
    }

    #[test]
    fn an_unusable_proxy_is_named_without_its_password() {
        let variables = [("ALL_PROXY", "socks5://ops:secret@proxy:1080")];
        let expected =
            "cannot use the proxy in ALL_PROXY: the URL must start with http:// or https://";
        assert_eq!(chosen(&variables, "http://a.test").unwrap_err(), expected);
        assert_eq!(chosen(&variables, "http://localhost"), Ok(None));
    }
}
