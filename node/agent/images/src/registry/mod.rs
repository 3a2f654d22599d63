//! Reads manifests and blobs from a registry. Source: the OCI distribution specification.
//!
//! All content is checked against its digest, except a manifest that is requested by tag.

mod certificates;
pub mod endpoint;
pub mod login;
mod retry;
mod session;
mod token;

use std::fs::File;
use std::io::{self, Seek as _, Write as _};

use http::StatusCode;
use shoal_agent::image::{Descriptor, Document, ImageName, Parts, Version, of_platform};
use shoal_http::client;

use self::endpoint::Endpoint;
use self::login::Login;
use self::retry::{Failure, Retries};
use self::session::Session;
use crate::allowance::Allowance;
use crate::layout::{Draft, check, parse};
use crate::limits;
use crate::sources::Sources;

/// All kinds of manifests that are understood.
const MANIFESTS: &str = "application/vnd.oci.image.index.v1+json, \
                         application/vnd.docker.distribution.manifest.list.v2+json, \
                         application/vnd.oci.image.manifest.v1+json, \
                         application/vnd.docker.distribution.manifest.v2+json";
/// Any kind of thing.
const ANYTHING: &str = "*/*";

/// One repository of a registry, for one pull.
pub struct Registry<'a> {
    session: Session<'a>,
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
    ) -> Result<Option<(Registry<'a>, Draft<Descriptor>)>, String> {
        let session = Session::new(endpoint, login, sources)?;
        let (mut registry, mut refusal) = (Registry { session }, None);
        for repository in &endpoint.repositories {
            registry.session.repository = repository;
            match registry.draft(name).await {
                Ok(Some(draft)) => return Ok(Some((registry, draft))),
                Ok(None) => {}
                Err(Failure::Refused(why)) => refusal = refusal.or(Some(why)),
                Err(Failure::Unreachable(why) | Failure::Transient(why, _)) => return Err(why),
            }
        }
        refusal.map_or(Ok(None), Err)
    }

    async fn draft(&self, name: &ImageName) -> Result<Option<Draft<Descriptor>>, Failure> {
        let path = format!("manifests/{}", name.reference());
        let Some(first) = self.document(&path, MANIFESTS).await? else {
            return Ok(None);
        };
        if let Version::Digest(digest) = &name.version {
            check(&first, digest)?;
        }
        let mut document: Document = parse(&first)?;
        for _ in 0..limits::LISTS {
            match document.parts()? {
                Parts::Image(config, layers) => {
                    let config = self.verified("blobs", ANYTHING, &config).await?;
                    return Ok(Some(Draft { config, layers }));
                }
                Parts::List(list) => {
                    let next = of_platform(list, std::env::consts::ARCH)?;
                    document = parse(&self.verified("manifests", MANIFESTS, &next).await?)?;
                }
            }
        }
        Err("its image indexes are nested too deeply".to_owned().into())
    }

    /// Writes a layer to an empty file. A broken transfer is resumed.
    ///
    /// # Errors
    /// Why the last attempt failed.
    pub async fn download(
        &self,
        layer: &Descriptor,
        file: &mut File,
        allowance: &Allowance,
    ) -> Result<(), String> {
        let mut retries = Retries::default();
        while let Err(failure) = self.transfer(layer, file, allowance).await {
            retries.wait(failure).await.map_err(Failure::into_message)?;
        }
        Ok(())
    }

    async fn transfer(
        &self,
        layer: &Descriptor,
        file: &mut File,
        allowance: &Allowance,
    ) -> Result<(), Failure> {
        let disk = |error: io::Error| Failure::Refused(error.to_string());
        let mut length = file.stream_position().map_err(disk)?;
        if length == layer.size {
            return Ok(());
        }
        let path = format!("blobs/{}", layer.digest);
        let mut response = self.session.get(&path, ANYTHING, length).await?;
        match response.status() {
            StatusCode::PARTIAL_CONTENT if length > 0 => {}
            StatusCode::OK => {
                // The server may ignore the range.
                length = 0;
                file.set_len(0).and_then(|()| file.rewind()).map_err(disk)?;
            }
            _ => return Err(self.session.failure(&response)),
        }
        while let Some(bytes) = client::chunk(&mut response).await? {
            length += bytes.len() as u64;
            if length > layer.size {
                return Err(
                    format!("{} is larger than the size in its manifest", layer.digest).into(),
                );
            }
            allowance.take(bytes.len() as u64).map_err(disk)?;
            file.write_all(&bytes).map_err(disk)?;
        }
        match length < layer.size {
            true => Err(Failure::Transient(
                format!("the transfer of {} ended early", layer.digest),
                None,
            )),
            false => Ok(()),
        }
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
            let response = self.session.get(path, accept, 0).await?;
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

async fn read(response: client::Response) -> Result<Vec<u8>, client::Error> {
    let most = usize::try_from(limits::DOCUMENT_BYTES).expect("it fits");
    client::body(response, most).await
}
