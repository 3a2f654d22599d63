//! Maps the commands for services to the local actions of a site.

use shoal_api::overrides::Action;
use shoal_client::client::Client;
use shoal_host::failure::Failure;

use super::{ChangeFlags, ServicesCommand};
use crate::local::{act, needs_master};
use crate::output::OutputForm;

pub(super) fn run(
    client: &Client,
    form: OutputForm,
    command: &ServicesCommand,
) -> Result<(), Failure> {
    use ServicesCommand as C;
    if command.review().is_some_and(|it| it.is_required()) {
        return Err(needs_master("--dry-run or --fail-on"));
    }
    let change = |action, name: &str, flags: ChangeFlags| {
        act(
            client,
            form,
            action,
            name,
            flags.wait.then_some(flags.timeout),
        )
    };
    match command {
        C::Restart(flags) => change(Action::Restart, &flags.service, flags.change),
        C::Suspend(flags) => change(Action::Suspend, &flags.service, flags.change),
        C::Rollback(flags) if flags.earlier.is_some() => {
            Err(needs_master("a rollback to a named version"))
        }
        C::Rollback(flags) => change(Action::Rollback, &flags.service, flags.change),
        C::Resume(flags) | C::Promote(flags) => {
            change(Action::Resume, &flags.target.name, flags.change)
        }
        C::Apply(_)
        | C::Plan(_)
        | C::Services
        | C::Scale(_)
        | C::Stop(_)
        | C::History(_)
        | C::Diff(_)
        | C::Deployments(_)
        | C::Pause(_) => Err(needs_master("this command")),
    }
}
