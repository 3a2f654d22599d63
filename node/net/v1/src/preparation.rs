//! Prepares the definitions of an apply for one cluster. The command line and the console's editor both do it this way:
//!
//! 1. [`ProjectRequest::describe`] translates the Compose project under both sets of rules, and lists its services.
//! 2. The master answers with a [`ProjectPlan`].
//! 3. The caller translates the project again, in [`ProjectPlan::context`].
//! 4. [`ProjectPlan::complete_all`] adds what the images define.

use shoal_compose::{Context, Outline};
use shoal_spec::read::MultiSite;
use shoal_workload::Workload;

use crate::projects::{Keys, ProjectPlan, ProjectRequest, has_image};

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

impl ProjectRequest {
    /// Adds a Compose project and the `others`, which are the definitions of other files, each with its keys if it is a
    /// native service. Returns the project's outline.
    ///
    /// `translate` returns `None` if there is no project, or if it is invalid in that context.
    ///
    /// # Errors
    /// That of `translate`.
    pub fn describe<E>(
        &mut self,
        translate: impl Fn(&Context) -> Result<Option<Translated>, E>,
        others: Vec<(String, Option<Keys>)>,
    ) -> Result<Outline, E> {
        let earlier = translate(&Context::earlier())?;
        self.earlier = earlier.iter().flat_map(|it| it.services.clone()).collect();
        // A key that only Docker's rules refuse is no error for the services that keep the earlier ones.
        let project = translate(&Context::default())?.or(earlier);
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
        Ok(outline)
    }
}

impl ProjectPlan {
    /// The context of the final translation.
    pub fn context(&self, outline: &Outline) -> Context {
        Context {
            stores_expose: self.stores_expose,
            stores_whole_batch: self.stores_whole_batch,
            traefik: self.traefik.clone(),
            ..outline.keeping(&self.earlier, &self.local_volumes)
        }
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
