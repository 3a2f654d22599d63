//! The keys that take effect only under Docker's rules.

use super::Service;
use crate::context::Rules;
use crate::tree::Tree;

/// The keys whose values need no conversion, with their native names.
const RENAMED: [(&str, &str); 6] = [
    ("init", "init_process"),
    ("group_add", "groups"),
    ("dns", "dns.servers"),
    ("dns_search", "dns.search"),
    ("dns_opt", "dns.options"),
    ("platform", "image.platform"),
];

pub(super) fn translate(service: &mut Service<'_>) {
    if service.rules == Rules::Level3 {
        return;
    }
    service.native.take("image.docker_defaults");
    service.native.put("image.docker_rules", true);
    if !service.is_sidecar {
        service
            .native
            .put("project", super::names::label(&service.project.name));
    }
    for (from, to) in RENAMED {
        service.rename(from, to);
    }
    for key in ["pids_limit", "deploy.resources.limits.pids"] {
        // Zero and -1 mean that there is no limit.
        service.rest.take_if(key, |it| matches!(it, "0" | "-1"));
        service.rename(key, "pids_limit");
    }
    if service.written.str("pid") == "host" {
        service.rename("pid", "pid");
    }
    let main = format!(
        "service:{}",
        super::names::main(service.project, service.name)
    );
    if service.is_sidecar && service.rest.take_if("pid", |it| it == main).is_some() {
        service.native.put("pid", "pod");
    }
}
