//! The replacements after which an instance lacks the data in a `VOLUME` of its image.

use std::path::Path;

use shoal_api::service::ServiceKind;
use shoal_api::{Feature, ServiceSpec};
use shoal_v1::warning::{Code, Kind, Warning};
use shoal_workload::model::Service;

use crate::report::about;
use crate::world::{Comparison, Edit, World};

pub(super) fn compare(both: &Comparison<'_>, out: &mut Vec<Warning>) {
    let (world, replaced) = (&both.after, both.replacements());
    out.extend(both.edits.iter().filter_map(|it| unmounted(world, it)));
    out.extend(replaced.iter().filter_map(|it| erased(world, it)));
}

/// Both native definitions of an update, unless the new one says that its image's volumes are disposable.
fn definitions(edit: &Edit<'_>) -> Option<(Service, Service)> {
    let (old, new) = (edit.old.as_ref()?.native()?, edit.new.as_ref()?.native()?);
    (new.image.as_ref()?.0.keep_volumes != Some(false)).then_some((old, new))
}

pub(super) fn is_single(spec: &ServiceSpec) -> bool {
    let has_standby = spec.site().is_some_and(|it| it.standby > 0);
    spec.kind == ServiceKind::Counted && spec.instances <= 1 && !has_standby
}

/// Refuses replicas in place of an instance with an anonymous volume, and a return to a version without that volume.
fn unmounted(world: &World<'_>, edit: &Edit<'_>) -> Option<Warning> {
    let ((id, before, after), services) = (edit.update()?, &world.state.services);
    // The rollback of an unfinished update copies the data back.
    let former = services.service(id)?.goal.former.as_ref();
    let is_return = !before.main_settings().docker_rules
        && former.is_none_or(|it| it.spec.config != after.config)
        && (services.versions(id)).any(|(_, it)| it.spec.config == after.config);
    let remedy = match is_single(after) {
        true if is_return => "apply the earlier file instead, which keeps the volume",
        true => return None,
        false => {
            "keep one instance, or set `image.keep_volumes` to false if the data is disposable"
        }
    };
    before.named_volumes().next()?;
    let (old, new) = definitions(edit)?;
    let mount = before.named_volumes().find(|mount| {
        services.volumes.named.get(&mount.name).is_some()
            && (old.volumes.iter()).any(|it| it.anonymous && *it.path == *mount.at)
            && new.volumes.iter().all(|it| *it.path != *mount.at)
    })?;
    let why = format!(
        "each instance starts with an empty VOLUME {}, without the data of the volume {}",
        mount.at, mount.name
    );
    let finding = about(id, Code::ImageVolumeDiscarded, why).about(Kind::Volume, &mount.name);
    Some(finding.with_remedy(remedy).unless_accepted(id))
}

/// Refuses to replace a single instance that has data in an unmounted `VOLUME`, unless a volume takes that data over.
fn erased(world: &World<'_>, edit: &Edit<'_>) -> Option<Warning> {
    let (id, before, after) = edit.update()?;
    let has_docker_rules = before.main_settings().docker_rules;
    let moves =
        world.change.moves.contains(id) || world.outlooks.get(id).is_some_and(|it| it.is_replaced);
    let keeps_layer = has_docker_rules && before.config == after.config && !moves;
    if keeps_layer
        || !is_single(before)
        || !is_single(after)
        || !world.state.level().supports(Feature::Rules6)
    {
        return None;
    }
    let task = before
        .containers()
        .first()
        .map_or(&before.task, |it| &it.task);
    let (agent, image) = (world.placed(id).next()?.agent, task.image.as_ref()?);
    let declared = world.context.reports.image_volumes(agent, &image.name);
    declared.first()?;
    let (old, new) = definitions(edit)?;
    let path = (declared.iter()).find(|it| !is_covered(&old, it) && !is_covered(&new, it))?;
    let why = format!("the new instance starts without the data in its image's VOLUME {path:.200}");
    let keeps = match before.main_settings().image_environment && old.project.is_some() {
        true if has_docker_rules => {
            "apply the file without a key that conflicts with a volume".to_owned()
        }
        true => "run `shoal apply --docker-rules FILE`".to_owned(),
        false => format!("run `shoal restart {id}`"),
    };
    let remedy = format!(
        "first {keeps}, which moves it to a volume, or set `image.keep_volumes` to false if it is disposable"
    );
    let finding = about(id, Code::ImageVolumeDiscarded, why);
    Some(finding.with_remedy(remedy).unless_accepted(id))
}

/// Whether a path holds no data, or has a mount at, above or below it.
fn is_covered(own: &Service, path: &str) -> bool {
    let mounts = own.volumes.iter().map(|it| it.path.as_str());
    let mounts = mounts.chain(own.tmpfs.iter().map(|it| it.0.path.as_str()));
    let (mut all, path) = (mounts.chain(["/dev", "/proc", "/sys"]), Path::new(path));
    all.any(|it| path.starts_with(it) || Path::new(it).starts_with(path))
}
