//! The isolators of an agent. They use the names of Mesos' `--isolation` where one exists.

use std::path::PathBuf;

use shoal_agent_shell::settings::isolation::{
    HostPath, Isolator, Listed, SandboxAccess, SysctlPattern, UserName,
};
use shoal_api::isolation::CapabilitySet;

use crate::key::{Setting, Shape};

impl Setting for Vec<Listed> {
    const SHAPE: Shape = Shape::List;
    const RANGE: &'static str = "some of `cgroups/cpu`, `cgroups/cfs`, `cgroups/mem`, \
                                 `cgroups/pids=N`, `cgroups/cpuset`, `cgroups/blkio`, \
                                 `cgroups/blkio/weight`, `linux/nnp`, `linux/capabilities`, \
                                 `linux/seccomp`, `linux/landlock`, `namespaces`, `namespaces/user=FIRST`, \
                                 `network/none`, `network/ports` and `filesystem/linux`, or `posix` for \
                                 plain processes; with a `+` before each name, the list adds to the defaults";
    const PLACEHOLDER: &'static str = "ISOLATOR";

    fn read(texts: &[String]) -> Result<Self, String> {
        let found: Vec<Listed> = texts
            .iter()
            .map(|text| Listed::parse(text))
            .collect::<Result<_, _>>()?;
        if found.iter().any(|it| it.is_added) && !found.iter().all(|it| it.is_added) {
            let why = "put `+` before every isolator to add to the defaults, or before none to replace them";
            return Err(why.to_owned());
        }
        let plain = |it: &Listed| it.isolator == Isolator::Posix;
        if found.iter().any(plain) && !found.iter().all(plain) {
            return Err("`posix` cannot be combined with other isolators".to_owned());
        }
        Ok(found)
    }

    fn texts(&self) -> Vec<String> {
        self.iter().map(Listed::to_string).collect()
    }
}

impl Setting for Vec<SysctlPattern> {
    const SHAPE: Shape = Shape::List;
    const RANGE: &'static str = "names of sysctls; a final `*` matches any suffix";
    const PLACEHOLDER: &'static str = "NAME,...";

    fn read(texts: &[String]) -> Result<Self, String> {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        let pattern =
            |item: &str| match item.strip_suffix('*').unwrap_or(item).chars().all(is_plain) {
                true => Ok(SysctlPattern(item.to_owned())),
                false => Err(format!(
                    "'{item}' is not a name such as net.ipv4.ip_forward or net.*"
                )),
            };
        let items = texts.iter().flat_map(|text| text.split(',')).map(str::trim);
        items.filter(|item| !item.is_empty()).map(pattern).collect()
    }

    fn texts(&self) -> Vec<String> {
        self.iter().map(|it| it.0.clone()).collect()
    }
}

impl Setting for Vec<HostPath> {
    const SHAPE: Shape = Shape::List;
    const RANGE: &'static str = "absolute paths; `:ro` makes one read-only";
    const PLACEHOLDER: &'static str = "PATH";

    fn read(texts: &[String]) -> Result<Self, String> {
        let path = |text: &String| {
            let (path, read_only) = match text.strip_suffix(":ro") {
                Some(path) => (path, true),
                None => (text.as_str(), false),
            };
            match path.starts_with('/') && !path.contains('\0') {
                true => Ok(HostPath {
                    path: PathBuf::from(path),
                    read_only,
                }),
                false => Err(format!("'{text}' is not an absolute path")),
            }
        };
        texts.iter().map(path).collect()
    }

    fn texts(&self) -> Vec<String> {
        let text = |host: &HostPath| {
            let end = if host.read_only { ":ro" } else { "" };
            format!("{}{end}", host.path.display())
        };
        self.iter().map(text).collect()
    }
}

/// The word for an empty capability set. An empty list would mean that the key is unset.
const NO_CAPABILITY: &str = "none";

impl Setting for UserName {
    const SHAPE: Shape = Shape::Text;
    const RANGE: &'static str = "`USER` or `USER:GROUP`, each a name or a number";
    const PLACEHOLDER: &'static str = "USER";

    fn read(texts: &[String]) -> Result<Self, String> {
        let is_name = |name: &str| {
            !name.is_empty() && !name.starts_with(['-', '+']) && !name.contains(char::is_control)
        };
        match texts {
            [text] if text.split(':').count() <= 2 && text.split(':').all(is_name) => {
                Ok(UserName(text.clone()))
            }
            _ => Err("expected USER or USER:GROUP, each a name or a number".to_owned()),
        }
    }

    fn texts(&self) -> Vec<String> {
        vec![self.0.clone()]
    }
}

impl Setting for SandboxAccess {
    const SHAPE: Shape = Shape::Text;
    const RANGE: &'static str = "`owner` or `everyone`";
    const PLACEHOLDER: &'static str = "ACCESS";

    fn read(texts: &[String]) -> Result<Self, String> {
        match texts {
            [text] if text == "owner" => Ok(SandboxAccess::Owner),
            [text] if text == "everyone" => Ok(SandboxAccess::Everyone),
            _ => Err("expected `owner` or `everyone`".to_owned()),
        }
    }

    fn texts(&self) -> Vec<String> {
        let text = match self {
            SandboxAccess::Owner => "owner",
            SandboxAccess::Everyone => "everyone",
        };
        vec![text.to_owned()]
    }
}

impl Setting for CapabilitySet {
    const SHAPE: Shape = Shape::List;
    const RANGE: &'static str = "capability names such as `NET_RAW` or `CAP_NET_RAW`, or `none`";
    const PLACEHOLDER: &'static str = "CAPABILITY";

    fn read(texts: &[String]) -> Result<Self, String> {
        let mut set = CapabilitySet::default();
        if texts == [NO_CAPABILITY] {
            return Ok(set);
        }
        for text in texts {
            let name = text.to_uppercase();
            let one = CapabilitySet::named(name.strip_prefix("CAP_").unwrap_or(&name));
            set.0 |= one
                .ok_or_else(|| format!("'{text}' is not a capability"))?
                .0;
        }
        Ok(set)
    }

    fn texts(&self) -> Vec<String> {
        match self.0 {
            0 => vec![NO_CAPABILITY.to_owned()],
            _ => self.names().map(str::to_owned).collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capabilities_have_names() {
        let read = |texts: &[&str]| {
            let texts: Vec<String> = texts.iter().map(|text| (*text).to_owned()).collect();
            <CapabilitySet as Setting>::read(&texts)
        };
        let some = read(&["cap_net_raw", "CHOWN"]).unwrap();
        assert_eq!(some.texts(), ["CHOWN", "NET_RAW"]);
        assert_eq!(read(&["none"]).unwrap().texts(), ["none"]);
        assert!(read(&["none", "CHOWN"]).is_err() && read(&["ROOT"]).is_err());
    }

    fn read(texts: &[&str]) -> Result<Vec<Listed>, String> {
        let texts: Vec<String> = texts.iter().map(|text| (*text).to_owned()).collect();
        Setting::read(&texts)
    }

    #[test]
    fn what_is_written_is_read_again() {
        let all = [
            "cgroups/cpu",
            "cgroups/cfs",
            "cgroups/mem",
            "cgroups/pids=7",
            "cgroups/cpuset",
            "cgroups/blkio",
            "cgroups/blkio/weight",
            "linux/nnp",
            "namespaces",
            "linux/capabilities",
            "linux/seccomp",
            "linux/landlock",
            "namespaces/user=100000",
            "network/none",
            "network/ports",
            "filesystem/linux",
        ];
        assert_eq!(read(&all).unwrap().texts(), all);
        assert_eq!(read(&["docker/runtime"]), read(&["filesystem/linux"]));
        assert_eq!(read(&["posix/cpu", "posix/mem"]), read(&["posix", "posix"]));
        assert_eq!(
            read(&["cgroups/pids"]).unwrap()[0].isolator,
            Isolator::Pids(shoal_agent_shell::limits::TASK_PIDS)
        );
        for bad in [
            "",
            "cgroups",
            "cgroups/pids=0",
            "cgroups/pids=x",
            "cgroups/mem=7",
            "namespaces/user=1000",
        ] {
            assert!(read(&[bad]).is_err(), "{bad}");
        }
        assert!(read(&["posix", "cgroups/mem"]).is_err());
        let added = ["+namespaces", "+cgroups/pids=7"];
        assert_eq!(read(&added).unwrap().texts(), added);
        assert!(read(&["+namespaces", "cgroups/mem"]).is_err() && read(&["+posix"]).is_err());
    }
}
