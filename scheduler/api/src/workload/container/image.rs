//! Container images, as tasks name them.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::workload::container::Settings;
use crate::workload::task::{Demand, TaskSpec};

/// The image that provides a task's root file system. Source: Mesos, `Image` and `DockerInfo`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Image {
    /// As `docker pull` takes it: `[HOST[:PORT]/]REPOSITORY[:TAG|@DIGEST]`.
    pub name: Arc<str>,
    /// Whether to resolve the name at the registry even if the image is cached, because a tag can move.
    pub fresh: bool,
    /// How the task's command combines with the image's.
    pub rules: Rules,
    /// Registry credentials, as a Docker `config.json`. The default is the agent's.
    pub login: Option<Bytes>,
    /// An agent without a Docker daemon refuses a task that sets any of these.
    pub daemon: DaemonOptions,
}

/// Options that require a Docker daemon. Source: Mesos, `DockerInfo`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DaemonOptions {
    /// Grants all capabilities and all devices of the host.
    pub is_privileged: bool,
    /// Options of `docker run` without the dashes, each with its value.
    pub parameters: Vec<(Arc<str>, Arc<str>)>,
}

/// How an image's `ENTRYPOINT` and `CMD` combine with a task's arguments. Under both, a task's shell command or program
/// is used unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rules {
    /// Without an entrypoint, the program is the first word of `CMD`, whatever the task's arguments. Source: Mesos'
    /// `docker/runtime` isolator.
    Mesos,
    /// Without an entrypoint, the program is the task's first argument. Source: Docker.
    Docker,
}

impl Image {
    /// The request to pull one platform of it. The type is frozen, so the platform travels as Docker's option of that name.
    #[must_use]
    pub fn for_platform(&self, platform: Option<&str>) -> Image {
        let mut image = self.clone();
        let option = platform.map(|it| ("platform".into(), it.into()));
        image.daemon.parameters.extend(option);
        image
    }

    /// The platform to pull, unless it is the agent's.
    pub fn platform(&self) -> Option<&str> {
        let mut options = self.daemon.parameters.iter();
        options.rfind(|it| &*it.0 == "platform").map(|it| &*it.1)
    }

    /// An image with Docker's rules and the agent's credentials.
    pub fn named(name: &str) -> Image {
        Image {
            name: Arc::from(name),
            fresh: false,
            rules: Rules::Docker,
            login: None,
            daemon: DaemonOptions::default(),
        }
    }
}

/// What precedes the id in the image name under which agents download a bundle.
pub const BUNDLE_REPOSITORY: &str = "shoal.internal/shoal.bundle@";

/// The mount of a bundle: an immutable directory or file that is stored and delivered like a loaded image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BundleMount {
    /// The absolute path in the container.
    pub at: Arc<str>,
    /// The bundle's name, such as `/shop/dir-dist`. A token's prefix must cover it.
    pub name: Arc<str>,
    /// The digest of its manifest, which covers the name.
    pub id: Arc<str>,
}

impl BundleMount {
    /// The image that an agent pulls for it. Mesos' rules keep it away from a Docker daemon.
    pub fn image(&self) -> Image {
        Image {
            rules: Rules::Mesos,
            ..Image::named(&format!("{BUNDLE_REPOSITORY}{}", self.id))
        }
    }
}

/// The images of the bundles among the demands of a task.
pub fn bundles(demands: &[Demand]) -> impl Iterator<Item = Image> {
    Settings::among(demands)
        .bundles
        .into_iter()
        .map(BundleMount::image)
}

impl TaskSpec {
    /// The names of its image and of the images of its bundles. Only a task with an image has bundles.
    pub fn image_names(&self) -> impl Iterator<Item = Arc<str>> {
        self.image().into_iter().flat_map(|own| {
            bundles(&self.demands)
                .map(|it| it.name)
                .chain([Arc::clone(&own.name)])
        })
    }
}

/// Redacts the credentials.
impl fmt::Debug for Image {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Image")
            .field("name", &self.name)
            .field("fresh", &self.fresh)
            .field("rules", &self.rules)
            .field("login", &self.login.as_ref().map(Bytes::len))
            .field("daemon", &self.daemon)
            .finish()
    }
}

/// A parameter may set a variable, which may be a secret.
impl fmt::Debug for DaemonOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.parameters.iter().map(|(name, _)| &**name).collect();
        f.debug_struct("DaemonOptions")
            .field("is_privileged", &self.is_privileged)
            .field("parameters", &names)
            .finish()
    }
}

/// The name that OCI images use for an architecture. Source: containerd, for the aliases.
pub fn architecture_name(name: &str) -> &str {
    match name {
        "x86_64" | "x86-64" => "amd64",
        "aarch64" => "arm64",
        "armhf" => "arm",
        "x86" | "i386" => "386",
        "powerpc64" => "ppc64le",
        other => other,
    }
}

/// The architecture in `OS/ARCHITECTURE[/VARIANT]` or `ARCHITECTURE`. `linux` alone stands for the agent's.
pub fn architecture_of(platform: &str) -> Option<String> {
    let platform = platform.to_ascii_lowercase();
    let name = platform.split('/').nth(1).unwrap_or(&platform);
    (name != "linux").then(|| architecture_name(name).to_owned())
}
