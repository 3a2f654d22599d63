//! Derives the keys that a service gets from its images: anonymous volumes, and `non_root`.

use std::collections::BTreeSet;
use std::path::Path;

use shoal_status::image_volumes::{
    anonymous, has_docker_rules, is_kernel_path, is_mounted, obstacle,
};
use shoal_v1::projects::{ContainerAddition, ProjectPlan, ProjectRequest, completed};
use shoal_v1::warning::{Code, Severity, Warning};
use shoal_workload::compile;
use shoal_workload::model::{Container, Image, Inspected, Pid, Service, Volume};

use super::inspect::{Answers, Version};
use super::native::{NativeVolumes, is_native};
use super::subject::{Subject, containers, is_single, split};
use crate::limits::ANONYMOUS_NAME_BYTES;

/// Where release 0.3.0 gave some database images a volume, whatever they declare.
const EARLIER_VOLUMES: [&str; 3] = ["/var/lib/postgresql", "/var/lib/mysql", "/data/db"];

const OPT_OUT: &str = "set `x-shoal: {image: {keep_volumes: false}}`";

/// One container of a service, before and after the request.
struct Change<'a> {
    id: &'a str,
    sidecar: Option<String>,
    own: &'a Container,
    image: &'a Image,
    old: Option<&'a Container>,
    answers: &'a Answers,
}

/// Adds the keys that a service gets from its images to the plan.
pub(super) fn plan(
    subject: &Subject<'_>,
    answers: &Answers,
    native: NativeVolumes,
    plan: &mut ProjectPlan,
) {
    let (id, service) = (subject.id, &subject.wanted.service);
    let deployed = subject
        .deployed
        .map(|it| containers(&it.service))
        .unwrap_or_default();
    let (obstacle, mut all) = (obstacle(id, service), Vec::new());
    for (sidecar, own) in &containers(service) {
        let Some(image) = own
            .image
            .as_ref()
            .map(|it| &it.0)
            .filter(|it| it.docker_rules || (native != NativeVolumes::None && is_native(it)))
        else {
            continue;
        };
        let change = Change {
            id,
            sidecar: sidecar.clone(),
            own,
            image,
            old: deployed.get(sidecar),
            answers,
        };
        if !image.docker_rules {
            all.extend(change.native(native, (obstacle.as_deref(), is_single(service)), plan));
            continue;
        }
        let inspected = change.inspected();
        let keeps = image.keep_volumes != Some(false);
        let declared = inspected
            .or_else(|| change.running())
            .map(|it| &it.volumes[..]);
        if inspected.is_none() {
            let is_switch = subject.running().is_some_and(|it| !has_docker_rules(it));
            let may_lose = is_switch && keeps && obstacle.is_none() && declared.is_none();
            change.report_unknown(may_lose, plan);
        }
        let mut volumes = change.volumes(declared.filter(|_| keeps), keeps);
        // An apply is not refused for a conflict that the deployed service already has.
        let is_new = keeps && is_single(service) && !change.has_conflict(subject);
        match obstacle.as_deref().zip(volumes.first()).filter(|_| is_new) {
            Some((why, volume)) => change.refuse(why, volume, plan),
            None => change.explain(&volumes, obstacle.as_deref(), plan),
        }
        volumes.retain(|_| obstacle.is_none());
        let user = own.user.as_deref().or(inspected.map(|it| it.user.as_str()));
        all.push(ContainerAddition {
            sidecar: change.sidecar.clone(),
            inspected: inspected.cloned(),
            non_root: user.is_some_and(|it| !is_root(it))
                && own.post_start.iter().all(|it| it.0.user.is_none()),
            private_pid: own.pid == Some(Pid::Private),
            volumes,
        });
    }
    plan.additions.insert(id.to_owned(), all);
}

fn is_root(user: &str) -> bool {
    let name = user.split(':').next().unwrap_or_default();
    matches!(name, "" | "root") || name.parse() == Ok(0_u32)
}

impl Change<'_> {
    fn answer(&self, version: Version) -> Option<Result<&Inspected, &String>> {
        self.answers
            .get(&(version, self.sidecar.clone()))
            .map(Result::as_ref)
    }

    fn old_image(&self) -> Option<&Image> {
        Some(&self.old?.image.as_ref()?.0)
    }

    /// The properties of the wanted image. The stored properties are kept while the new ones are
    /// equivalent, so that the definition does not change.
    fn inspected(&self) -> Option<&Inspected> {
        let same = self
            .old_image()
            .filter(|it| (&it.name, &it.platform) == (&self.image.name, &self.image.platform));
        let stored = same.and_then(|it| it.inspected.as_ref());
        let found = self.answer(Version::Wanted).and_then(Result::ok);
        let is_current = |it: &&Inspected| {
            found.is_none_or(|new| {
                (&new.user, &new.volumes, new.retries) == (&it.user, &it.volumes, it.retries)
            })
        };
        stored
            .filter(is_current)
            .or(found)
            .or(self.image.inspected.as_ref())
    }

    /// The volumes of a container without Docker's rules, if it gets any. Its definition does not record the image.
    fn native(
        &self,
        native: NativeVolumes,
        (obstacle, is_single): (Option<&str>, bool),
        plan: &mut ProjectPlan,
    ) -> Option<ContainerAddition> {
        let found = self.inspected().or_else(|| self.running());
        let found = found.filter(|_| native == NativeVolumes::Added);
        let volumes = self.volumes(found.map(|it| &it.volumes[..]), true);
        match obstacle.zip(volumes.first()).filter(|_| is_single) {
            Some((why, volume)) => self.refuse(why, volume, plan),
            None => self.explain(&volumes, obstacle, plan),
        }
        (obstacle.is_none() && !volumes.is_empty()).then(|| ContainerAddition {
            sidecar: self.sidecar.clone(),
            volumes,
            ..ContainerAddition::default()
        })
    }

    /// The properties of the deployed image.
    fn running(&self) -> Option<&Inspected> {
        (self.old_image()?.inspected.as_ref()).or_else(|| self.answer(Version::Running)?.ok())
    }

    /// The deployed anonymous volumes that stay, and a new one for each other declared path. `declared` is `None` if
    /// the image is unknown.
    fn volumes(&self, declared: Option<&[String]>, keeps: bool) -> Vec<Volume> {
        let (mut own, mut added) = (self.own.clone(), Vec::new());
        let old = self.old.map_or(&[][..], |it| &it.volumes);
        let had_earlier_rules =
            self.image.docker_rules && self.old_image().is_some_and(|it| !it.docker_rules);
        for (path, source, was_anonymous) in old
            .iter()
            .filter_map(|it| Some((&it.path, it.source.as_ref()?, it.anonymous)))
        {
            if !(was_anonymous || had_earlier_rules && source.ends_with(&path.replace('/', "."))) {
                continue;
            }
            let is_declared = EARLIER_VOLUMES.contains(&path.as_str())
                || declared.is_none_or(|all| all.iter().any(|it| Path::new(it).starts_with(path)));
            match own
                .volumes
                .iter()
                .find(|it| it.anonymous && Path::new(&it.path) == Path::new(path))
            {
                Some(written) => added.push(Volume {
                    source: Some(source.clone()),
                    ..written.clone()
                }),
                // Keep the volume, so that a new mount above its path does not hide its data.
                None if keeps && is_declared && !is_replaced(&own, path) => {
                    added.push(anonymous(path, source.clone()))
                }
                None => {}
            }
        }
        own.volumes.extend(added.iter().cloned());
        let paths = declared
            .into_iter()
            .flatten()
            .filter_map(|it| compile::mount_point(it).ok());
        for path in BTreeSet::from_iter(paths) {
            if !is_mounted(&own, &path) && !is_kernel_path(&path) {
                let volume = anonymous(&path, self.name(&path, &own.volumes));
                own.volumes.push(volume.clone());
                added.push(volume);
            }
        }
        added
    }

    /// A name such as `web.var.cache` that no other volume of the container has.
    fn name(&self, path: &str, others: &[Volume]) -> String {
        let sidecar = self
            .sidecar
            .as_ref()
            .map(|it| format!("_{it}"))
            .unwrap_or_default();
        let whole = format!("{}{sidecar}{}", split(self.id).1, path.replace('/', "."));
        let mut name = whole.replace(
            |c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c),
            "_",
        );
        name.truncate(ANONYMOUS_NAME_BYTES);
        while others.iter().any(|it| it.source.as_ref() == Some(&name)) {
            name.push('_');
        }
        name
    }

    /// Whether the deployed service runs this image under Docker's rules, and cannot have an anonymous volume either.
    fn has_conflict(&self, subject: &Subject<'_>) -> bool {
        self.old_image()
            .is_some_and(|it| it.docker_rules && it.name == self.image.name)
            && subject
                .deployed
                .is_some_and(|it| obstacle(self.id, &it.service).is_some())
    }

    fn opt_out(&self) -> &'static str {
        match self.image.docker_rules {
            true => OPT_OUT,
            false => "set `image.keep_volumes = false`",
        }
    }

    /// Refuses a single instance with a key that conflicts with this anonymous volume.
    fn refuse(&self, why: &str, volume: &Volume, plan: &mut ProjectPlan) {
        let (id, path, opt_out) = (self.id, &volume.path, self.opt_out());
        let message = format!(
            "{id}: every update would erase its image's VOLUME {path}, because {why}; remove that key, or to discard the data, {opt_out}"
        );
        plan.add(Warning::refusal(Code::ImageVolumeDiscarded, message).about_service(id));
    }

    fn explain(&self, volumes: &[Volume], obstacle: Option<&str>, plan: &mut ProjectPlan) {
        let sidecar = self.sidecar.as_ref().map(|it| format!(" (sidecar {it})"));
        let id = format!("{}{}", self.id, sidecar.unwrap_or_default());
        let old = self.old.map_or(&[][..], |it| &it.volumes);
        let new = volumes
            .iter()
            .filter(|it| obstacle.is_some() || old.iter().all(|old| old.source != it.source));
        let paths = Vec::from_iter(new.map(|it| it.path.as_str())).join(", ");
        if paths.is_empty() {
            return;
        }
        let opt_out = self.opt_out();
        let (code, message) = match obstacle {
            Some(why) => (
                Code::ImageVolumeDiscarded,
                format!(
                    "{id}: each instance has its own VOLUME {paths}, which an update or a move empties, because {why}; mount a volume there to keep the data"
                ),
            ),
            None => (
                Code::ImageVolumeKept,
                format!(
                    "{id} keeps its image's VOLUME {paths} in an anonymous volume, which pins it to one agent; to discard that data at each update, {opt_out}"
                ),
            ),
        };
        plan.add(Warning::note(code, message).about_service(self.id));
    }

    fn report_unknown(&self, may_lose: bool, plan: &mut ProjectPlan) {
        let (id, name) = (self.id, &self.image.name);
        let (severity, message) = match self.answer(Version::Wanted).and_then(Result::err) {
            None => (
                Severity::Note,
                format!(
                    "{id}: this token cannot deploy, so {name} was not inspected; `shoal apply` may add volumes"
                ),
            ),
            Some(why) if may_lose => (
                Severity::Refusal,
                format!(
                    "{id}: the update could erase a VOLUME of the running container, because {name} cannot be inspected: {why}; retry later, or to discard such data, {OPT_OUT}"
                ),
            ),
            Some(why) => (
                Severity::Warning,
                format!(
                    "{id}: the user and the volumes of {name} are unknown: {why}; apply the file again when the image is available"
                ),
            ),
        };
        let finding = Warning::new(Code::ImageUninspected, message).with_severity(severity);
        plan.add(finding.about_service(id));
    }
}

fn is_replaced(own: &Container, path: &str) -> bool {
    let mut mounts = own
        .volumes
        .iter()
        .map(|it| &it.path)
        .chain(own.tmpfs.iter().map(|it| &it.0.path));
    mounts.any(|it| Path::new(it) == Path::new(path))
}

/// Refuses an update that would erase a `VOLUME`, because the agent is too old to carry it over.
pub(super) fn loss_on_old_agent(subject: &Subject<'_>, answers: &Answers) -> Option<String> {
    let (id, wanted) = (subject.id, containers(&subject.wanted.service));
    let running = subject
        .running()
        .filter(|_| obstacle(id, &subject.wanted.service).is_none())?;
    containers(running).into_iter().find_map(|(sidecar, own)| {
        wanted.get(&sidecar)?.image.as_ref().filter(|it| it.0.keep_volumes != Some(false))?;
        let found = answers.get(&(Version::Running, sidecar))?.as_ref().ok()?;
        let path = found.volumes.iter().find(|it| !is_mounted(&own, it) && !is_kernel_path(it))?;
        Some(format!("{id}: the update would erase the VOLUME {path} of the running container; upgrade its agents first, or to discard that data, {OPT_OUT}"))
    })
}

/// Gives each service with `volumes_from` the anonymous volumes of the services that it names.
pub(super) fn inherit(subjects: &[Subject<'_>], request: &ProjectRequest, plan: &mut ProjectPlan) {
    let before = plan.additions.clone();
    for Subject { id, wanted, .. } in subjects {
        let mut mains = plan.additions.get_mut(*id).into_iter().flatten();
        let Some(own) = mains.find(|it| it.sidecar.is_none()) else {
            continue;
        };
        for (other, read_only) in request.volumes_from.get(*id).into_iter().flatten() {
            let shared = before
                .get(other)
                .into_iter()
                .flatten()
                .filter(|it| it.sidecar.is_none());
            for volume in shared
                .flat_map(|it| &it.volumes)
                .filter(|it| !is_replaced(&wanted.service.container(), &it.path))
            {
                own.volumes.retain(|it| it.path != volume.path);
                own.volumes.push(Volume {
                    anonymous: false,
                    read_only: *read_only,
                    ..volume.clone()
                });
            }
        }
    }
}

/// The service that the client applies after it has followed the plan.
pub(super) fn result(subject: &Subject<'_>, plan: &ProjectPlan) -> Service {
    let completed = plan
        .additions
        .get(subject.id)
        .and_then(|it| completed(&subject.wanted.service, it).ok());
    completed.unwrap_or_else(|| {
        subject
            .earlier
            .as_ref()
            .unwrap_or(&subject.wanted)
            .service
            .clone()
    })
}
