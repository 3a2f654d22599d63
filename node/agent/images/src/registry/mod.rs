//! Reads manifests and blobs from a registry. Source: the OCI distribution specification.
//!
//! All content is checked against its digest, except a manifest that is requested by tag.

mod certificates;
pub mod credential_store;
pub mod endpoint;
pub mod login;
mod session;
mod token;

use http::StatusCode;
use shoal_agent::image::{Descriptor, Digest, Document, ImageName, Parts, Version};
use shoal_http::client;

use self::endpoint::Endpoint;
use self::login::Login;
use self::session::Session;
use crate::downloads::{Origin, Sink};
use crate::layout::{Draft, check, parse};
use crate::limits;
use crate::retry::{Failure, Retries};
use crate::sources::Sources;

/// The `Accept` header with all supported manifest types.
const MANIFESTS: &str = "application/vnd.oci.image.index.v1+json, \
                         application/vnd.docker.distribution.manifest.list.v2+json, \
                         application/vnd.oci.image.manifest.v1+json, \
                         application/vnd.docker.distribution.manifest.v2+json";
/// The `Accept` header for blobs.
const ANYTHING: &str = "*/*";

/// One repository of a registry, for one pull.
pub struct Registry<'a> {
    session: Session<'a>,
    /// The digest of the index or the manifest that the name refers to.
    pub manifest: Option<Digest>,
    /// The architectures of that index.
    pub architectures: Vec<String>,
}

impl<'a> Registry<'a> {
    /// Finds an image in the first of an endpoint's repositories that has it. `None` if none does.
    ///
    /// # Errors
    /// The first reason why a repository could not be read.
    pub async fn find(
        endpoint: &'a Endpoint,
        name: &ImageName,
        login: Login,
        sources: &'a Sources,
    ) -> Result<Option<(Registry<'a>, Draft<Descriptor>)>, Failure> {
        let session = Session::new(endpoint, login, sources)?;
        let (mut registry, mut refusal) = (
            Registry {
                session,
                manifest: None,
                architectures: Vec::new(),
            },
            None,
        );
        for repository in &endpoint.repositories {
            registry.session.repository = repository;
            match registry.draft(name).await {
                Ok(Some(draft)) => return Ok(Some((registry, draft))),
                Ok(None) => {}
                Err(Failure::Refused(why)) => refusal = refusal.or(Some(why)),
                Err(failure @ (Failure::Unreachable(_) | Failure::Transient(..))) => {
                    return Err(failure);
                }
            }
        }
        refusal.map_or(Ok(None), |why| Err(why.into()))
    }

    async fn draft(&mut self, name: &ImageName) -> Result<Option<Draft<Descriptor>>, Failure> {
        let path = format!("manifests/{}", name.reference());
        let Some(first) = self.document(&path, MANIFESTS).await? else {
            return Ok(None);
        };
        if let Version::Digest(digest) = &name.version {
            check(&first, digest)?;
        }
        self.manifest = Some(crate::digest_of(&first));
        let mut document: Document = parse(&first)?;
        for _ in 0..limits::INDEX_DEPTH {
            match document.parts()? {
                Parts::Image(config, layers) => {
                    let config = self.verified("blobs", ANYTHING, &config).await?;
                    return Ok(Some(Draft {
                        config,
                        layers,
                        architectures: self.architectures.clone(),
                    }));
                }
                Parts::List(list) => {
                    let next = crate::platform::select(&list, name)?;
                    if self.architectures.is_empty() {
                        self.architectures = crate::platform::of_index(&list);
                    }
                    document = parse(&self.verified("manifests", MANIFESTS, &next).await?)?;
                }
            }
        }
        Err("its image indexes are nested too deeply".to_owned().into())
    }

    async fn verified(
        &self,
        kind: &str,
        accept: &str,
        wanted: &Descriptor,
    ) -> Result<Vec<u8>, Failure> {
        let digest = &wanted.digest;
        let bytes = self.document(&format!("{kind}/{digest}"), accept).await?;
        let bytes = bytes.ok_or_else(|| format!("the registry does not have {digest}"))?;
        check(&bytes, digest)?;
        Ok(bytes)
    }

    /// Reads a manifest or a configuration, with retries. `None` if it does not exist.
    async fn document(&self, path: &str, accept: &str) -> Result<Option<Vec<u8>>, Failure> {
        let attempt = || async {
            let response = self.session.get(path, accept, None).await?;
            match response.status() {
                StatusCode::OK => Ok(Some(read(response).await?)),
                StatusCode::NOT_FOUND => Ok(None),
                _ => Err(self.session.failure(&response)),
            }
        };
        let mut retries = Retries::default();
        loop {
            match attempt().await {
                Ok(found) => return Ok(found),
                Err(failure) => retries.wait(failure).await?,
            }
        }
    }
}

/// A layer in a registry. Without a registry, only the site can supply it.
pub struct Layer<'a>(pub Option<&'a Registry<'a>>, pub &'a Digest);

impl Origin for Layer<'_> {
    async fn request(&mut self, sink: &mut Sink<'_, '_>) -> Result<bool, Failure> {
        let Layer(registry, digest) = self;
        let session = &registry
            .ok_or_else(|| format!("no agent has the layer {digest}"))?
            .session;
        let (path, range) = (format!("blobs/{digest}"), sink.range());
        let mut response = session.get(&path, ANYTHING, range.as_deref()).await?;
        match response.status() {
            StatusCode::PARTIAL_CONTENT if range.is_some() => {}
            // The server may ignore the range.
            StatusCode::OK => sink.restart(None)?,
            _ => return Err(session.failure(&response)),
        }
        while let Some(bytes) = client::chunk(&mut response).await? {
            sink.write(&bytes).await?;
        }
        Ok(false)
    }
}

async fn read(response: client::Response) -> Result<Vec<u8>, client::Error> {
    let most = usize::try_from(limits::DOCUMENT_BYTES).expect("it fits");
    client::body(response, most).await
}
