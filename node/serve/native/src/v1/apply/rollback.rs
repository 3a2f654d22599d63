//! The changes that a rollback makes, for the routes that list earlier versions.

use std::sync::Arc;

use shoal_api::{ServiceId, ServiceSpec};
use shoal_consequences::Change;
use shoal_controllers::rollouts::record::Rollout;
use shoal_controllers::rollouts::{Member, change_to, select};
use shoal_master::View;
use shoal_spec::read::{Kind, MultiSite};

/// The change that restores the definition `past`.
pub fn of_service(id: &ServiceId, past: ServiceSpec) -> Change {
    Change {
        services: [(id.clone(), Some(Arc::new(past)))].into(),
        ..Change::default()
    }
}

/// The change that gives all sites the definition `wanted`, or removes a definition with `sites` from them.
pub fn of_sites(view: &View, rollout: &Rollout, wanted: &MultiSite, is_removal: bool) -> Change {
    let (state, sites, now) = (&*view.state, wanted.sites(), shoal_host::clock::calendar());
    let mut selected = select(state, &sites, rollout);
    selected.retain(|_, _| !is_removal);
    let mut change = Change {
        is_for_sites: true,
        ..Change::default()
    };
    let read =
        |site: &String| Member::read(&wanted.render(&sites, site).ok()?, state.level(), now).ok();
    for member in selected.keys().filter_map(read) {
        match member {
            Member::Service(own) => change.add(&change_to(view, *own)),
            Member::Job(own) => _ = change.jobs.insert(own.name, Some((own.spec, own.demands))),
        }
    }
    let owned = rollout
        .sites
        .iter()
        .filter(|it| it.1.owned.is_some() && wanted.kind == Kind::Service);
    let dropped = owned.filter(|it| !selected.contains_key(it.0));
    change.remove(dropped.filter_map(|it| ServiceId::new(&wanted.member(it.0)).ok()));
    change
}
