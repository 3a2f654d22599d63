//! The services that would hide sized volumes from after a restored backup.
//!
//! A service takes over the volumes at its path only when it is created, so it cannot wait for them as other workloads do.

use shoal_builtin::placement::VolumeState;
use shoal_v1::warning::{Code, Warning};

use crate::world::{Comparison, Edit, World};

pub(super) fn compare(both: &Comparison<'_>, out: &mut Vec<Warning>) {
    out.extend(both.edits.iter().filter_map(|it| hidden(&both.after, it)));
}

fn hidden(world: &World<'_>, edit: &Edit<'_>) -> Option<Warning> {
    let (path, spec) = edit.new.as_ref()?.service()?;
    let services = &world.state.services;
    let (place, remedy) = match services.doubt_of_new(path, spec, &world.state.fleet())? {
        VolumeState::Unreported(agent) => (
            format!("{agent}, which has not reported its volumes since the restore"),
            "start or upgrade the agent, or run `shoal gone` if it will not return",
        ),
        VolumeState::Unidentified(agent, id) => (
            format!("{agent}, whose volume directory {id} the cluster cannot adopt"),
            "look at that directory, and run `shoal volumes import` afterwards if you need its data",
        ),
        VolumeState::Reconnecting => (
            "an agent that joined later, and is still reconnecting".to_owned(),
            "try again in 20 seconds",
        ),
        VolumeState::Elsewhere
        | VolumeState::Locked
        | VolumeState::Absent
        | VolumeState::OverLimit => return None,
    };
    let id = &edit.id;
    let message =
        format!("{id} gets a new, empty volume, but may have one from after the backup on {place}");
    let finding = id.tag(Warning::new(Code::VolumeReplaced, message));
    let object = finding.objects.first()?.name.clone();
    Some(finding.with_remedy(remedy).unless_accepted(object))
}
