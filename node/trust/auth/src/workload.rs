//! Finds what a task definition requests that equals root on its agent, and the secrets that it references.

use shoal_api::container::Settings;
use shoal_api::isolation::{Mount, SystemCalls};
use shoal_api::linux::Ipc;
use shoal_api::secret::Secret;
use shoal_api::service::TaskTemplate;
use shoal_api::task::{Demand, Uri};
use shoal_api::{Image, ServiceSpec, TaskSpec};

/// Groups with a lower id belong to the system, and some of them, such as `disk` and `docker`, equal root.
const FIRST_USER_GROUP: u32 = 1000;
const HOST_IPC: &str = "the agent's IPC namespace";

/// The parts of a task definition that decide its privileges.
#[derive(Clone, Copy, Debug, Default)]
pub struct Workload<'a> {
    /// `USER[:GROUP]`. Empty for the agent's default user.
    pub user: &'a str,
    /// The files to fetch, apart from those in `demands`.
    pub uris: &'a [Uri],
    /// The image, unless it is in `demands`.
    pub image: Option<&'a Image>,
    /// The secrets, apart from those in `demands`.
    pub secrets: &'a [Secret],
    /// Everything else.
    pub demands: &'a [Demand],
    /// The service whose networks and other containers it shares.
    pub service: Option<&'a ServiceSpec>,
}

/// A request that needs more than the role `deployer`, with its description.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Privilege {
    /// Root in a confined container that has nothing of the host.
    ContainerRoot(String),
    /// It equals root on the agent, or reaches the agent's files.
    Host(String),
}

impl<'a> Workload<'a> {
    /// A process that only names its user.
    pub fn of_user(user: &'a str) -> Workload<'a> {
        Workload {
            user,
            ..Workload::default()
        }
    }

    /// A task or an executor.
    pub fn of_task(spec: &'a TaskSpec, framework_user: &'a str) -> Workload<'a> {
        Workload {
            demands: &spec.demands,
            ..Workload::of_user(spec.user.as_deref().unwrap_or(framework_user))
        }
    }

    /// The task of a job, an app or a pod's container.
    pub fn of_template(task: &'a TaskTemplate, demands: &'a [Demand]) -> Workload<'a> {
        Workload {
            user: task.user.as_deref().unwrap_or_default(),
            uris: &task.uris,
            image: task.image.as_ref(),
            secrets: &[],
            demands,
            service: None,
        }
    }

    /// All tasks of an app or a pod.
    pub fn of_service(spec: &'a ServiceSpec) -> impl Iterator<Item = Workload<'a>> {
        let containers = spec.containers().iter();
        let containers = containers.map(|one| Workload::of_template(&one.task, &one.demands));
        let whole = Workload::of_template(&spec.task, &spec.demands);
        let service = Some(spec);
        containers
            .chain([whole])
            .map(move |it| Workload { service, ..it })
    }

    /// Its widest request that needs a grant.
    pub fn privilege(&self) -> Option<Privilege> {
        let settings = Settings::among(self.demands);
        let of_host = of_uris(self.uris)
            .or_else(|| of_image(self.image?))
            .or_else(|| self.demands.iter().find_map(of_demand))
            .or_else(|| of_settings(&settings));
        if let Some(what) = of_host {
            return Some(Privilege::Host(what));
        }
        let has_host_ipc = Ipc::among(self.demands) == Some(Ipc::Host);
        if settings.non_root && has_host_ipc {
            // The image chooses the groups with which it would write to the host's `/dev/shm`.
            return Some(Privilege::Host(HOST_IPC.to_owned()));
        }
        let mut groups = settings.groups.iter().filter(|_| !settings.non_root);
        // A group name counts as a system group, because the image can map it to any id.
        let group = groups.find(|it| !it.parse().is_ok_and(|id: u32| id >= FIRST_USER_GROUP));
        let user = of_user(self.user).or_else(|| Some(format!("the system group '{}'", group?)))?;
        let has_image =
            self.image.is_some() || self.demands.iter().any(|it| matches!(it, Demand::Image(_)));
        Some(match self.exposure(&settings) {
            _ if !has_image => Privilege::Host(user),
            Some(more) => Privilege::Host(format!("{user} and {more}")),
            None => Privilege::ContainerRoot(user),
        })
    }

    /// What would let root in its container reach the host.
    fn exposure(&self, settings: &Settings<'_>) -> Option<&'static str> {
        let is_network = |it: &Demand| {
            *it == Demand::NoNetwork || matches!(it, Demand::Networks(all) if !all.is_empty())
        };
        let has_network = self.demands.iter().any(is_network)
            || self.service.is_some_and(|it| !it.networks.is_empty());
        let mut pod = self.service.iter().flat_map(|it| it.containers());
        let has_profile = self
            .demands
            .iter()
            .any(|it| matches!(it, Demand::SeccompProfile(_)));
        [
            (!settings.confined, "an image without `image.confined`"),
            (!has_network, "the agent's network"),
            (Ipc::among(self.demands) == Some(Ipc::Host), HOST_IPC),
            (has_profile, "a seccomp profile"),
            (
                pod.any(|it| !Settings::among(&it.demands).confined),
                "an unconfined container in its pod",
            ),
        ]
        .into_iter()
        .find_map(|(applies, what)| applies.then_some(what))
    }

    /// The names of its secrets: variables, files and registry credentials.
    pub fn secret_names(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        let demanded = self.demands.iter().flat_map(|demand| {
            let Demand::Secrets(secrets) = demand else {
                return &[][..];
            };
            &secrets[..]
        });
        demanded.chain(self.secrets).map(|secret| &*secret.name)
    }
}

/// A master cannot resolve names, so this decides by the spelling and refuses doubtful cases.
fn of_user(spec: &str) -> Option<String> {
    let (user, group) = spec.split_once(':').unwrap_or((spec, ""));
    // Docker reads an empty user as root, and C libraries read `+0` and `4294967296` as 0.
    let is_number = |text: &str| {
        let digits = text.trim().trim_start_matches(['+', '-']);
        digits.bytes().all(|byte| byte.is_ascii_digit())
    };
    let is_from = |text: &str, first| {
        let ids = first..=i32::MAX.cast_unsigned();
        text.parse().is_ok_and(|id| ids.contains(&id))
    };
    let is_root =
        user.trim().eq_ignore_ascii_case("root") || (is_number(user) && !is_from(user, 1));
    let is_system_group = match group {
        "" | "nobody" | "nogroup" => false,
        id if is_number(id) => !is_from(id, FIRST_USER_GROUP),
        name => name != user,
    };
    let shown = || spec.escape_debug().take(100).collect::<String>();
    match (is_root && !spec.is_empty(), is_system_group) {
        (true, _) => Some(format!("the user '{}'", shown())),
        (false, true) => Some(format!("the system group in the user '{}'", shown())),
        (false, false) => None,
    }
}

fn of_uris(uris: &[Uri]) -> Option<String> {
    let is_remote =
        |uri: &Uri| uri.value.starts_with("http://") || uri.value.starts_with("https://");
    (!uris.iter().all(is_remote)).then(|| "a fetch from the agent's file system".to_owned())
}

fn of_image(image: &Image) -> Option<String> {
    match (image.daemon.is_privileged, &image.daemon.parameters[..]) {
        (true, _) => Some("a privileged container".to_owned()),
        (false, [_, ..]) => Some("Docker parameters".to_owned()),
        (false, []) => None,
    }
}

fn of_settings(settings: &Settings<'_>) -> Option<String> {
    let Settings {
        sysctls,
        capabilities,
        devices,
        raises_priority,
        anonymous_volumes: _,
        working_dir: _,
        extra_hosts: _,
        read_only: _,
        stop_signal: _,
        access: _,
        files: _,
        file_owners: _,
        bundles: _,
        subpaths: _,
        image_environment: _,
        image_user: _,
        docker_rules: _,
        confined: _,
        non_root: _,
        kept_layer: _,
        no_new_privileges: _,
        init: _,
        groups: _,
        pids_limit: _,
        host_pid,
        pod_pid,
        name_servers: _,
        dns_search: _,
        dns_options: _,
        own_names: _,
        no_exec: _,
        hidden_variables: _,
        post_start: _,
        platform: _,
    } = settings;
    let added = capabilities.map(|it| it.add).filter(|set| set.0 != 0);
    let sysctl = sysctls.iter().find(|it| !it.is_safe());
    (added.map(|set| format!("the capabilities {set}")))
        .or_else(|| sysctl.map(|it| format!("the sysctl {}", it.name)))
        .or_else(|| devices.first().map(|it| format!("the device {}", it.host)))
        .or_else(|| host_pid.then(|| "the agent's PID namespace".to_owned()))
        // The other container may be privileged.
        .or_else(|| pod_pid.then(|| "the PID namespace of another container".to_owned()))
        .or_else(|| raises_priority.then(|| "the ulimit nice or rtprio".to_owned()))
}

fn of_demand(demand: &Demand) -> Option<String> {
    match demand {
        Demand::Uris(uris) => of_uris(uris),
        Demand::Image(image) => of_image(image),
        Demand::Capabilities(wanted) => {
            let mut sets = wanted.effective.into_iter().chain(wanted.bounding);
            let set = sets.find(|set| set.0 != 0)?;
            Some(format!("the capabilities {set}"))
        }
        Demand::SystemCalls(SystemCalls::All) => Some("unconfined seccomp".to_owned()),
        Demand::Mounts(mounts) => mounts.iter().find_map(|mount| match mount.what {
            Mount::Host(_) => Some("a host path volume".to_owned()),
            Mount::Sandbox(_) | Mount::Memory(_) | Mount::Secret(_) => None,
        }),
        // The operator of the agent provides the profiles.
        Demand::SeccompProfile(_)
        | Demand::SystemCalls(SystemCalls::Ordinary)
        // See `of_settings`.
        | Demand::Container(_)
        // Checks and hooks run as the task's user.
        | Demand::HealthCheck(_)
        | Demand::Check(_)
        | Demand::Lifecycle(_)
        | Demand::Site(_)
        | Demand::SiteTask(_)
        | Demand::Lane(_)
        | Demand::LaneTask(_)
        | Demand::Role(_)
        | Demand::Constraints(_)
        | Demand::NamedVolumes(_)
        | Demand::PrivateNetworks(_) | Demand::Fallback(_)
        | Demand::Supervision(_)
        | Demand::CompletionTime(_)
        | Demand::Limits(_)
        | Demand::Host(_)
        | Demand::Shared(_)
        | Demand::Framework(_)
        | Demand::ResourceLimits(_)
        | Demand::NoNetwork
        | Demand::Kept(_)
        | Demand::Networks(_)
        | Demand::Hostname(_)
        | Demand::Pin(_)
        | Demand::Run(_)
        | Demand::Secrets(_)
        | Demand::Apart
        | Demand::Restart(_)
        | Demand::Terminal(_)
        | Demand::Ipc(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::container::{CapabilityChange, Device, Setting, Sysctl};
    use shoal_api::isolation::{Capabilities, CapabilitySet, Mounted};
    use shoal_api::task::{Limited, ProcessLimit};

    use super::*;

    #[test]
    fn every_spelling_of_root_is_privileged() {
        let users = "root|ROOT| root|0|00|+0|-0| 0|4294967296|4294967295|root:www|0:1000|:|:1000";
        let groups = "www:0|www:root|www:+0|www:6|www:disk|1000:docker|6:6|www:www:0";
        for user in users.split('|').chain(groups.split('|')) {
            assert!(Workload::of_user(user).privilege().is_some(), "{user:?}");
        }
        for user in "|www|rooter|101|www:|www:www|1000:1000|nobody:nogroup".split('|') {
            assert_eq!(Workload::of_user(user).privilege(), None, "{user:?}");
        }
    }

    #[test]
    fn container_settings_that_reach_the_host_are_privileged() {
        let is_privileged = |demands: &[Demand]| {
            Workload {
                demands,
                ..Workload::default()
            }
            .privilege()
            .is_some()
        };
        let sysctl = |name: &str| {
            Setting::Sysctl(Sysctl {
                name: name.into(),
                value: "1".into(),
            })
        };
        let adding = |bits| {
            Setting::Capabilities(CapabilityChange {
                drop: CapabilitySet(2),
                add: CapabilitySet(bits),
            })
        };
        let device = Device {
            host: "/dev/zero".into(),
            path: "/dev/a".into(),
            read_only: true,
        };
        for (setting, expected) in [
            (sysctl("net.core.somaxconn"), false),
            (sysctl("net.ipv4.ip_forward"), true),
            (adding(0), false),
            (adding(1), true),
            (Setting::Device(device), true),
        ] {
            let demands = [Demand::Container(vec![setting])];
            assert_eq!(is_privileged(&demands), expected, "{demands:?}");
        }
        let limit = ProcessLimit {
            of: Limited::RealtimePriority,
            soft: None,
            hard: None,
        };
        let demands = [Demand::Limits(vec![limit]), Demand::Container(Vec::new())];
        assert!(is_privileged(&demands) && !is_privileged(&demands[..1]));
    }

    #[test]
    fn root_needs_the_narrow_grant_only_in_a_container_that_has_nothing_of_the_host() {
        let set = |it| Demand::Container(vec![it]);
        let base = [
            Demand::Image(Image::named("a")),
            set(Setting::Confined),
            Demand::NoNetwork,
        ];
        let of = |user, demands: &[Demand]| {
            Workload {
                demands,
                ..Workload::of_user(user)
            }
            .privilege()
        };
        let with = |user, more: &[Demand]| of(user, &[&base[..], more].concat());
        assert!(matches!(
            of("root", &base),
            Some(Privilege::ContainerRoot(_))
        ));
        for missing in 0..base.len() {
            let mut rest = base.to_vec();
            rest.remove(missing);
            assert!(
                matches!(of("root", &rest), Some(Privilege::Host(_))),
                "{rest:?}"
            );
        }
        let (drop, add) = (CapabilitySet(0), CapabilitySet(1));
        for more in [
            set(Setting::HostPid),
            set(Setting::PodPid),
            set(Setting::Capabilities(CapabilityChange { drop, add })),
            Demand::Ipc(Ipc::Host),
            Demand::SystemCalls(SystemCalls::All),
            Demand::SeccompProfile("a.json".into()),
        ] {
            let more = [more];
            assert!(
                matches!(with("root", &more), Some(Privilege::Host(_))),
                "{more:?}"
            );
        }
        let group = || set(Setting::Group("disk".into()));
        assert!(matches!(
            with("1000", &[group()]),
            Some(Privilege::ContainerRoot(_))
        ));
        assert_eq!(with("", &[group(), set(Setting::NonRoot)]), None);
        assert!(with("", &[Demand::Ipc(Ipc::Host), set(Setting::NonRoot)]).is_some());
    }

    #[test]
    fn access_to_the_host_is_privileged() {
        let uri = |value: &str| {
            Demand::Uris(vec![Uri {
                value: value.into(),
                file: "f".into(),
                executable: false,
                extract: false,
            }])
        };
        let mount = |what| {
            let (at, read_only) = ("data".into(), true);
            Demand::Mounts(vec![Mounted {
                at,
                read_only,
                what,
            }])
        };
        let bounded = |bits| {
            Demand::Capabilities(Capabilities {
                effective: None,
                bounding: Some(CapabilitySet(bits)),
            })
        };
        let (mut privileged, mut with_parameter) = (Image::named("a"), Image::named("a"));
        privileged.daemon.is_privileged = true;
        with_parameter.daemon.parameters = vec![("pid".into(), "host".into())];
        for (demand, expected) in [
            (uri("/var/lib/shoal/tls/node.key"), true),
            (uri("file:///etc/shadow"), true),
            (uri("https://example.org/a.tar"), false),
            (mount(Mount::Host("/".into())), true),
            (mount(Mount::Memory(None)), false),
            (bounded(2), true),
            (bounded(0), false),
            (Demand::SystemCalls(SystemCalls::All), true),
            (Demand::Image(privileged), true),
            (Demand::Image(with_parameter), true),
            (Demand::Image(Image::named("a")), false),
        ] {
            let workload = Workload {
                demands: std::slice::from_ref(&demand),
                ..Workload::default()
            };
            assert_eq!(workload.privilege().is_some(), expected, "{demand:?}");
        }
    }
}
