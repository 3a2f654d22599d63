//! Asks agents for the configuration of images. A caller that may not deploy causes no request.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::Full;
use ring::digest::{SHA256, digest};
use shoal_api::image::Rules;
use shoal_api::{AgentId, Feature};
use shoal_auth::authorize::Caller;
use shoal_auth::grant::SecretUse;
use shoal_client::copy::{InspectedImage, Inspection, Order};
use shoal_client::secrets::SecretName;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_master::State;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::state::Api;
use shoal_workload::model::{Image, Inspected, Pull, Runtime, Service};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::super::apply::may_deploy;
use super::super::copy::Copier;
use super::super::images::records::{ImageRecord, id_in};
use super::digests::{Need, Resolver};
use super::native::NativeVolumes;
use super::rules::Rules as ContainerRules;
use super::subject::{Subject, containers};
use crate::limits::{
    INSPECTION_AGENTS, INSPECTION_REUSE, INSPECTIONS, INSPECTIONS_KEPT, INSPECTIONS_WAIT,
};

/// Why an image was not inspected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Unanswered {
    /// There is no agent to ask, as in a dark site.
    NoAgent,
    /// The last agent's error, or a timeout.
    Failed(String),
}

impl fmt::Display for Unanswered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Unanswered::NoAgent => "no agent that can inspect it is connected",
            Unanswered::Failed(why) => why,
        })
    }
}

/// What an agent found, or why none could answer.
pub(super) type Answer = Result<InspectedImage, Unanswered>;

/// An image, and the agents to ask in turn.
pub(super) type Question = (Inspection, Vec<AgentId>);

/// Whether a plan may use the results of earlier inspections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Freshness {
    /// Agents inspect every image.
    Current,
    /// Results of the last few minutes count.
    Recent,
}

/// The version of a service that an image belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Version {
    Wanted,
    Running,
    /// What the tag of the wanted image refers to now.
    Latest,
}

/// The answers for one service, by version and sidecar.
pub(super) type Answers = BTreeMap<(Version, Option<String>), Result<Inspected, String>>;

/// The inspections of one request. Services that share an image and their agents share a question.
pub(super) struct Inspections<'a> {
    api: &'a Api,
    caller: &'a Caller,
    state: &'a State,
    questions: Vec<Question>,
    answers: Vec<Answer>,
    /// The service, its version, the sidecar, and the position of the question.
    uses: Vec<(&'a str, Version, Option<String>, usize)>,
}

impl<'a> Inspections<'a> {
    pub fn new(api: &'a Api, caller: &'a Caller, state: &'a State) -> Inspections<'a> {
        Inspections {
            api,
            caller,
            state,
            questions: Vec::new(),
            answers: Vec::new(),
            uses: Vec::new(),
        }
    }

    /// Adds the tags to resolve. If the service can gain volumes, also adds the images that it will run, and those of its
    /// running instance that were never inspected.
    pub fn add(
        &mut self,
        subject: &Subject<'a>,
        (rules, native): (ContainerRules, NativeVolumes),
        resolver: &Resolver,
    ) {
        if may_deploy(self.api, self.caller)
            .and_then(|()| self.caller.may_change(subject.id))
            .is_err()
        {
            return;
        }
        let wanted = &subject.wanted.service;
        let needs_images = native.needs_images()
            || (rules.needs_images() && wanted.images().any(|it| it.docker_rules));
        let running = subject.running().map(|it| (Version::Running, it));
        let inspected = running
            .into_iter()
            .chain([(Version::Wanted, wanted)])
            .filter(|_| needs_images);
        for (version, service) in inspected.chain([(Version::Latest, wanted)]) {
            for (sidecar, image) in containers(service)
                .into_iter()
                .filter_map(|(name, it)| Some((name, it.image?.0)))
            {
                let (need, mut inspection) = (resolver.need(&image), inspection(service, &image));
                match version {
                    Version::Running if image.inspected.is_some() => continue,
                    Version::Latest if need == Need::Nothing => continue,
                    Version::Latest => {
                        (inspection.resolves, inspection.image.fresh) = (true, need == Need::Pull)
                    }
                    Version::Running | Version::Wanted => {
                        inspection.image.name = resolver.deployed_reference(&image).into();
                        inspection.image.fresh &= version == Version::Wanted;
                        // Registries limit the rate of requests.
                        inspection.cached_only =
                            version == Version::Wanted && need != Need::Nothing;
                    }
                }
                inspection.image.login = image.auth_secret.as_ref().and_then(|it| self.secret(it));
                let question = (inspection, self.agents(subject, &image));
                let known = self.questions.iter().position(|it| *it == question);
                self.uses.push((
                    subject.id,
                    version,
                    sidecar,
                    known.unwrap_or(self.questions.len()),
                ));
                self.questions.extend(known.is_none().then_some(question));
            }
        }
    }

    /// Only the holders of a loaded image have it before its first task.
    fn agents(&self, subject: &Subject<'_>, image: &Image) -> Vec<AgentId> {
        let mut all = Vec::from_iter(subject.agents.iter().map(|it| it.id));
        if let Some(id) = id_in(&image.name) {
            let records = ImageRecord::all(&self.state.records);
            all = records
                .iter()
                .filter(|it| it.1.id == id)
                .flat_map(|it| it.1.agents())
                .collect();
        }
        all.into_iter()
            .filter(|it| can_inspect(self.state, *it))
            .take(INSPECTION_AGENTS)
            .collect()
    }

    /// The value of a secret that the caller may give to a task.
    fn secret(&self, name: &str) -> Option<Bytes> {
        let name: SecretName = name.parse().ok()?;
        self.caller
            .may_use_secret(SecretUse::Mount, name.as_str())
            .ok()?;
        let key = self
            .api
            .dev_secrets_key
            .get()
            .or_else(|| self.api.trust.get()?.cluster_key())?;
        let secret = shoal_secrets::store::get(&self.state.records, key, &name, None).ok()?;
        Some(Bytes::copy_from_slice(secret.value.expose()))
    }

    pub async fn run(&mut self, master: &Mailbox, freshness: Freshness) {
        let copier = Copier {
            tunnels: self.api.tunnels.clone(),
            master: master.clone(),
        };
        let key = |it: &Question| {
            digest(&SHA256, &serde_json::to_vec(it).expect("it is plain data"))
                .as_ref()
                .to_vec()
        };
        let mut known = BTreeMap::new();
        (self.api.image_findings().recent).retain(|_, it| it.0.elapsed() < INSPECTION_REUSE);
        if freshness == Freshness::Recent {
            let recent = self.api.image_findings().recent.clone().into_iter();
            known.extend(recent.map(|(key, (_, image))| (key, Ok(image))));
        }
        let open = Vec::from_iter(
            self.questions
                .iter()
                .filter(|it| !known.contains_key(&key(it)))
                .cloned(),
        );
        for (question, answer) in open.iter().zip(ask_all(&copier, open.clone()).await) {
            let recent = &mut self.api.image_findings().recent;
            if let Ok(image) = &answer
                && recent.len() < INSPECTIONS_KEPT
            {
                recent.insert(key(question), (Instant::now().into_std(), image.clone()));
            }
            known.insert(key(question), answer);
        }
        self.answers = self
            .questions
            .iter()
            .map(|it| known[&key(it)].clone())
            .collect();
    }

    /// What each tag of a service refers to now.
    pub fn latest(&self, id: &str) -> BTreeMap<&str, &Answer> {
        let own = self
            .uses
            .iter()
            .filter(|it| (it.0, it.1) == (id, Version::Latest));
        own.map(|it| (&*self.questions[it.3].0.image.name, &self.answers[it.3]))
            .collect()
    }

    /// The architectures of the image with this name, if an agent has found them.
    pub fn architectures(&self, name: &str) -> Option<&Vec<String>> {
        let all = self.questions.iter().zip(&self.answers);
        let own = all.filter(|(question, _)| &*question.0.image.name == name);
        let mut found = own.filter_map(|(_, answer)| Some(&answer.as_ref().ok()?.architectures));
        found.find(|it| !it.is_empty())
    }

    /// The lowest port that the image of each container declares, with its service and its sidecar.
    pub fn lowest_ports(&self) -> impl Iterator<Item = (&str, &str, u16)> {
        let wanted = self.uses.iter().filter(|it| it.1 != Version::Running);
        wanted.filter_map(|(id, _, sidecar, at)| {
            let port = self.answers[*at].as_ref().ok()?.lowest_port?;
            Some((*id, sidecar.as_deref().unwrap_or_default(), port))
        })
    }

    /// The images of a service. `moved` has the names whose latest build it will run.
    pub fn results(&self, id: &str, moved: &[String]) -> Answers {
        let mut all = Answers::new();
        for (_, version, sidecar, at) in self.uses.iter().filter(|it| it.0 == id) {
            let answer = self.answers[*at].clone().map_err(|it| it.to_string());
            let answer = answer.map(|it| Inspected {
                digest: it.id,
                user: it.user,
                volumes: it.volumes,
                retries: it.retries,
            });
            if *version != Version::Latest {
                all.insert((*version, sidecar.clone()), answer);
            } else if let Some(cached) = all.get_mut(&(Version::Wanted, sidecar.clone()))
                && (cached.is_err()
                    || moved
                        .iter()
                        .any(|it| **it == *self.questions[*at].0.image.name))
            {
                *cached = answer;
            }
        }
        all
    }
}

/// Whether an agent is connected, and its release supports `Order::InspectImage`.
pub(super) fn can_inspect(state: &State, agent: AgentId) -> bool {
    state
        .offers
        .agent(agent)
        .is_some_and(|it| it.is_connected() && it.info.supports(Feature::DockerRules))
}

fn inspection(service: &Service, own: &Image) -> Inspection {
    let mut image = shoal_api::Image::named(&own.name);
    image.fresh = own.pull == Some(Pull::Always);
    // An agent runs a confined container itself, even if it has a Docker daemon.
    let is_confined = own.docker_rules && !own.privileged && own.docker_options.is_empty();
    if is_confined || service.is_pod() || own.runtime == Some(Runtime::Mesos) {
        image.rules = Rules::Mesos;
    }
    Inspection {
        image: image.for_platform(own.platform.as_deref()),
        cached_only: false,
        resolves: false,
    }
}

/// The answers, in the order of the questions.
pub(super) async fn ask_all(copier: &Copier, questions: Vec<Question>) -> Vec<Answer> {
    let late = Unanswered::Failed("no agent answered in time".to_owned());
    let mut answers = vec![Err(late); questions.len()];
    let (slots, mut running) = (Arc::new(Semaphore::new(INSPECTIONS)), JoinSet::new());
    for (at, question) in questions.into_iter().enumerate() {
        let (slots, copier) = (Arc::clone(&slots), copier.clone());
        running.spawn(async move {
            let _slot = slots.acquire().await;
            (at, ask(&copier, question).await)
        });
    }
    let deadline = Instant::now() + INSPECTIONS_WAIT;
    while let Ok(Some(Ok((at, answer)))) = timeout_at(deadline, running.join_next()).await {
        answers[at] = answer;
    }
    for answer in &answers {
        let result = if answer.is_ok() { "ok" } else { "failed" };
        counter(&catalogue::IMAGE_INSPECTIONS, &[result]).increment(1);
    }
    answers
}

async fn ask(copier: &Copier, (inspection, agents): Question) -> Answer {
    let body = Bytes::from(serde_json::to_vec(&inspection).expect("it is plain data"));
    let mut why = Unanswered::NoAgent;
    for agent in agents {
        match copier
            .send(agent, Order::InspectImage, Full::new(body.clone()))
            .await
        {
            Ok(found) => return Ok(found),
            Err(error) => why = Unanswered::Failed(error.message),
        }
    }
    Err(why)
}
