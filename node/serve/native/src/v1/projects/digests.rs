//! Decides when the tag of an image is resolved again, and which digest the release records.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::{Feature, ServiceId};
use shoal_master::State;
use shoal_v1::projects::{ProjectPlan, ProjectRequest, clear_contents};
use shoal_v1::warning::{Code, Kind, Warning};
use shoal_workload::model::{Image, ImageDigest, Instances, Pid, Pull, Service};

use super::inspect::{Answer, Unanswered};
use super::rules::Rules;
use super::subject::Subject;

/// Why a tag is resolved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    Nothing,
    /// To record the build that already runs.
    Adopt,
    /// The name is new, or the definition of a service without volumes has changed.
    Change,
    /// `--pull` or `pull = "always"`.
    Pull,
}

/// Chooses the digests of one service.
#[derive(Debug, Default)]
pub(super) struct Resolver {
    /// The deployed image names, each with its digest.
    deployed: BTreeMap<String, Option<ImageDigest>>,
    /// Whether recording a digest could restart the service, or the ledger cannot store one.
    is_disabled: bool,
    /// Whether the ledger can store the architectures of an image.
    stores_architectures: bool,
    follows_changes: bool,
    has_instance: bool,
    pulls: bool,
}

impl Resolver {
    pub fn new(
        state: &State,
        subject: &Subject<'_>,
        rules: Rules,
        request: &ProjectRequest,
    ) -> Resolver {
        let old = subject.deployed.map(|it| &it.service);
        let names = old.iter().flat_map(|old| {
            old.images()
                .map(|it| (it.name.clone(), old.digests.get(&it.name).cloned()))
        });
        let id = ServiceId::new(subject.id).ok();
        let count = id.and_then(|id| {
            Some(
                state
                    .services
                    .declared(&id, state.services.service(&id)?)
                    .instances,
            )
        });
        // A service that is stored in Marathon's form cannot take a digest without a restart.
        let is_foreign = count.is_some() && old.is_none() && !request.pull;
        let new = &subject.wanted.service;
        let is_counted = new.autoscale.is_none() && new.instances != Some(Instances::All);
        let is_scaled = is_counted && count.is_some_and(|it| it > 0 && it != new.count());
        Resolver {
            deployed: names.collect(),
            // Under the earlier rules, a replacement would erase the image's volumes.
            is_disabled: !state.level().supports(Feature::DockerRules)
                || is_foreign
                || rules != Rules::Docker,
            stores_architectures: state.level().supports(Feature::ImagePlatforms),
            follows_changes: old.is_some_and(|old| {
                !old.keeps_data()
                    && !new.keeps_data()
                    && (is_scaled || written(old) != written(new))
            }),
            has_instance: subject.agents.iter().any(|it| it.has_instance),
            pulls: request.pull,
        }
    }

    pub fn need(&self, image: &Image) -> Need {
        match self.deployed.get(&image.name) {
            _ if self.is_disabled || !image.is_pinnable() => Need::Nothing,
            _ if self.pulls || image.pull == Some(Pull::Always) => Need::Pull,
            None => Need::Change,
            Some(_) if self.follows_changes => Need::Change,
            Some(None) if self.has_instance => Need::Adopt,
            Some(_) => Need::Nothing,
        }
    }

    fn recorded(&self, image: &Image) -> Option<&ImageDigest> {
        self.deployed
            .get(&image.name)?
            .as_ref()
            .filter(|_| image.is_pinnable())
    }

    /// The name by which the deployed instances pull an image.
    pub fn deployed_reference(&self, image: &Image) -> String {
        self.recorded(image)
            .map_or_else(|| image.name.clone(), |it| it.reference(&image.name))
    }

    /// Adds the digests of a service to the plan. Returns the names whose latest build it will run.
    pub fn plan(
        &self,
        id: &str,
        service: &Service,
        latest: &BTreeMap<&str, &Answer>,
        plan: &mut ProjectPlan,
    ) -> Vec<String> {
        let (mut digests, mut moved) = (BTreeMap::new(), Vec::new());
        // Of two containers with one image, the one that pulls decides.
        let mut images = Vec::from_iter(service.images().filter(|it| it.is_pinnable()));
        images.sort_by_key(|it| (&it.name, self.need(it) != Need::Pull));
        images.dedup_by_key(|it| it.name.clone());
        for image in images {
            let found = latest
                .get(&*image.name)
                .and_then(|it| self.resolve(id, image, it, plan));
            moved.extend(found.as_ref().map(|_| image.name.clone()));
            // With `always`, a dark site resolves the tag itself.
            let is_deferred = latest.contains_key(&*image.name)
                && image.pull == Some(Pull::Always)
                && self.follows_changes;
            let kept = self.recorded(image).filter(|_| !is_deferred).cloned();
            digests.extend(found.or(kept).map(|it| (image.name.clone(), it)));
        }
        for Image { name, .. } in service.images().filter(|it| it.pin == Some(false)) {
            if !name.contains('@') && self.deployed.get(name).is_some_and(Option::is_some) {
                let message = format!(
                    "{id}: without its digest, {name} may return to an older build that an agent has cached"
                );
                plan.add(Warning::new(Code::BuildsDiffer, message).about_service(id));
            }
        }
        if self.pulls && self.is_disabled {
            let message =
                format!("{id}: --pull needs upgraded agents and `shoal upgrade finalize`");
            plan.add(Warning::refusal(Code::NeedsUpgrade, message).about_service(id));
        }
        plan.digests.insert(id.to_owned(), digests);
        moved
    }

    /// Records the architectures of the images whose names contain their digests, such as loaded ones. A deployed name
    /// keeps what it has, so that an unchanged file changes nothing.
    pub fn plan_fixed<'a>(
        &self,
        id: &str,
        service: &Service,
        found: impl Fn(&str) -> Option<&'a Vec<String>>,
        plan: &mut ProjectPlan,
    ) {
        for Image { name, .. } in service.images() {
            let digest = name.split_once('@').map(|it| it.1);
            let Some(digest) = digest.filter(|it| it.starts_with("sha256:")) else {
                continue;
            };
            let own = self.deployed.get(name).cloned().unwrap_or_else(|| {
                Some(ImageDigest {
                    digest: digest.to_owned(),
                    architectures: found(name)
                        .filter(|_| self.stores_architectures && !self.is_disabled)?
                        .clone(),
                    ..ImageDigest::default()
                })
            });
            if let Some(own) = own {
                let all = plan.placed_digests.entry(id.to_owned()).or_default();
                all.insert(name.clone(), own);
            }
        }
    }

    /// The digest that an answer gives the release, if it gives one.
    fn resolve(
        &self,
        id: &str,
        image: &Image,
        answer: &Answer,
        plan: &mut ProjectPlan,
    ) -> Option<ImageDigest> {
        let (name, need, old) = (&image.name, self.need(image), self.recorded(image));
        let found = match answer {
            Ok(found) => found,
            Err(why)
                if self.pulls
                    || need == Need::Pull && old.is_some() && *why != Unanswered::NoAgent =>
            {
                let message = format!("{id}: cannot resolve {name}: {why}");
                plan.add(Warning::refusal(Code::ImageUnresolved, message).about_service(id));
                return None;
            }
            Err(why) => {
                let result = match old {
                    Some(_) => "a newer build may be missed",
                    None => "agents may run different builds",
                };
                let message = format!(
                    "{id}: cannot resolve {name}, so {result}: {why}; apply the file with --pull later"
                );
                plan.add(Warning::new(Code::ImageUnresolved, message).about_service(id));
                return None;
            }
        };
        let new = ImageDigest {
            digest: found
                .manifest
                .clone()
                .or_else(|| (need == Need::Pull).then(|| found.id.clone()))?,
            local: found.manifest.is_none(),
            adopted: self.deployed.get(name) == Some(&None)
                && self.has_instance
                && found.matches_cache,
            architectures: Vec::from_iter(
                found
                    .architectures
                    .iter()
                    .filter(|_| self.stores_architectures)
                    .cloned(),
            ),
        };
        let short = format!("{:.19}", new.digest);
        let message = match old {
            Some(old) if old.digest == new.digest => return Some(old.clone()),
            Some(old) => {
                plan.moved.insert(id.to_owned());
                format!("{id}: {name} has moved from {:.19} to {short}", old.digest)
            }
            None if new.adopted => format!("{id}: {name} is {short}, which already runs"),
            None if need == Need::Adopt => {
                let message = format!(
                    "{id}: {name} has moved since it was pulled, so new instances may run another build; --pull deploys {short}"
                );
                plan.add(Warning::new(Code::BuildsDiffer, message).about_service(id));
                return None;
            }
            None => format!("{id}: {name} is {short}"),
        };
        plan.add(Warning::note(Code::ImageResolved, message).about_service(id));
        Some(new)
    }
}

/// A definition without its scale, and without what a request omits or a plan adds.
pub(super) fn written(service: &Service) -> serde_json::Value {
    let mut own = Service {
        instances: None,
        digests: BTreeMap::new(),
        ..service.clone()
    };
    for image in own.images_mut() {
        (image.inspected, image.non_root) = (None, false);
    }
    own.update.canaries.clear();
    own.restart.on_apply = None;
    own.expose.clear();
    (own.stay_on_agent, own.colocate) = (None, None);
    let of_sidecars = own.sidecars.values_mut().map(|it| &mut it.pid);
    for pid in of_sidecars
        .chain([&mut own.pid])
        .filter(|it| **it == Some(Pid::Private))
    {
        *pid = Some(Pid::Host);
    }
    let mut keys = serde_json::json!(own);
    keys.as_object_mut().into_iter().for_each(clear_contents);
    keys
}

/// Moves the architectures out of `digests`, whose entries the command line of 0.4.0 reads strictly.
pub(super) fn separate_architectures(plan: &mut ProjectPlan) {
    for (id, digests) in &mut plan.digests {
        for (name, own) in digests
            .iter_mut()
            .filter(|it| !it.1.architectures.is_empty())
        {
            let all = plan.placed_digests.entry(id.clone()).or_default();
            all.insert(name.clone(), own.clone());
            own.architectures.clear();
        }
    }
}

/// Warns of services that share a tag but not its build.
pub(super) fn check(plan: &mut ProjectPlan) {
    let mut builds = BTreeMap::<_, (BTreeSet<_>, Vec<_>)>::new();
    for (id, digests) in plan.digests.clone() {
        for (name, own) in digests {
            let (digests, services) = builds.entry(name).or_default();
            digests.insert(own.digest);
            services.push(id.clone());
        }
    }
    for (name, (_, services)) in builds.iter().filter(|(_, it)| it.0.len() > 1) {
        let message = format!(
            "these services run different builds of {name}; --pull gives all of them the newest"
        );
        plan.add(Warning::new(Code::BuildsDiffer, message).about_all(Kind::Service, services));
    }
}

#[cfg(test)]
mod tests {
    use shoal_client::copy::InspectedImage;

    use super::*;

    /// The digest that a running service gets, with `=` if it is adopted, and the numbers of warnings and refusals.
    fn outcome(
        recorded: Option<&str>,
        trigger: &str,
        answer: Result<bool, Unanswered>,
    ) -> (String, usize, usize) {
        let pull = if trigger == "always" {
            "always"
        } else {
            "missing"
        };
        let service: Service =
            serde_json::from_value(serde_json::json!({ "image": { "name": "web", "pull": pull } }))
                .unwrap();
        let recorded = recorded.map(|it| ImageDigest {
            digest: it.to_owned(),
            ..ImageDigest::default()
        });
        let resolver = Resolver {
            deployed: [("web".to_owned(), recorded)].into(),
            follows_changes: trigger == "edit",
            pulls: trigger == "--pull",
            has_instance: true,
            is_disabled: false,
            stores_architectures: true,
        };
        let answer = answer.map(|matches_cache| InspectedImage {
            manifest: Some("new".to_owned()),
            matches_cache,
            ..InspectedImage::default()
        });
        let asked = service
            .images()
            .filter(|it| resolver.need(it) != Need::Nothing);
        let mut plan = ProjectPlan::default();
        resolver.plan(
            "/web",
            &service,
            &asked.map(|_| ("web", &answer)).collect(),
            &mut plan,
        );
        let own = plan.digests["/web"].get("web").cloned().unwrap_or_default();
        (
            own.digest + if own.adopted { "=" } else { "" },
            plan.warnings.len(),
            plan.refusals.len(),
        )
    }

    #[test]
    fn a_tag_moves_only_with_an_edit_or_a_pull() {
        let down = || Unanswered::Failed("down".to_owned());
        for (recorded, trigger, answer, digest, warnings, refusals) in [
            (Some("old"), "", Ok(false), "old", 0, 0),
            (Some("old"), "edit", Ok(false), "new", 0, 0),
            (Some("old"), "always", Ok(false), "new", 0, 0),
            (Some("old"), "--pull", Ok(true), "new", 0, 0),
            (Some("old"), "edit", Err(down()), "old", 1, 0),
            (Some("old"), "always", Err(down()), "old", 0, 1),
            (Some("old"), "always", Err(Unanswered::NoAgent), "old", 1, 0),
            (Some("old"), "--pull", Err(Unanswered::NoAgent), "old", 0, 1),
            (None, "", Ok(true), "new=", 0, 0),
            (None, "", Ok(false), "", 1, 0),
            (None, "--pull", Ok(false), "new", 0, 0),
        ] {
            assert_eq!(
                outcome(recorded, trigger, answer.clone()),
                (digest.to_owned(), warnings, refusals),
                "{recorded:?} {trigger} {answer:?}"
            );
        }
    }
}
