//! The settings of the networks that an agent creates for its tasks.

use std::net::Ipv4Addr;
use std::path::PathBuf;

use shoal_agent_shell::settings::network::{Folders, NetworkName, Subnet, TunnelPort};

use crate::key::{Setting, Shape};

impl Setting for NetworkName {
    const SHAPE: Shape = Shape::Text;
    const RANGE: &'static str = "a name of letters, digits, `-`, `_` and `.`";
    const PLACEHOLDER: &'static str = "NAME";

    fn read(texts: &[String]) -> Result<Self, String> {
        let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
        match texts {
            [name] if !name.is_empty() && name.chars().all(plain) && name != "none" => {
                Ok(NetworkName(name.clone()))
            }
            _ => Err("expected a network name".to_owned()),
        }
    }

    fn texts(&self) -> Vec<String> {
        vec![self.0.clone()]
    }
}

impl Setting for Vec<ipnet::IpNet> {
    const SHAPE: Shape = Shape::List;
    const RANGE: &'static str = "networks in CIDR notation: `10.7.0.0/16`";
    const PLACEHOLDER: &'static str = "NETWORK,...";

    fn read(texts: &[String]) -> Result<Self, String> {
        let items = texts.iter().flat_map(|text| text.split(',')).map(str::trim);
        let network = |item: &str| {
            (item.parse()).map_err(|_| format!("'{item}' is not a network such as 10.7.0.0/16"))
        };
        items.filter(|item| !item.is_empty()).map(network).collect()
    }

    fn texts(&self) -> Vec<String> {
        self.iter().map(ToString::to_string).collect()
    }
}

impl Setting for Subnet {
    const SHAPE: Shape = Shape::Text;
    const RANGE: &'static str =
        "a subnet in CIDR notation, with a prefix length of 8 to 29: `10.7.0.0/16`";
    const PLACEHOLDER: &'static str = "SUBNET";

    fn read(texts: &[String]) -> Result<Self, String> {
        let [text] = texts else {
            return Err("expected one subnet".to_owned());
        };
        let parts = text.split_once('/');
        let parts = parts.and_then(|(first, prefix)| {
            let first: Ipv4Addr = first.parse().ok()?;
            Some((first, prefix.parse::<u8>().ok()?))
        });
        match parts {
            Some((first, prefix)) if (8..=29).contains(&prefix) => {
                let subnet = Subnet::around(first, prefix);
                match subnet.first == first {
                    true => Ok(subnet),
                    false => Err(format!("{text} begins at {subnet}")),
                }
            }
            Some(_) | None => Err(format!("'{text}' is not a subnet such as 10.7.0.0/16")),
        }
    }

    fn texts(&self) -> Vec<String> {
        vec![self.to_string()]
    }
}

/// The tunnel outlives the node. On the gossip port, it would keep the node from restarting.
pub(crate) fn tunnel_port(configured: TunnelPort, gossip: u16) -> TunnelPort {
    match configured.0 == gossip {
        true => TunnelPort(0),
        false => configured,
    }
}

impl Setting for TunnelPort {
    const SHAPE: Shape = Shape::Number;
    const RANGE: &'static str = "a port from 0 to 65535";
    const PLACEHOLDER: &'static str = "PORT";

    fn read(texts: &[String]) -> Result<Self, String> {
        let [text] = texts else {
            return Err("expected one port".to_owned());
        };
        let port = text.parse().map(TunnelPort);
        port.map_err(|_| format!("'{text}' is not a port number"))
    }

    fn texts(&self) -> Vec<String> {
        vec![self.0.to_string()]
    }
}

impl Setting for Folders {
    const SHAPE: Shape = Shape::Text;
    const RANGE: &'static str = "absolute paths separated by `:`";
    const PLACEHOLDER: &'static str = "DIRS";

    fn read(texts: &[String]) -> Result<Self, String> {
        let [text] = texts else {
            return Err("expected one string".to_owned());
        };
        match text
            .split(':')
            .find(|path| !path.starts_with('/') || path.contains('\0'))
        {
            Some(wrong) => Err(format!(
                "'{}' is not an absolute path",
                wrong.escape_debug()
            )),
            None => Ok(Folders(text.split(':').map(PathBuf::from).collect())),
        }
    }

    fn texts(&self) -> Vec<String> {
        let paths = self.0.iter().map(|path| path.display().to_string());
        vec![paths.collect::<Vec<_>>().join(":")]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subnet(text: &str) -> Result<Subnet, String> {
        Subnet::read(&[text.to_owned()])
    }

    #[test]
    fn a_subnet_has_parts_and_addresses() {
        let whole = subnet("172.31.128.0/17").unwrap();
        assert_eq!(whole, Subnet::default());
        let parts: Vec<String> = whole.parts(21).map(|part| part.to_string()).collect();
        assert_eq!(parts.len(), 16);
        assert_eq!(
            (&*parts[1], &*parts[15]),
            ("172.31.136.0/21", "172.31.248.0/21")
        );
        let small = subnet("10.0.0.8/29").unwrap();
        assert_eq!(small.parts(21).collect::<Vec<_>>(), [small]);
        let addresses: Vec<_> = (0..9).filter_map(|at| small.address(at)).collect();
        assert_eq!(addresses.len(), 6);
        assert_eq!(addresses[0], Ipv4Addr::new(10, 0, 0, 9));
    }

    #[test]
    fn subnets_overlap_where_one_is_in_the_other() {
        let (wide, narrow) = (
            subnet("10.0.0.0/8").unwrap(),
            subnet("10.9.8.0/24").unwrap(),
        );
        assert!(wide.overlaps(narrow) && narrow.overlaps(wide));
        assert!(!narrow.overlaps(subnet("10.9.9.0/24").unwrap()));
    }

    #[test]
    fn what_is_no_network_is_refused() {
        for bad in [
            "",
            "10.0.0.0",
            "10.0.0.0/30",
            "10.0.0.1/24",
            "10.0.0/24",
            "::/8",
        ] {
            assert!(subnet(bad).is_err(), "{bad}");
        }
        assert!(NetworkName::read(&["none".to_owned()]).is_err());
        assert!(Folders::read(&["/a:b".to_owned()]).is_err());
        assert_eq!(
            Folders::default().texts(),
            ["/opt/cni/bin:/usr/lib/cni"],
            "as the table of settings says"
        );
    }
}
