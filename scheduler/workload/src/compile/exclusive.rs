//! The keys that `exclusive` and `snapshots.failover` rule out.

use shoal_api::ServiceSpec;
use shoal_builtin::extension::site::check_takeover;

use super::key::Key;
use crate::model::{Instances, Percent, Runtime, Service, Short};

pub(super) fn check(root: &Key, service: &Service, spec: &ServiceSpec) {
    if !service.is_exclusive() {
        return;
    }
    check_failover(root, service, spec);
    let key = if service.fails_over() {
        "snapshots.failover"
    } else {
        "exclusive"
    };
    root.refuse_if(
        service.site.is_none() && !service.fails_over(),
        key,
        "needs `site` or `sites`, whose agents grant the lease",
    );
    if let Some(Err(why)) = service.master_lease().map(check_takeover) {
        root.refuse_if(true, "takeover_after", &why);
    }
    let is_many = service.count() > 1 || service.instances == Some(Instances::All);
    root.refuse_if(
        is_many,
        "instances",
        &format!("must be 0 or 1 with `{key}`; use `standby` for spares"),
    );
    let why = &format!("cannot be combined with `{key}`");
    root.refuse_if(service.autoscale.is_some(), "autoscale", why);
    root.refuse_if(!service.update.canaries.is_empty(), "update.canaries", why);
    let (Percent(min_healthy), Percent(surge)) = service.capacities();
    let why = &format!("must be 0% with `{key}`, because the old instance stops first");
    root.refuse_if(min_healthy > 0.0, "update.min_healthy", why);
    root.refuse_if(surge > 0.0, "update.surge", why);
    if let Some(Short(image)) = &service.image {
        let needs_daemon =
            image.runtime == Some(Runtime::Docker) || !image.docker_options.is_empty();
        let why = "cannot be enforced under a Docker daemon; remove `image.runtime` and `image.docker_options`";
        root.refuse_if(needs_daemon, key, why);
    }
}

fn check_failover(root: &Key, service: &Service, spec: &ServiceSpec) {
    let Some(own) = service.snapshots.as_ref().filter(|it| it.failover) else {
        let has_standbys = service.standby.is_some_and(|it| it > 0);
        let why = "needs `snapshots.failover` with a persistent volume, because a standby would lack its data";
        root.refuse_if(has_standbys && spec.has_volumes(), "standby", why);
        return;
    };
    let key = root.at("snapshots");
    key.refuse_if(own.every.is_none(), "failover", "needs `snapshots.every`");
    let why = "needs named volumes; give each volume a `source` instead of a `size`";
    key.refuse_if(spec.is_resident(), "failover", why);
    let why = "needs its volumes from the start; remove `on_write`";
    key.refuse_if(service.awaits_write(), "failover", why);
    root.refuse_if(
        service.standby == Some(0) && service.site.is_some(),
        "standby",
        "must be at least 1 with `snapshots.failover`",
    );
}
