//! The keys that `exclusive = true` rules out.

use super::key::Key;
use crate::model::{Instances, Percent, Runtime, Service, Short};

pub(super) fn check(root: &Key, service: &Service) {
    if !service.exclusive {
        return;
    }
    root.refuse_if(
        service.site.is_none(),
        "exclusive",
        "needs `site` or `sites`, whose agents grant the lease",
    );
    let is_many = service.count() > 1 || service.instances == Some(Instances::All);
    root.refuse_if(
        is_many,
        "instances",
        "must be 0 or 1 with `exclusive`; use `standby` for spares",
    );
    let why = "cannot be combined with `exclusive`";
    root.refuse_if(service.autoscale.is_some(), "autoscale", why);
    root.refuse_if(!service.update.canaries.is_empty(), "update.canaries", why);
    let (Percent(min_healthy), Percent(surge)) = service.capacities();
    let why = "must be 0% with `exclusive`, because the old instance stops first";
    root.refuse_if(min_healthy > 0.0, "update.min_healthy", why);
    root.refuse_if(surge > 0.0, "update.surge", why);
    if let Some(Short(image)) = &service.image {
        let needs_daemon =
            image.runtime == Some(Runtime::Docker) || !image.docker_options.is_empty();
        let why = "cannot be enforced under a Docker daemon; remove `image.runtime` and `image.docker_options`";
        root.refuse_if(needs_daemon, "exclusive", why);
    }
}
