//! Checks that new definitions claim no port or host name that is already in use.
//!
//! The check reads a master's state before the change is proposed, and agents can join later. Agents therefore
//! resolve the remaining conflicts themselves, in favour of the older service.

use std::collections::BTreeMap;

use shoal_api::extension::Exposure;
use shoal_api::network::{Outside, Transport};
use shoal_api::{AgentInfo, ServiceId, ServiceSpec, host_ports};
use shoal_builtin::placement::FixedPorts;
use shoal_master::listeners::{self, Listener};

use crate::exposure::{Exposures, Location, Selection, exposures};

/// What the check knows about an agent.
#[derive(Clone, Debug)]
pub struct Agent<'a> {
    /// Its name and attributes.
    pub info: &'a AgentInfo,
    /// The TCP ports on which its node listens.
    pub own_ports: Vec<u16>,
}

/// Why a definition is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    /// The object and the problem.
    pub error: String,
    /// The fix.
    pub hint: &'static str,
    /// The changed service that causes it, if one does.
    pub service: Option<ServiceId>,
}

/// The cluster before a change.
pub struct Cluster<'a> {
    /// The current definitions.
    pub services: BTreeMap<&'a ServiceId, &'a ServiceSpec>,
    /// The known agents.
    pub agents: Vec<Agent<'a>>,
    /// Whether an error may name a service.
    pub is_visible: &'a dyn Fn(&ServiceId, &ServiceSpec) -> bool,
    /// Whether the changes may use another path of a service's host name, or use that name in another site.
    pub may_share: &'a dyn Fn(&ServiceId, &ServiceSpec) -> bool,
}

impl std::fmt::Debug for Cluster<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Cluster").finish_non_exhaustive()
    }
}

/// One exposed port after the change.
struct Claim<'a> {
    service: &'a ServiceId,
    spec: &'a ServiceSpec,
    name: String,
    exposure: Exposure,
    listener: Listener,
}

const OTHER_PORT: &str = "publish another port, or select different agents with `publish_on`";

impl Cluster<'_> {
    /// Checks changes that are made together. `None` removes a service. A service may keep the claims that it has.
    ///
    /// # Errors
    /// The first conflict.
    pub fn check(&self, changes: &[(&ServiceId, Option<&ServiceSpec>)]) -> Result<(), Conflict> {
        let changed: BTreeMap<_, _> = changes.iter().copied().collect();
        let kept = self.services.iter().map(|(id, spec)| (*id, *spec));
        let kept = kept.filter(|(id, _)| !changed.contains_key(id));
        let new = changed
            .iter()
            .filter_map(|(id, spec)| Some((*id, (*spec)?)));
        let all: Vec<(&ServiceId, &ServiceSpec)> = kept.chain(new).collect();
        let claims = all.iter().copied().flat_map(|(service, spec)| {
            let ports = exposures(spec).into_iter();
            let mut listeners = listeners::of(spec);
            ports.map(move |(name, exposure)| Claim {
                listener: listeners.remove(&name).unwrap_or_default(),
                service,
                spec,
                name,
                exposure,
            })
        });
        let claims: Vec<Claim<'_>> = claims.collect();
        for claim in claims.iter().filter(|it| changed.contains_key(it.service)) {
            let old = self.services.get(claim.service);
            let old_listener = old.and_then(|old| listeners::of(old).remove(&claim.name));
            let has_moved = old.is_some_and(|old| site_of(old) != site_of(claim.spec));
            let old = old.map_or_else(Exposures::new, |spec| exposures(spec));
            let old = old.get(&claim.name).cloned().unwrap_or_default();
            let others = || claims.iter().filter(|other| !std::ptr::eq(*other, claim));
            if let Some(port) = claim.exposure.publish {
                self.check_host_ports(claim, port)?;
                let is_new =
                    old.publish != Some(port) || old.publish_on != claim.exposure.publish_on;
                if is_new || has_moved || old_listener.unwrap_or_default() != claim.listener {
                    self.check_port(claim, port, others())?;
                    if all.iter().any(|(_, spec)| self.collides(claim, spec, port)) {
                        let why = "a service uses it as a host port on the same agents";
                        return Err(claim.cannot_publish(port, why, OTHER_PORT));
                    }
                }
            }
            for hostname in &claim.exposure.hostnames {
                if has_moved || !old.hostnames.contains(hostname) {
                    self.check_hostname(claim, hostname, others())?;
                }
            }
        }
        let mut new = all.iter().filter(|(id, _)| changed.contains_key(id));
        new.try_for_each(|(id, spec)| self.check_fixed_ports(id, spec, &claims))
    }

    /// Checks the host ports that a definition adds.
    fn check_fixed_ports(
        &self,
        id: &ServiceId,
        spec: &ServiceSpec,
        claims: &[Claim<'_>],
    ) -> Result<(), Conflict> {
        let old = self.services.get(id).copied();
        let kept = Vec::from_iter(old.into_iter().flat_map(FixedPorts::of));
        for port in FixedPorts::of(spec).filter(|it| !kept.contains(it)) {
            let hosts = self.hosts(spec, port);
            let why = if let Some(agent) = hosts.first()
                && hosts.iter().all(|it| it.own_ports.contains(&port))
            {
                format!("Shoal itself listens on it on {}", agent.info.name)
            } else if let Some(claim) = claims.iter().find(|it| self.collides(it, spec, port)) {
                format!("{} publishes it on the same agents", self.owner(claim))
            } else {
                continue;
            };
            let error = format!("{id} cannot use host port {port}: {why}");
            let hint = "use another host port";
            return Err(Conflict {
                error,
                hint,
                service: Some(id.clone()),
            });
        }
        Ok(())
    }

    /// The agents that may run a service, and do not offer `port` as a dynamic port.
    fn hosts(&self, spec: &ServiceSpec, port: u16) -> Vec<&Agent<'_>> {
        let allows = shoal_builtin::agent_filter(&spec.task.constraints);
        let agents = self
            .agents
            .iter()
            .filter(|it| reaches(spec, it.info) && allows(it.info));
        agents
            .filter(|it| !host_ports::includes(&it.info.resources, "ports", port))
            .collect()
    }

    /// Whether `claim` publishes `port` on an agent where an instance of `spec` may take it from `host_ports`.
    fn collides(&self, claim: &Claim<'_>, spec: &ServiceSpec, port: u16) -> bool {
        let is_published = |it: &Transport| match it {
            Transport::Tcp => !claim.listener.omits_tcp,
            Transport::Udp => claim.listener.udp,
        };
        let fixed = spec
            .ports
            .iter()
            .filter(|it| it.outside() == Outside::Number(port));
        let mut mappings = fixed.map(|it| it.mapping.as_ref());
        if claim.exposure.publish != Some(port)
            || !mappings.any(|it| it.is_none_or(|it| it.transports.iter().any(is_published)))
        {
            return false;
        }
        let selection = Selection::of(&claim.exposure.publish_on);
        let (selects, hosts) = (selection.filter(), self.hosts(spec, port));
        hosts.iter().map(|it| it.info).any(|it| {
            host_ports::includes(&it.resources, host_ports::NAME, port)
                && claim.reaches(it)
                && selects(it)
        })
    }

    fn check_port<'c>(
        &self,
        claim: &Claim<'_>,
        port: u16,
        others: impl Iterator<Item = &'c Claim<'c>>,
    ) -> Result<(), Conflict> {
        let selection = Selection::of(&claim.exposure.publish_on);
        let selects = selection.filter();
        let selected = || {
            let reached = self.agents.iter().filter(|agent| claim.reaches(agent.info));
            reached.filter(|agent| selects(agent.info))
        };
        if let Some(agent) = selected().find(|agent| agent.own_ports.contains(&port)) {
            let why = format!("Shoal itself listens on it on {}", agent.info.name);
            return Err(claim.cannot_publish(port, &why, "publish another port"));
        }
        let others = others.filter(|other| other.listener.overlaps(&claim.listener));
        for other in others.filter(|other| other.exposure.publish == Some(port)) {
            let theirs = Selection::of(&other.exposure.publish_on);
            let they_select = theirs.filter();
            let is_certain = match (site_of(claim.spec), site_of(other.spec)) {
                (Some(own), Some(foreign)) if own != foreign => continue,
                (Some(_), None) => theirs.is_everywhere(),
                (None, Some(_)) => selection.is_everywhere(),
                (Some(_), Some(_)) | (None, None) => {
                    selection.is_everywhere() || theirs.is_everywhere() || selection == theirs
                }
            };
            if is_certain || selected().any(|it| other.reaches(it.info) && they_select(it.info)) {
                let why = format!("{} publishes it on the same agents", self.owner(other));
                return Err(claim.cannot_publish(port, &why, OTHER_PORT));
            }
        }
        Ok(())
    }

    /// An instance cannot bind a fixed host port on which its agent already listens.
    fn check_host_ports(&self, claim: &Claim<'_>, port: u16) -> Result<(), Conflict> {
        let mut ports = claim.spec.ports.iter();
        if !ports.any(|own| own.outside() == Outside::Number(port)) {
            return Ok(());
        }
        let selection = Selection::of(&claim.exposure.publish_on);
        let selects = selection.filter();
        let hosts = shoal_builtin::agent_filter(&claim.spec.task.constraints);
        let mut agents = self.agents.iter();
        if selection.is_everywhere() || agents.any(|it| selects(it.info) && hosts(it.info)) {
            let why = "its instances use it as a fixed host port";
            let hint = "remove `host`, or publish another port";
            return Err(claim.cannot_publish(port, why, hint));
        }
        Ok(())
    }

    fn check_hostname<'c>(
        &self,
        claim: &Claim<'_>,
        hostname: &str,
        others: impl Iterator<Item = &'c Claim<'c>>,
    ) -> Result<(), Conflict> {
        let refuse = |why: &str, hint| {
            let (service, hostname) = (claim.service, hostname.chars().take(253));
            let hostname: String = hostname.collect();
            let error = format!("{service} cannot use the host name {hostname:?}: {why}");
            Err(Conflict {
                error,
                hint,
                service: Some(service.clone()),
            })
        };
        if hostname
            .split('/')
            .next()
            .and_then(Location::parse)
            .is_none()
        {
            let hint =
                "use letters, digits, hyphens and dots, as in shop.example.org or *.example.org";
            return refuse("it is not a valid DNS name", hint);
        }
        let Some(own) = Location::parse(hostname) else {
            let hint = "use up to 255 letters, digits and `-._~/`, as in shop.example.org/api, which includes the paths below it";
            return refuse("its path is not valid", hint);
        };
        for other in others {
            let sites = site_of(claim.spec).zip(site_of(other.spec));
            let is_apart = sites.is_some_and(|(own, foreign)| own != foreign);
            let is_foreign =
                || other.service != claim.service && !(self.may_share)(other.service, other.spec);
            let theirs = other.exposure.hostnames.iter();
            let mut theirs = theirs.filter_map(|it| Location::parse(it));
            if theirs.any(|it| it.host == own.host && (it == own && !is_apart || is_foreign())) {
                let hint = "use another host name, or remove it there first";
                return refuse(&format!("{} already uses it", self.owner(other)), hint);
            }
        }
        Ok(())
    }

    fn owner(&self, claim: &Claim<'_>) -> String {
        match (self.is_visible)(claim.service, claim.spec) {
            true => format!("{} (port `{}`)", claim.service, claim.name),
            false => "another service".to_owned(),
        }
    }
}

fn site_of(spec: &ServiceSpec) -> Option<&str> {
    spec.site().map(|policy| &*policy.site)
}

fn reaches(spec: &ServiceSpec, agent: &AgentInfo) -> bool {
    match site_of(spec) {
        Some(site) => agent.site().as_deref() == Some(site),
        None => !agent.is_confined(),
    }
}

impl Claim<'_> {
    /// Whether `publish_on` can select an agent. A site service is published only within its site, and a confined
    /// agent publishes nothing else.
    fn reaches(&self, agent: &AgentInfo) -> bool {
        reaches(self.spec, agent)
    }

    fn cannot_publish(&self, port: u16, why: &str, hint: &'static str) -> Conflict {
        let error = format!("{} cannot publish port {port}: {why}", self.service);
        Conflict {
            error,
            hint,
            service: Some(self.service.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn service(id: &str, site: Option<&str>) -> shoal_marathon::App {
        let app = json!({
            "id": id, "cmd": "true", "portDefinitions": [{ "name": "http" }],
            "shoal": { "site": site, "ports": { "http": { "publish": 80 } } },
        });
        shoal_marathon::App::read_named(app.as_object().unwrap()).unwrap()
    }

    #[test]
    fn only_its_team_shares_a_host_name() {
        let named = |id, site, entry| {
            let app = json!({
                "id": id, "cmd": "true", "portDefinitions": [{ "name": "http" }],
                "shoal": { "site": site, "ports": { "http": { "hostnames": [entry] } } },
            });
            shoal_marathon::App::read_named(app.as_object().unwrap()).unwrap()
        };
        for (site, entry, may_share, expected) in [
            ("a", "x.test/api/v2", true, None),
            ("a", "x.test", true, None),
            ("b", "x.test/api", true, None),
            (
                "a",
                "X.test/api/",
                true,
                Some("another service already uses it"),
            ),
            (
                "a",
                "x.test/other",
                false,
                Some("another service already uses it"),
            ),
            (
                "b",
                "x.test/api",
                false,
                Some("another service already uses it"),
            ),
            ("a", "*.x.test/api", false, None),
            ("a", "a.*.x.test", true, Some("it is not a valid DNS name")),
            ("a", "*a.x.test", true, Some("it is not a valid DNS name")),
            ("a", "x.test/api*", true, None),
            ("a", "x.test/api/*", true, None),
            ("a", "x.test/$", true, None),
            ("a", "y.test/a*/", true, Some("its path is not valid")),
            ("a", "y.test/*", true, Some("its path is not valid")),
            ("a", "y.test/a/../b", true, Some("its path is not valid")),
        ] {
            let (old, new) = (named("/old", "a", "x.test/api"), named("/new", site, entry));
            let cluster = Cluster {
                services: [(&old.id, &old.spec)].into(),
                agents: Vec::new(),
                is_visible: &|_, _| false,
                may_share: &|_, _| may_share,
            };
            let conflict = cluster.check(&[(&new.id, Some(&new.spec))]).err();
            let why = conflict
                .as_ref()
                .and_then(|it| it.error.rsplit(": ").next());
            assert_eq!(why, expected, "{site} {entry}");
        }
    }

    #[test]
    fn every_site_can_publish_the_same_port() {
        for (other, new, is_accepted) in [
            (Some("a"), Some("b"), true),
            (Some("a"), Some("a"), false),
            (Some("a"), None, false),
            (None, Some("a"), false),
        ] {
            let (other, old) = (service("/other", other), service("/till", Some("c")));
            let cluster = Cluster {
                services: [(&other.id, &other.spec), (&old.id, &old.spec)].into(),
                agents: Vec::new(),
                is_visible: &|_, _| true,
                may_share: &|_, _| true,
            };
            let changed = service("/till", new);
            let result = cluster.check(&[(&changed.id, Some(&changed.spec))]);
            assert_eq!(result.is_ok(), is_accepted, "{new:?}");
        }
    }
}
