//! Gives the containers of a native single instance an anonymous volume for each `VOLUME` of their images.
//!
//! A deployed service gets new volumes only from a request that replaces its instance anyway.

use serde_json::json;
use shoal_api::{Feature, FormatLevel};
use shoal_v1::projects::{ProjectRequest, clear_contents, completed};
use shoal_workload::model::{Image, Pull, Service};

use super::additions;
use super::inspect::Answers;
use super::rules::{Rules, has_same_tasks};
use super::subject::{Definition, Subject};

/// What a request does about the `VOLUME` paths of the images without Docker's rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NativeVolumes {
    /// The service has no such image, or the cluster cannot carry their data over.
    None,
    /// The deployed volumes stay, and none is added.
    Kept,
    /// Volumes are added if a tag has moved.
    IfMoved,
    /// Volumes are added.
    Added,
}

/// Whether the `VOLUME` paths of an image follow these rules.
pub(super) fn is_native(image: &Image) -> bool {
    !image.docker_rules && image.keep_volumes != Some(false)
}

impl NativeVolumes {
    pub fn of(
        subject: &Subject<'_>,
        rules: Rules,
        level: FormatLevel,
        request: &ProjectRequest,
    ) -> NativeVolumes {
        let wanted = &subject.wanted.service;
        if rules != Rules::Docker
            || !level.supports(Feature::Rules6)
            || !wanted.images().any(is_native)
        {
            NativeVolumes::None
        } else if request.restart || is_unchanged(subject) != Some(true) {
            NativeVolumes::Added
        } else if request.pull || wanted.images().any(|it| it.pull == Some(Pull::Always)) {
            NativeVolumes::IfMoved
        } else {
            NativeVolumes::Kept
        }
    }

    /// Whether the images must be inspected.
    pub fn needs_images(self) -> bool {
        matches!(self, NativeVolumes::IfMoved | NativeVolumes::Added)
    }

    /// What remains once the tags are resolved.
    pub fn settled(self, has_moved: bool) -> NativeVolumes {
        match self {
            NativeVolumes::IfMoved if has_moved => NativeVolumes::Added,
            NativeVolumes::IfMoved => NativeVolumes::Kept,
            NativeVolumes::None | NativeVolumes::Kept | NativeVolumes::Added => self,
        }
    }
}

/// Whether the wanted definition has the deployed tasks, given the deployed digests and anonymous volumes.
fn is_unchanged(subject: &Subject<'_>) -> Option<bool> {
    let (deployed, mut plan) = (subject.deployed?, Default::default());
    additions::plan(subject, &Answers::new(), NativeVolumes::Kept, &mut plan);
    let service = Service {
        digests: deployed.service.digests.clone(),
        ..additions::result(subject, &plan)
    };
    let mut sites = subject.wanted.sites.clone();
    if let Some(sites) = &mut sites {
        sites.definition = completed(&sites.definition, plan.additions.get(subject.id)?).ok()?;
    }
    let wanted = Definition { service, sites };
    let is_same = |old: &Definition| has_same_tasks(subject.id, old, &wanted);
    Some(is_same(deployed) || without_contents(deployed).is_some_and(|it| is_same(&it)))
}

/// A definition as a request may send it, with empty mounted files.
fn without_contents(definition: &Definition) -> Option<Definition> {
    let (mut keys, mut sites) = (json!(definition.service), definition.sites.clone());
    clear_contents(keys.as_object_mut()?);
    if let Some(sites) = &mut sites {
        clear_contents(&mut sites.definition);
    }
    let service = serde_json::from_value(keys).ok()?;
    Some(Definition { service, sites })
}
