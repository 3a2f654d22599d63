//! Container images, as tasks name them.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::container::Settings;
use crate::task::{Demand, TaskSpec};

/// An image whose files a task sees in place of those of its machine. Source: Mesos, `Image` and `DockerInfo`.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Image {
    /// As `docker pull` takes it: `[HOST[:PORT]/]REPOSITORY[:TAG|@DIGEST]`.
    pub name: Arc<str>,
    /// Whether its registry is asked although the agent has it: the name may stand for another image by now.
    pub fresh: bool,
    /// By whose rules the image's command and the task's come together.
    pub rules: Rules,
    /// Who pulls it, as a config file of Docker says that; as the agent is told without it.
    pub login: Option<Bytes>,
    /// What its container needs a Docker daemon for; agents without one refuse it.
    pub daemon: DaemonOptions,
}

/// What only a Docker daemon does for a container. Source: Mesos, `DockerInfo`.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DaemonOptions {
    /// Whether it has all rights of root, and all devices of its machine.
    pub is_privileged: bool,
    /// Options of `docker run` without the dashes, each with its value.
    pub parameters: Vec<(Arc<str>, Arc<str>)>,
}

/// How an image's command and arguments come together with what a task says. Both take a program that the task names by
/// a shell or a path as it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Rules {
    /// Where the image has no entrypoint, the first word of its command is the program, whatever arguments a task has.
    /// Source: Mesos, its isolator `docker/runtime`.
    Mesos,
    /// There the first of the task's arguments is the program. Source: Docker.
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

    /// One of this name, with Docker's rules and what the agent knows.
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

/// Whoever logs a task does not log its secrets.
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
