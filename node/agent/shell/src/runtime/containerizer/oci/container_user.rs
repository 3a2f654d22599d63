//! Users that only a task's image has, and the advice for an image that expects root.

use shoal_agent::Input;
use shoal_agent::image::Owner;
use shoal_api::task::Assignment;
use shoal_images::Root;
use shoal_keeper::protocol::Identity;

use crate::runtime::containerizer::context::AgentContext;
use crate::runtime::containerizer::launcher::Launcher;

pub(crate) fn ids(Owner { uid, gid, groups }: Owner) -> Identity {
    Identity { uid, gid, groups }
}

/// Resolves a name that the host lacks. Masters authorize a user by its spelling, so the name must not stand for root.
pub(crate) fn find(
    name: &str,
    context: &AgentContext,
    root: Option<&Root>,
) -> Result<Identity, String> {
    let failed = |why: &str| {
        format!("cannot run as '{name}': this machine does not have that name, and {why}")
    };
    let root =
        root.ok_or_else(|| failed("the Docker daemon could resolve it to root; use a numeric id"))?;
    match context
        .images
        .user(root, name)
        .map_err(|why| failed(&why))?
    {
        Owner { uid: 0, .. } => Err(failed("in the image it is root; set `user = \"root\"`")),
        owner => Ok(ids(owner)),
    }
}

/// If `default_user` replaces the user of an image, adds that fact to the message of a later failure.
pub(crate) fn advise(
    launcher: &Launcher,
    task: &Assignment,
    root: Option<&Root>,
    user: Option<&Identity>,
) {
    let (context, run_as) = (&launcher.context, &launcher.context.isolation.run_as);
    let Some(default) = task.spec.image().and(user).and(run_as.default_for(task)) else {
        return;
    };
    if task.spec.settings().non_root {
        return;
    }
    let is_replaced = match root {
        Some(root) => context
            .images
            .owner(root)
            .is_ok_and(|it| it.is_none_or(|it| it.uid == 0)),
        None => run_as.identity(task).is_ok_and(|it| it.as_ref() == user),
    };
    if is_replaced {
        let text = format!(
            "it ran as '{default}', the agent's default_user: if the image needs root, set `user = \"root\"`"
        );
        let (task, text) = (task.key.clone(), text.into());
        let _agent_is_busy = launcher.events.try_send(Input::Advice { task, text });
    }
}
