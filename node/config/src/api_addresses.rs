//! The addresses on which a node serves its API.

use std::net::SocketAddr;

use crate::key::{Setting, Shape};
use crate::limits::API_ADDRESSES;

/// The value of `http`. Every address serves the whole API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiAddresses {
    /// The first address, which is advertised unless `advertise_http` is set.
    pub primary: SocketAddr,
    /// The remaining addresses.
    pub others: Vec<SocketAddr>,
}

impl ApiAddresses {
    /// All addresses, in the configured order.
    pub fn all(&self) -> impl Iterator<Item = SocketAddr> {
        std::iter::once(self.primary).chain(self.others.iter().copied())
    }
}

impl From<SocketAddr> for ApiAddresses {
    fn from(primary: SocketAddr) -> ApiAddresses {
        let others = Vec::new();
        ApiAddresses { primary, others }
    }
}

impl Setting for ApiAddresses {
    const SHAPE: Shape = Shape::OneOrMore;
    const RANGE: &'static str = "IP:PORT or [IPv6]:PORT, or up to 16 of them separated by commas";
    const PLACEHOLDER: &'static str = "IP:PORT";

    fn read(texts: &[String]) -> Result<Self, String> {
        if texts.len() > API_ADDRESSES {
            let count = texts.len();
            return Err(format!(
                "{count} addresses exceed the limit of {API_ADDRESSES}"
            ));
        }
        let mut addresses = texts.chunks(1).map(SocketAddr::read);
        Ok(ApiAddresses {
            primary: addresses
                .next()
                .ok_or("at least one address is required")??,
            others: addresses.collect::<Result<_, _>>()?,
        })
    }

    fn texts(&self) -> Vec<String> {
        self.all().map(|address| address.to_string()).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::settings::Settings;
    use crate::settings::flags::NodeFlags;
    use crate::settings::layers::Layers;
    use crate::{check, key};

    fn load(arguments: &[&str]) -> (Settings, Vec<String>) {
        let flags = NodeFlags::of(&[&["--config="], arguments].concat());
        let layers = Layers::gather(&flags, |_| None);
        let settings = Settings::of(&layers).unwrap();
        let problems = check::contradictions(&settings, &layers).into_iter();
        (settings, problems.map(|problem| problem.error).collect())
    }

    #[test]
    fn the_flag_repeats_and_takes_commas() {
        let (settings, problems) = load(&["--http=127.0.0.1:1,[::1]:2", "--http", "[::1]:3"]);
        assert_eq!(settings.http.texts(), ["127.0.0.1:1", "[::1]:2", "[::1]:3"]);
        assert!(problems.is_empty(), "{problems:?}");
        assert!(ApiAddresses::read(&[]).is_err());
        assert!(ApiAddresses::read(&vec!["127.0.0.1:1".to_owned(); 17]).is_err());
    }

    #[test]
    fn one_address_is_a_string_in_json() {
        let shown = |flag| key::json(ApiAddresses::SHAPE, &load(&[flag]).0.http.texts());
        assert_eq!(shown("--http=[::1]:1"), json!("[::1]:1"));
        assert_eq!(
            shown("--http=[::1]:1,[::1]:2"),
            json!(["[::1]:1", "[::1]:2"])
        );
    }

    #[test]
    fn every_address_is_checked_and_only_the_first_is_advertised() {
        let problems = |arguments: &[&str]| load(arguments).1.join("; ");
        let wildcard = "--http=127.0.0.1:1,0.0.0.0:2,[::1]:2";
        assert!(problems(&[wildcard]).starts_with("http 0.0.0.0:2 can be reached"));
        assert_eq!(problems(&[wildcard, "--insecure"]), "");
        let first = problems(&["--http=0.0.0.0:2,127.0.0.1:1", "--insecure"]);
        assert_eq!(first, "http is 0.0.0.0:2, which other nodes cannot reach");
        let twice = problems(&["--http=127.0.0.1:1,127.0.0.1:1"]);
        assert_eq!(twice, "http is 127.0.0.1:1, and so is http (127.0.0.1:1)");
    }
}
