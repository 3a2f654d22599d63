//! Prepares the definitions of an apply for one cluster. The command line and the console's editor both do it this way:
//!
//! 1. [`ProjectRequest::describe`] translates the Compose project under both sets of rules, and lists its services.
//! 2. The master answers with a [`ProjectPlan`].
//! 3. The caller translates the project again, in [`ProjectPlan::context`].
//! 4. [`ProjectPlan::complete_all`] adds what the images define.

use std::collections::BTreeSet;

use shoal_compose::{Context, Outline, Storage};
use shoal_document::warning::{Code, Kind, Warning};
use shoal_spec::read::MultiSite;
use shoal_workload::Workload;

use crate::mounts::{Deployed, may_close, volumes};
use crate::projects::{Keys, ProjectPlan, ProjectRequest, completed, has_image};

/// One translation of a Compose project.
#[derive(Debug, Default)]
pub struct Translated {
    /// The project's name.
    pub name: String,
    /// The services that no active profile selects, without the first slash.
    pub disabled: Vec<String>,
    /// How its services relate to native ones.
    pub outline: Outline,
    /// Its services by id, with the references of loaded images.
    pub services: Vec<(String, Keys)>,
}

/// What [`ProjectRequest::describe`] has found out about a project.
#[derive(Debug, Default)]
pub struct Described {
    outline: Outline,
    deployed: Deployed,
    storage: Storage,
}

impl ProjectRequest {
    /// Adds a Compose project and the `others`, which are the definitions of other files, each with its keys if it is a
    /// native service.
    ///
    /// `translate` returns `None` if there is no project, or if it is invalid in that context. `fetch` gets the services
    /// that have something to keep, if there are any.
    ///
    /// # Errors
    /// That of `translate` or `fetch`.
    pub fn describe<E>(
        &mut self,
        translate: impl Fn(&Context) -> Result<Option<Translated>, E>,
        fetch: impl FnOnce(&[(String, Keys)]) -> Result<Deployed, E>,
        others: Vec<(String, Option<Keys>)>,
    ) -> Result<Described, E> {
        // Any master can read the mounts of the earlier release, and the plan does not depend on the difference.
        let mut context = Context {
            keeps_all_mounts: true,
            keeps_all_exposure: true,
            ..Context::default()
        };
        let first = translate(&context)?
            .map_or_else(|| translate(&Context::earlier()), |it| Ok(Some(it)))?;
        let mut first = first.unwrap_or_default();
        first
            .services
            .retain(|(_, keys)| !volumes(keys).is_empty() || may_close(keys));
        let deployed = match first.services.is_empty() {
            true => Deployed::default(),
            false => fetch(&first.services)?,
        };
        context.storage = deployed.storage(&first.name);
        let earlier = translate(&Context {
            is_all_level3: true,
            ..context.clone()
        })?;
        self.earlier = earlier.iter().flat_map(|it| it.services.clone()).collect();
        // A key that only Docker's rules refuse is no error for the services that keep the earlier ones.
        let project = translate(&context)?.or(earlier);
        self.project = project.as_ref().map(|it| it.name.clone());
        let Translated {
            disabled,
            outline,
            services,
            ..
        } = project.unwrap_or_default();
        self.volumes_from = outline.volumes_from.clone();
        self.disabled = disabled.iter().map(|it| format!("/{it}")).collect();
        self.disabled.extend(
            others
                .iter()
                .map(|it| it.0.clone())
                .filter(|_| self.project.is_some()),
        );
        let with_images = others
            .into_iter()
            .filter_map(|(id, keys)| Some((id, keys.filter(has_image)?)));
        services
            .into_iter()
            .chain(with_images)
            .for_each(|(id, keys)| self.add(id, keys));
        let storage = context.storage;
        Ok(Described {
            outline,
            deployed,
            storage,
        })
    }
}

impl Described {
    /// The context of the final translation for a master that makes no plans.
    pub fn without_plan(self) -> Context {
        Context {
            storage: self.storage,
            ..Context::earlier()
        }
    }
}

impl ProjectPlan {
    /// The context of the final translation. A service that the request would not restart keeps the mounts of an earlier
    /// release, with a note.
    ///
    /// # Errors
    /// That of `translate`.
    pub fn context<E>(
        &mut self,
        request: &ProjectRequest,
        described: Described,
        translate: impl Fn(&Context) -> Result<Option<Translated>, E>,
    ) -> Result<Context, E> {
        let Described {
            outline,
            deployed,
            storage,
        } = described;
        let mut context = Context {
            stores_expose: self.stores_expose,
            stores_whole_batch: self.stores_whole_batch,
            traefik: self.traefik.clone(),
            internal_networks: self.internal_networks.clone(),
            keeps_all_mounts: !self.stores_seeds,
            storage,
            ..outline.keeping(&self.earlier, &self.local_volumes)
        };
        if !request.docker_rules && !request.restart {
            context.kept_exposure =
                self.kept_exposure(&context, &outline, &deployed, &translate)?;
        }
        if context.keeps_all_mounts || request.docker_rules || deployed.services.is_empty() {
            return Ok(context);
        }
        let complete = |id: &String, keys: &Keys| {
            completed(keys, self.additions.get(id).map_or(&[][..], Vec::as_slice)).ok()
        };
        let current = translate(&context)?.unwrap_or_default().services;
        let has_current_mounts = |(id, old): (&String, &Keys)| {
            let new = current.iter().find(|it| it.0 == *id);
            new.and_then(|it| complete(id, &it.1))
                .is_some_and(|it| volumes(&it) == volumes(old))
        };
        if deployed.services.iter().all(has_current_mounts) {
            return Ok(context);
        }
        let earlier = Context {
            keeps_all_mounts: true,
            ..context.clone()
        };
        let mut kept = translate(&earlier)?.unwrap_or_default().services;
        kept.retain(|(id, keys)| {
            !self.moved.contains(id)
                && !deployed.has_scratch(id)
                && complete(id, keys).is_some_and(|it| deployed.has_same_tasks(id, &it))
        });
        let names = outline
            .ids
            .iter()
            .filter(|(_, id)| kept.iter().any(|it| it.0 == **id));
        context.kept_mounts = names.map(|(name, _)| name.clone()).collect();
        let last = translate(&context)?.unwrap_or_default().services;
        let ids = Vec::from_iter(
            last.iter()
                .filter(|it| kept.contains(it) && !current.contains(it))
                .map(|it| it.0.as_str()),
        );
        if !ids.is_empty() {
            let message = format!(
                "the earlier mounts, which can lose or hide writes, stay for {} until an update or `shoal apply --docker-rules`",
                ids.join(", ")
            );
            self.add(Warning::note(Code::ContainerRules, message).about_all(Kind::Service, ids));
        }
        Ok(context)
    }

    /// The Compose names of the services that stay as they are deployed if no port or network of theirs is closed.
    fn kept_exposure<E>(
        &self,
        context: &Context,
        outline: &Outline,
        deployed: &Deployed,
        translate: &impl Fn(&Context) -> Result<Option<Translated>, E>,
    ) -> Result<BTreeSet<String>, E> {
        let mut kept = BTreeSet::<String>::new();
        let is_kept = |(id, keys): &(String, Keys)| {
            let additions = self.additions.get(id).map_or(&[][..], Vec::as_slice);
            !self.moved.contains(id)
                && completed(keys, additions).is_ok_and(|it| deployed.has_same_exposure(id, &it))
        };
        // A deployed service has either the current mounts or those of an earlier release.
        for keeps_all_mounts in BTreeSet::from([context.keeps_all_mounts, true]) {
            let mut all = deployed.services.iter();
            if all.all(|(id, keys)| kept.contains(id) || !may_close(keys)) {
                break;
            }
            let open = Context {
                keeps_all_mounts,
                keeps_all_exposure: true,
                ..context.clone()
            };
            let services = translate(&open)?.unwrap_or_default().services;
            kept.extend(services.into_iter().filter(is_kept).map(|it| it.0));
        }
        let names = outline.ids.iter().filter(|(_, id)| kept.contains(*id));
        Ok(names.map(|(name, _)| name.clone()).collect())
    }

    /// Completes each definition, and gives the jobs in `depends_on` the builds of their services.
    ///
    /// # Errors
    /// The name of a definition that is no valid service afterwards, and why.
    pub fn complete_all<'a>(
        &self,
        all: impl Iterator<Item = (&'a str, &'a mut Workload, Option<&'a mut MultiSite>)>,
    ) -> Result<(), (String, serde_json::Error)> {
        let mut completed = Vec::new();
        for (name, workload, sites) in all {
            self.complete(name, workload, sites)
                .map_err(|error| (name.to_owned(), error))?;
            completed.push((name, workload));
        }
        ProjectPlan::pin_jobs(completed.into_iter());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_unchanged_service_keeps_its_exposure() {
        let service = |image: &str, publish: Option<u16>| {
            let mut keys = json!({ "image": image, "private_network": "other/back", "ports": { "a": { "container": 80 } } });
            if let Some(number) = publish {
                keys["ports"]["a"]["publish"] = json!(number);
            }
            ("/shop/web".to_owned(), keys.as_object().cloned().unwrap())
        };
        for (image, publish, restart, is_kept) in [
            ("i", Some(8080), false, true),
            ("i", Some(8080), true, false),
            ("i", None, false, false),
            ("earlier", Some(8080), false, false),
        ] {
            let mut described = Described::default();
            described.outline.ids = [("web".to_owned(), "/shop/web".to_owned())].into();
            described.deployed.services = [service(image, publish)].into();
            let translate = |context: &Context| {
                Ok::<_, ()>(Some(Translated {
                    services: vec![service("i", context.keeps_exposure("web").then_some(8080))],
                    ..Translated::default()
                }))
            };
            let request = ProjectRequest {
                restart,
                ..ProjectRequest::default()
            };
            let context = ProjectPlan::default().context(&request, described, translate);
            assert_eq!(context.unwrap().keeps_exposure("web"), is_kept);
        }
    }

    #[test]
    fn only_a_project_with_earlier_mounts_needs_more_translations() {
        let service = |is_earlier: bool| {
            let keys = json!({ "image": "i", "volumes": [{ "path": "/a", "source": "a", "read_only": !is_earlier }] });
            ("/shop/web".to_owned(), keys.as_object().cloned().unwrap())
        };
        for (is_earlier, translations) in [(false, 1), (true, 3)] {
            let (mut described, count) = (Described::default(), Cell::new(0));
            described.outline.ids = [("web".to_owned(), "/shop/web".to_owned())].into();
            described.deployed.services = [service(is_earlier)].into();
            let translate = |context: &Context| {
                count.set(count.get() + 1);
                Ok::<_, ()>(Some(Translated {
                    services: vec![service(context.keeps_mounts("web"))],
                    ..Translated::default()
                }))
            };
            let mut plan = ProjectPlan {
                stores_seeds: true,
                ..ProjectPlan::default()
            };
            let context = plan.context(&ProjectRequest::default(), described, translate);
            assert_eq!(context.unwrap().keeps_mounts("web"), is_earlier);
            assert_eq!(count.get(), translations);
        }
    }
}
