//! Copies the data directories of a Compose project into its named volumes, before their first user starts.
//!
//! Only a task creates a named volume, so a one-shot placeholder service mounts it first. The placeholder is removed after
//! the copy. While it exists the copy counts as unfinished, and the next `shoal apply` repeats it.

use std::collections::BTreeSet;
use std::path::Path;

use shoal_client::client::Client;
use shoal_compose::Storage;
use shoal_host::failure::{Exit, Failure};
use shoal_spec::apply::{Applied, Apply, PATH};
use shoal_spec::model::{Command, Service, Volume};
use shoal_v1::named_volumes::NamedVolume;
use shoal_v1::warning::Code;
use shoal_workload::defaults;

use super::{ChangeFlags, actions, wait};
use crate::definitions::Definition;
use crate::definitions::compose::Project;
use crate::output::{note, say};
use crate::response::{found, parse, to_json};
use crate::{storage::named_volumes, storage::volumes};

/// A directory that its volume has not received yet.
pub(super) struct Upload<'a> {
    project: &'a Project,
    volume: &'a str,
    path: &'a Path,
}

/// Reports and returns the data directories that must be copied.
pub(super) fn pending<'a>(
    client: &Client,
    project: &'a Project,
    definitions: &[Definition],
) -> Result<Vec<Upload<'a>>, Failure> {
    if project.data.is_empty() {
        return Ok(Vec::new());
    }
    let (volumes, mut all) = (named_volumes::list(client)?, Vec::new());
    for (volume, path) in &project.data {
        let (upload, path) = (
            Upload {
                project,
                volume,
                path,
            },
            path.display(),
        );
        let mut many = definitions.iter().filter(|it| it.sites.is_some());
        if let Some(one) = many.find(|it| {
            it.service()
                .is_some_and(|it| upload.mounts(it).contains(volume))
        }) {
            let why = format!(
                "{}: cannot copy the data in {path} to each site of {}",
                one.origin, one.name
            );
            let hint = "in `x-shoal.mounts`, set it to `empty` to start without the data, or to `files` to give each task a copy";
            return Err(Failure::new(Exit::Usage, why, hint));
        }
        if !volumes
            .iter()
            .any(|it| it.name == *volume && is_filled(project, it))
        {
            note(
                Code::FilesCopied,
                format!("the new volume {volume} starts with a copy of {path}"),
            );
            all.push(upload);
        }
    }
    Ok(all)
}

/// Whether a volume has no unfinished copy.
pub(super) fn is_filled(project: &Project, volume: &NamedVolume) -> bool {
    volume.used_by != [placeholder(project, &volume.name)]
}

fn placeholder(project: &Project, volume: &str) -> String {
    format!("/{}/import-{}", project.name, defaults::volume_name(volume))
}

impl Upload<'_> {
    /// The id of the service that creates the volume.
    pub fn placeholder(&self) -> String {
        placeholder(self.project, self.volume)
    }

    fn mounts(&self, service: &Service) -> BTreeSet<String> {
        let all = service
            .volumes
            .iter()
            .chain(service.sidecars.values().flat_map(|it| &it.volumes));
        all.filter_map(|it| Some(Storage::full_name(&self.project.name, it.source.as_ref()?)))
            .collect()
    }

    /// The definition of the placeholder service. It must run on an agent that suits every service
    /// that mounts the volume, and that has those services' other volumes.
    fn definition(&self, mut others: Vec<&Service>, existing: &[String]) -> Service {
        let mut own = Service {
            command: Some(Command::Shell("true".to_owned())),
            oneshot: true,
            ..Service::default()
        };
        let mut names = BTreeSet::from([self.volume.to_owned()]);
        while let Some(at) = others
            .iter()
            .position(|it| !self.mounts(it).is_disjoint(&names))
        {
            let user = others.swap_remove(at);
            names.extend(self.mounts(user));
            own.constraints.extend(user.constraints.iter().cloned());
            own.site = own.site.or(user.site.clone());
            own.role = own.role.or(user.role.clone());
            own.gpus = own.gpus.max(user.gpus);
            if user.memory.map(|it| it.0) > own.memory.map(|it| it.0) {
                (own.memory, own.cpus) = (user.memory, user.cpus);
            }
        }
        names.retain(|it| it == self.volume || existing.contains(it));
        for (index, name) in names.into_iter().enumerate() {
            own.volumes.push(Volume {
                path: format!("volume{index}"),
                source: Some(name),
                ..Volume::default()
            });
        }
        own
    }

    /// Creates the volume and fills it. The local directory stays as it is.
    pub fn run(
        &self,
        client: &Client,
        definitions: &[Definition],
        flags: ChangeFlags,
    ) -> Result<(), Failure> {
        let existing = Vec::from_iter(named_volumes::list(client)?.into_iter().map(|it| it.name));
        let service = self.definition(
            definitions.iter().filter_map(Definition::service).collect(),
            &existing,
        );
        let (id, volume, path) = (self.placeholder(), self.volume, self.path.display());
        let request = Apply {
            service: [(id.clone(), service)].into(),
            force: true,
            ..Apply::default()
        };
        let copy = || {
            let applied: Applied = parse(client.post(PATH, &to_json(&request))?)?;
            found(wait::wait(
                client,
                &applied.deployment.unwrap_or_default(),
                flags.timeout,
            ))?;
            let done = volumes::import_directory(client, volume, self.path)?;
            super::local_edits::start(client, volume, self.path).map(|()| done)
        };
        let done = copy().map_err(|it: Failure| Failure {
            error: format!(
                "cannot copy {path} into the volume {volume}, so nothing was deployed: {}",
                it.error
            ),
            hint: it.hint.replace("SERVICE", &id),
            ..it
        })?;
        actions::remove(client, &id, true)?;
        say(format!(
            "copied {path} into the volume {volume} on {}",
            done.agent
        ));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn the_placeholder_goes_where_all_users_of_the_volume_can() {
        let project = &Project {
            location: Default::default(),
            outline: Default::default(),
            name: "shop".to_owned(),
            disabled: Vec::new(),
            secrets: [].into(),
            data: [].into(),
            seeds: [].into(),
            empty_volumes: Vec::new(),
            bundles: [].into(),
        };
        let user = |constraint: &str, sources: &[&str]| -> Service {
            let volumes = Vec::from_iter(sources.iter().map(|it| json!({ "source": it })));
            from_value(json!({ "constraints": [constraint], "volumes": volumes })).unwrap()
        };
        let all = [
            user("a == 1", &["new", "old"]),
            user("b == 1", &["data", "new"]),
            user("c == 1", &["other"]),
        ];
        let upload = Upload {
            project,
            volume: "/shop/data",
            path: Path::new("data"),
        };
        let own = upload.definition(
            all.iter().collect(),
            &["/shop/old", "/shop/other"].map(String::from),
        );
        assert_eq!(json!(own.constraints), json!(["b == 1", "a == 1"]));
        assert_eq!(
            Vec::from_iter(upload.mounts(&own)),
            ["/shop/data", "/shop/old"]
        );
    }
}
