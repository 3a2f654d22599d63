//! Serversets of the services that must converge, beside the member of another announcer.

use std::sync::Arc;

use shoal_api::{Bugs, FormatLevel};
use shoal_controllers::serversets::Serversets;
use shoal_kv::{Acl, Caller, Kind, Operation, Permission, Transaction, Write};
use shoal_master::{Answer, Request, State};

use crate::bug::Bug;
use crate::cluster::Cluster;
use crate::cluster::controllers::shell::{Simulated, Tasks};
use crate::invariants::serving_members_stay::{ROOT, endpoints, members, serving};

pub(in crate::cluster) fn controller() -> impl Simulated {
    Serversets::new(ROOT.to_owned(), endpoints)
}

impl Simulated for Serversets {
    fn perform(_: &mut Cluster, refused: Self::Effect, _: &mut Tasks<Self::Report>) {
        panic!("an update of a serverset was derived from an outdated store: {refused}");
    }

    fn inject(world: &mut Cluster, bug: Bug, answer: &mut Answer) {
        if let (Bug::ServersetsForgetInstances, Answer::State(view)) = (bug, answer)
            && world.injects(100)
        {
            Arc::make_mut(&mut view.state).services = State::new(Bugs::NONE).services;
        }
    }
}

impl Cluster {
    /// Creates the other announcer's member, if it is missing.
    pub(super) fn announce_foreign_member(&self) -> Option<Request> {
        let (state, path) = (&self.newest.1, format!("{ROOT}/db/member_foreign"));
        if state.level() == FormatLevel::FIRST || state.kv.node(&path).is_some() {
            return None;
        }
        let create = Operation {
            acl: Acl::world(Permission::Read as i32),
            ..Operation::new(Kind::Create, &path)
        };
        let operations = vec![Operation::new(Kind::CreateParents, path), create];
        Some(Request::WriteKv(Box::new(Write {
            caller: Caller::admin(),
            transactions: vec![Transaction { operations }],
            ..Write::default()
        })))
    }

    /// A difference between the members and the instances that serve.
    pub(super) fn unconverged_serversets(&self) -> Option<String> {
        let (wanted, found) = (
            serving(&self.newest.1),
            members(&self.newest.1).filter_map(|it| it.1).collect(),
        );
        (wanted != found).then(|| format!("the serversets have {found:?}, and need {wanted:?}"))
    }
}
