//! By what one task is held: by all that its agent is told, and by what it asks for itself; and whether the machine
//! can do that.

use std::fs;
use std::path::Path;

use shoal_api::TaskSpec;
use shoal_api::isolation::CapabilitySet;
use shoal_keeper::limits::USERS;
use shoal_keeper::protocol::Identity;

use super::isolation::Isolation;
use super::ports;
use crate::settings::isolation::Isolator;

/// By this variable of its environment a task asks to be held by more than its agent's others.
const VARIABLE: &str = "CONTAINER_ISOLATION";
/// The first version of Landlock that keeps a process from cutting files.
const LANDLOCK: u32 = 3;

/// What a task is held by, control groups apart.
#[derive(Clone, Debug, Default)]
pub struct Means(
    Vec<Isolator>,
    /// How many of them, from the first, are defaults.
    usize,
);

impl Isolation {
    /// What holds this task.
    ///
    /// # Errors
    /// For people: it asks for something that this agent cannot do.
    pub fn means(&self, spec: &TaskSpec) -> Result<Means, String> {
        let mut all = self.isolators().to_vec();
        let defaults = if self.is_default { all.len() } else { 0 };
        let mut ask = |isolator: Isolator| {
            let refused = |why| format!("cannot use the requested isolator {isolator}: {why}");
            possible(isolator).map_err(refused)?;
            all.push(isolator);
            Ok::<_, String>(())
        };
        if spec.has_no_network() {
            ask(Isolator::NoNetwork)?;
        }
        let own = spec.environment.get(VARIABLE);
        for word in own.iter().flat_map(|words| words.split(',')) {
            let isolator = Isolator::parse(word.trim())?;
            if !isolator.is_for_one() {
                return Err(format!(
                    "{isolator} can be set only on the agent, not in {VARIABLE}"
                ));
            }
            ask(isolator)?;
        }
        if all.contains(&Isolator::NoNetwork) && !spec.networks().is_empty() {
            return Err(format!(
                "the task requests a container network, but its networking is disabled ({})",
                Isolator::NoNetwork
            ));
        }
        Ok(Means(all, defaults))
    }
}

impl Means {
    /// The isolators of a task that requests none.
    pub fn of_agent(isolation: &Isolation) -> Means {
        Means(isolation.isolators().to_vec(), 0)
    }

    /// Whether this is among them.
    pub fn has(&self, isolator: Isolator) -> bool {
        self.0.contains(&isolator)
    }

    /// Whether the agent's configuration or the task names this isolator.
    pub fn is_requested(&self, isolator: Isolator) -> bool {
        self.0[self.1..].contains(&isolator)
    }

    /// The first user of its own user namespace, if it has one. What the agent says goes before what a task does.
    pub fn users(&self) -> Option<u32> {
        self.0.iter().find_map(|isolator| {
            let Isolator::Users(first) = isolator else {
                return None;
            };
            Some(*first)
        })
    }

    /// The same for what runs beside a task with this first process, which may have been started by an agent that was
    /// told something else: its users are those that it has.
    #[must_use]
    pub fn held_as(mut self, pid: u32) -> Means {
        let map = fs::read_to_string(format!("/proc/{pid}/uid_map")).unwrap_or_default();
        let numbers: Vec<u32> = (map.split_whitespace())
            .filter_map(|number| number.parse().ok())
            .collect();
        (self.0).retain(|isolator| !matches!(isolator, Isolator::Users(_)));
        if let [0, first, USERS] = numbers[..] {
            self.0.push(Isolator::Users(first));
        }
        self
    }

    /// Who a task is on the machine that is to run as this user.
    ///
    /// # Errors
    /// For people: that user is not in the namespace.
    pub fn owner(&self, identity: Option<Identity>) -> Result<Option<Identity>, String> {
        let Some(first) = self.users() else {
            return Ok(identity);
        };
        let outside = |id: u32| match id < USERS {
            true => Ok(first + id),
            false => Err(format!(
                "the task's user or group id {id} is too high: a user namespace maps only ids \
                 below {USERS}"
            )),
        };
        let root = Identity {
            uid: 0,
            gid: 0,
            groups: Vec::new(),
        };
        let identity = identity.unwrap_or(root);
        Ok(Some(Identity {
            uid: outside(identity.uid)?,
            gid: outside(identity.gid)?,
            groups: identity
                .groups
                .into_iter()
                .map(outside)
                .collect::<Result<_, _>>()?,
        }))
    }
}

/// Whether this agent can hold tasks so, control groups apart.
///
/// # Errors
/// What is missing.
pub fn possible(isolator: Isolator) -> Result<(), String> {
    match isolator {
        // What it takes is tried out, or every kernel that is served has it.
        Isolator::Posix
        | Isolator::Cpu
        | Isolator::Quota
        | Isolator::Memory
        | Isolator::Pids(_)
        | Isolator::Processors
        | Isolator::Disks
        | Isolator::DiskWeights
        | Isolator::Privileges => Ok(()),
        Isolator::Namespaces | Isolator::Images => has_namespaces(&["pid", "mnt", "ipc", "uts"]),
        Isolator::NoNetwork => has_namespaces(&["net"]),
        Isolator::Ports => ports::possible(),
        Isolator::Users(_) => {
            has_namespaces(&["user"])?;
            let most = fs::read_to_string("/proc/sys/user/max_user_namespaces");
            match most.is_ok_and(|most| most.trim() == "0") {
                true => Err("user namespaces are disabled (user.max_user_namespaces)".to_owned()),
                false => Ok(()),
            }
        }
        Isolator::Capabilities => match has_right("SETPCAP") {
            true => Ok(()),
            false => Err("the agent needs to be root, with the capability SETPCAP".to_owned()),
        },
        Isolator::Seccomp => has_filters(),
        Isolator::Landlock => has_landlock(),
    }
}

/// Whether this process may make namespaces of these kinds.
fn has_namespaces(kinds: &[&str]) -> Result<(), String> {
    if !has_right("SYS_ADMIN") {
        return Err("the agent needs to be root, with the capability SYS_ADMIN".to_owned());
    }
    let missing = |kind: &&&str| !Path::new("/proc/self/ns").join(kind).exists();
    match kinds.iter().find(missing) {
        Some(kind) => Err(format!("the kernel does not support '{kind}' namespaces")),
        None => Ok(()),
    }
}

/// Whether this process has a right of root.
pub fn has_right(name: &str) -> bool {
    let right = CapabilitySet::named(name).expect("it is one of the kernel's");
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    set_of(&status, "CapEff").is_some_and(|own| right.is_within(own))
}

/// A set of capabilities in the status of a process.
pub fn set_of(status: &str, name: &str) -> Option<CapabilitySet> {
    let mut lines = status.lines();
    let set = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    let bits = u64::from_str_radix(set.trim(), 16).ok()?;
    Some(CapabilitySet(bits))
}

fn has_filters() -> Result<(), String> {
    let actions = fs::read_to_string("/proc/sys/kernel/seccomp/actions_avail").unwrap_or_default();
    match actions.split_whitespace().any(|action| action == "errno") {
        true => Ok(()),
        false => {
            Err("the kernel does not support seccomp filters (CONFIG_SECCOMP_FILTER)".to_owned())
        }
    }
}

fn has_landlock() -> Result<(), String> {
    match shoal_keeper::landlock() {
        Some(version) if version >= LANDLOCK => Ok(()),
        Some(version) => Err(format!(
            "the kernel has version {version} of Landlock, and {LANDLOCK} is needed (Linux 6.2)"
        )),
        None => Err(
            "the kernel has no Landlock, or it is not among its active modules (lsm=)".to_owned(),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::super::sample;
    use super::*;

    #[test]
    fn a_task_asks_for_more_and_not_for_less() {
        let asks = |words: &str| {
            let task = sample::assignment(None, &[(VARIABLE, words)]);
            Isolation::default().means(&task.spec)
        };
        assert!(asks("linux/nnp").unwrap().has(Isolator::Privileges));
        for (words, why) in [
            ("linux/nnp,cgroups/mem", "only on the agent"),
            ("posix", "only on the agent"),
            ("nonsense", "'nonsense'"),
        ] {
            let told = asks(words).unwrap_err();
            assert!(told.contains(why), "{told}");
        }
    }

    #[test]
    fn root_is_nobody_outside_of_its_namespace() {
        let means = Means(vec![Isolator::Users(100_000)], 0);
        let owner = |identity| {
            means
                .owner(identity)
                .map(|who| who.map(|who| (who.uid, who.gid)))
        };
        assert_eq!(owner(None), Ok(Some((100_000, 100_000))));
        let some = |uid| {
            Some(Identity {
                uid,
                gid: 7,
                groups: vec![8],
            })
        };
        assert_eq!(owner(some(6)), Ok(Some((100_006, 100_007))));
        assert!(owner(some(USERS)).is_err());
        assert_eq!(Means::default().owner(None), Ok(None));
    }
}
