//! Selects the isolators of one task, which are the agent's plus those that it requests, and checks that the host
//! supports them.

use std::fs;
use std::path::Path;

use shoal_api::TaskSpec;
use shoal_keeper::limits::USERS;
use shoal_keeper::protocol::Identity;

use super::isolation::Isolation;
use super::ports;
use crate::runtime::capabilities::has_capability;
use crate::settings::isolation::Isolator;

/// The environment variable in which a task requests additional isolators.
const VARIABLE: &str = "CONTAINER_ISOLATION";
/// The first Landlock ABI that restricts truncation.
const LANDLOCK: u32 = 3;

/// The isolators that apply to one task.
#[derive(Clone, Debug, Default)]
pub struct IsolatorSet(
    Vec<Isolator>,
    /// How many of them, from the first, are defaults.
    usize,
);

impl Isolation {
    /// The agent's isolators, followed by those that the task requests.
    ///
    /// # Errors
    /// A requested isolator is unknown, unsupported or not allowed.
    pub fn for_task(&self, spec: &TaskSpec) -> Result<IsolatorSet, String> {
        let mut all = self.isolators().to_vec();
        let defaults = self.defaults;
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
            if !isolator.is_per_task() {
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
        Ok(IsolatorSet(all, defaults))
    }
}

impl IsolatorSet {
    /// The isolators of a task that requests none.
    pub fn of_agent(isolation: &Isolation) -> IsolatorSet {
        IsolatorSet(isolation.isolators().to_vec(), 0)
    }

    pub fn has(&self, isolator: Isolator) -> bool {
        self.0.contains(&isolator)
    }

    /// Whether the agent's configuration or the task names this isolator.
    pub fn is_requested(&self, isolator: Isolator) -> bool {
        self.0[self.1..].contains(&isolator)
    }

    /// The host's id for root in the task's user namespace, if it has one. The agent's setting overrides the task's.
    pub fn users(&self) -> Option<u32> {
        self.0.iter().find_map(|isolator| {
            let Isolator::Users(first) = isolator else {
                return None;
            };
            Some(*first)
        })
    }

    /// Takes the user namespace from a running process, because the agent's configuration may have changed since its
    /// launch.
    #[must_use]
    pub fn with_users_of(mut self, pid: u32) -> IsolatorSet {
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

    /// Maps a user in the task's user namespace to host ids.
    ///
    /// # Errors
    /// An id is outside the mapped range.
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

/// Checks that the kernel and the agent's privileges support an isolator. Cgroups are tested separately.
///
/// # Errors
/// Names the missing requirement.
pub fn possible(isolator: Isolator) -> Result<(), String> {
    match isolator {
        // These are tested with a temporary cgroup, or exist in every supported kernel.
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
        Isolator::Capabilities => match has_capability("SETPCAP") {
            true => Ok(()),
            false => Err("the agent needs to be root, with the capability SETPCAP".to_owned()),
        },
        Isolator::Seccomp => has_filters(),
        Isolator::Landlock => has_landlock(),
    }
}

/// Checks that this process can create these namespaces.
fn has_namespaces(kinds: &[&str]) -> Result<(), String> {
    if !has_capability("SYS_ADMIN") {
        return Err("the agent needs to be root, with the capability SYS_ADMIN".to_owned());
    }
    let missing = |kind: &&&str| !Path::new("/proc/self/ns").join(kind).exists();
    match kinds.iter().find(missing) {
        Some(kind) => Err(format!("the kernel does not support '{kind}' namespaces")),
        None => Ok(()),
    }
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
    match shoal_keeper::landlock_abi() {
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
    use super::*;
    use crate::runtime::sample;

    #[test]
    fn a_task_can_only_add_isolators() {
        let asks = |words: &str| {
            let task = sample::assignment(None, &[(VARIABLE, words)]);
            Isolation::default().for_task(&task.spec)
        };
        assert!(asks("linux/nnp").unwrap().has(Isolator::Privileges));
        for (words, why) in [
            ("linux/nnp,cgroups/mem", "only on the agent"),
            ("posix", "only on the agent"),
            ("nonsense", "'nonsense'"),
        ] {
            let error = asks(words).unwrap_err();
            assert!(error.contains(why), "{error}");
        }
    }

    #[test]
    fn a_user_namespace_maps_root_to_an_unprivileged_id() {
        let isolators = IsolatorSet(vec![Isolator::Users(100_000)], 0);
        let owner = |identity| {
            isolators
                .owner(identity)
                .map(|user| user.map(|user| (user.uid, user.gid)))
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
        assert_eq!(IsolatorSet::default().owner(None), Ok(None));
    }
}
