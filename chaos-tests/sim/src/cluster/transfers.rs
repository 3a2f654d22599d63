//! An operator who moves, updates and restores two databases. One has a sized volume, and one a named volume.

use serde_json::json;
use shoal_api::{Prng, ServiceId};
use shoal_builtin::services::Wanted;
use shoal_builtin::services::transfers::{self, Restore, Start, Subject};
use shoal_builtin::{Fleet, ServicesCommand};
use shoal_master::State;

use super::builtin::any;
use super::services::{Phase, change};

/// The paths of the databases.
pub(super) const DATABASES: [&str; 2] = ["/moved-sized", "/moved-named"];

/// When the operator restores a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Restores {
    IfGone,
    IfDisconnected,
}

/// The operator's next command. The ledger may refuse it.
pub(super) fn next_command(
    rng: &mut Prng,
    state: &State,
    phase: Phase,
    restores: Restores,
) -> Option<ServicesCommand> {
    let (services, path) = (&state.services, any(rng, DATABASES));
    // After the faults, cancel a transfer that is in doubt, as the recovery guide advises.
    if let Some(transfer) = services
        .volumes
        .transfers
        .active()
        .find(|it| it.is_in_doubt)
        && phase != Phase::Operating
    {
        return Some(transfers::cancel(transfer.id));
    }
    let id = ServiceId::new(path).expect("it is a path");
    let row = match (services.service(&id), phase) {
        (row, Phase::Removing) => return Some(change(&id, Some(row?), Wanted::Nothing)),
        (Some(row), Phase::Operating | Phase::Converging) => row,
        (None, Phase::Operating | Phase::Converging) => {
            return Some(change(&id, None, definition(path, state)));
        }
    };
    let homes = services
        .homes_of(row.number)
        .map(|(it, _)| Subject::Home(it));
    let named = row
        .spec
        .named_volumes()
        .map(|it| Subject::Named(it.name.to_string()));
    let subject = homes.chain(named).last()?;
    let (from, agents) = (services.volumes.agent_of(&subject)?, state.fleet().agents());
    let to = *agents.get(rng.below(agents.len().max(1) as u64) as usize)?;
    let mut start = Start::of_move(subject.clone(), to);
    if !agents.contains(&from) || (restores == Restores::IfDisconnected && !state.has_session(from))
    {
        start.restore = Some(Restore::of_lost("last".to_owned(), to));
        return Some(transfers::start(start));
    }
    Some(match rng.below(12) {
        _ if phase != Phase::Operating => return None,
        0 => transfers::cancel(services.volumes.transfers.running(&subject)?.id),
        1 => change(&id, Some(row), Wanted::Restart),
        2 | 3 => transfers::set_snapshotted(&subject, true),
        4.. => transfers::start(start),
    })
}

fn definition(path: &str, state: &State) -> Wanted {
    let volume = match path == DATABASES[0] {
        true => json!({ "path": "data", "size": "1MiB" }),
        false => json!({ "path": "data", "source": "moved" }),
    };
    let keys = json!({ "command": "1000000000 0 0", "cpus": 0.01, "memory": "32MiB", "volumes": [volume] });
    let service = serde_json::from_value(keys).expect("it is a service");
    let app = shoal_spec::store::service(path, &service, state.level()).expect("it is valid");
    Wanted::Spec(Box::new(app.spec))
}
