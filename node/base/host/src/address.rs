//! Parses `HOST:PORT` addresses from flags, configuration files and gossip tags.

use std::net::Ipv6Addr;

use shoal_api::agent::HostPort;

/// The end of the kernel's label for a floating address. A node never takes such an address as its own.
pub const FLOATING_LABEL: &str = ":shoal";

/// Reads `HOST:PORT`, `1.2.3.4:PORT` or `[v6]:PORT`.
///
/// # Errors
/// The address is invalid. The message says why.
pub fn parse_host_port(text: &str) -> Result<HostPort, String> {
    if let Some((scheme, _)) = text.split_once("://") {
        return Err(format!(
            "the address is a URL, expected HOST:PORT without '{scheme}://'"
        ));
    }
    if text.trim_matches(['[', ']']).parse::<Ipv6Addr>().is_ok() {
        return Err(format!(
            "'{text}' has no port, expected [ADDRESS]:PORT for IPv6"
        ));
    }
    let (host, port) = text
        .rsplit_once(':')
        .ok_or_else(|| format!("'{text}' has no port, expected HOST:PORT"))?;
    let port: u16 = port
        .parse()
        .map_err(|_| format!("'{port}' is not a port, expected a number up to 65535"))?;
    let bare = host.strip_prefix('[').and_then(|h| h.strip_suffix(']'));
    let host = match bare {
        Some(inner) => inner,
        None if host.contains(':') => {
            return Err(format!(
                "'{text}' has several colons, expected HOST:PORT, or [ADDRESS]:PORT for IPv6"
            ));
        }
        None => host,
    };
    if host.is_empty() || !host.chars().all(|c| c.is_ascii_graphic()) {
        return Err(format!(
            "'{text}' has no host, expected HOST:PORT with a name or an address in plain letters"
        ));
    }
    Ok(HostPort::new(host, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_and_port_are_read_in_all_forms() {
        for (text, host, port) in [
            ("a.b:5", "a.b", 5),
            ("1.2.3.4:65535", "1.2.3.4", 65535),
            ("[::1]:7946", "::1", 7946),
        ] {
            assert_eq!(parse_host_port(text), Ok(HostPort::new(host, port)));
        }
        for bad in ["", "a", ":5", "a:", "a:65536", "::1:5", "a b:5"] {
            assert!(parse_host_port(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn an_error_shows_a_form_that_works() {
        for (text, expected) in [
            ("tcp://seed:7946", "HOST:PORT without 'tcp://'"),
            ("fd00::12", "has no port, expected [ADDRESS]:PORT"),
            ("[fd00::12]", "has no port, expected [ADDRESS]:PORT"),
            ("a:1:2", "has several colons"),
        ] {
            assert!(
                parse_host_port(text).unwrap_err().contains(expected),
                "{text}"
            );
        }
    }
}
