//! The native ports that routers and authentication services get.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use shoal_document::Node;

use crate::context::TraefikContext;
use crate::load::{Project, short};
use crate::translate::names;
use crate::tree::{Tree, placed};

/// The translated services of a project, by their Compose names.
pub(super) struct Ports<'a, 'name> {
    pub project: &'a Project,
    pub services: &'a mut BTreeMap<&'name str, Node>,
}

impl Ports<'_, '_> {
    /// The native service that holds a Compose service: itself, or its pod.
    pub fn main(&mut self, owner: &str) -> Option<&mut Node> {
        self.services.get_mut(names::main(self.project, owner))
    }

    fn is_on_host(&mut self, owner: &str) -> bool {
        self.main(owner)
            .is_some_and(|it| it.str("network") == "host")
    }

    /// Adds a port without routes to the service with this name in a network. Returns its native name and the port's.
    pub fn approver(&mut self, host: &str, number: u16) -> Option<(String, String)> {
        let project = self.project;
        let (owner, _) = project.root.entries("services").find(|(name, it)| {
            let aliases = it.entries("networks").flat_map(|it| it.1.list("aliases"));
            let mut all = aliases.map(|it| it.str("")).chain([
                name.as_str(),
                it.str("container_name"),
                it.str("hostname"),
            ]);
            !host.is_empty() && all.any(|it| it.eq_ignore_ascii_case(host))
        })?;
        let name = format!("traefik-{number}");
        let keys = self.socket(owner, number);
        let ports = self.services.get_mut(owner.as_str())?.make("ports");
        let position = ports.position;
        ports
            .map()
            .entry(name.clone())
            .or_insert(placed(keys, position));
        Some((names::service(project, names::main(project, owner)), name))
    }

    fn socket(&mut self, owner: &str, number: u16) -> Value {
        match self.is_on_host(owner) {
            true => json!({ "host": number }),
            false => json!({ "container": number }),
        }
    }

    /// Adds the port of a router. Returns false if the host network has a routed port with this number already.
    pub fn route(
        &mut self,
        (owner, number): (&str, Option<u16>),
        router: &str,
        keys: Value,
        at: &Node,
    ) -> bool {
        let shared = number.filter(|_| self.is_on_host(owner));
        let mut port = number.map_or(json!({}), |it| self.socket(owner, it));
        port.as_object_mut()
            .into_iter()
            .for_each(|it| it.extend(keys.as_object().cloned().unwrap_or_default()));
        let Some(ports) = self
            .services
            .get_mut(owner)
            .map(|it| it.make("ports").map())
        else {
            return false;
        };
        let label = router.replace(|it: char| !it.is_ascii_alphanumeric(), "-");
        let mut name = format!("traefik-{:.40}", shared.map_or(label, |it| it.to_string()));
        name.truncate(name.trim_end_matches('-').len());
        if shared.is_some() && ports.get(&name).is_some_and(|it| it.has("hostnames")) {
            return false;
        }
        let numbered = (2..ports.len() + 3).map(|it| format!("{name}-{it}"));
        let mut all = [name.clone()].into_iter().chain(numbered);
        let name = all.find(|it| shared.is_some() || !ports.contains_key(it));
        ports.extend(name.map(|it| (it, placed(port, at.position))));
        true
    }
}

/// The port to which Traefik connects by default: the lowest that the image or the file declares.
pub(super) fn lowest(project: &Project, cluster: &TraefikContext, owner: &str) -> Option<u16> {
    let main = names::main(project, owner);
    let written = project.find("services", owner)?;
    let exposed = written.list("expose").iter().filter_map(|item| {
        let text = item.str("").trim().to_ascii_lowercase();
        Some(*short::range(text.strip_suffix("/tcp").unwrap_or(&text))?.start())
    });
    let published = written
        .list("ports")
        .iter()
        .filter(|it| it.str("protocol") != "udp");
    let published = published.filter_map(|it| it.str("target").parse().ok());
    let sidecar = if main == owner {
        String::new()
    } else {
        names::label(owner)
    };
    let of_image = cluster
        .image_ports
        .get(&format!("/{}", names::service(project, main)));
    let of_image = of_image.and_then(|it| it.get(&sidecar)).copied();
    exposed.chain(published).chain(of_image).min()
}
