//! Keeps apart the projects of two directories with the same name.

use shoal_controllers::projects::origin;
use shoal_v1::warning::{Code, Warning};

use crate::world::World;

pub(super) fn compare(world: &World<'_>, out: &mut Vec<Warning>) {
    let Some(own) = world.change.origin.as_ref().filter(|it| it.names_project) else {
        return;
    };
    let project = &own.project;
    let mut written = world.change.services.keys();
    let may_know = world.context.sight.covers(project)
        || written.any(|it| shoal_spec::operations::contains(project, it.as_str()));
    let owner = origin::of(world.state, project).filter(|it| may_know && !it.is_same(own));
    out.extend(owner.map(|owner| {
        let message = format!(
            "the project {project} was created from {owner}, and this directory of the same name is {own}"
        );
        Warning::new(Code::OtherOrigin, message)
            .about_service(project)
            .with_remedy("give this project its own name with `name:` or -p")
            .unless_accepted(project)
    }));
}
