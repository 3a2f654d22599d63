//! Images of a registry, by the HTTP API of Docker's, version 2. Source: the distribution specification of OCI.
//!
//! Whatever a registry says is only believed if its digest is right. A login goes to the registry that it is for, and
//! to where that one has its tokens.

use std::cell::RefCell;
use std::fs::File;
use std::io::{Seek as _, SeekFrom, Write as _};
use std::time::Duration;

use http::header::{ACCEPT, AUTHORIZATION, LOCATION, RANGE, WWW_AUTHENTICATE};
use http::{Request, Response, StatusCode, Uri};
use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use serde::Deserialize;
use shoal_agent::image::{Challenge, Descriptor, Document, ImageName, Parts, Version, of_platform};
use shoal_http::{query, web};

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
#[derive(Debug)]
pub struct Registry<'a> {
    /// Its URL, without a slash at its end.
    server: String,
    host: String,
    repository: String,
    sources: &'a Sources,
    allowance: &'a Allowance,
    /// User and password, as a header has them.
    login: Option<String>,
    /// What it takes for these by now.
    token: RefCell<Option<String>>,
}

#[derive(Deserialize)]
struct Token {
    token: Option<String>,
    access_token: Option<String>,
}

impl<'a> Registry<'a> {
    /// That of this host, which is spoken to without TLS if `sources` allow that.
    pub fn new(
        host: String,
        repository: String,
        login: Option<String>,
        sources: &'a Sources,
        allowance: &'a Allowance,
    ) -> Registry<'a> {
        let scheme = match sources.is_plain(&host) {
            true => "http",
            false => "https",
        };
        Registry {
            server: format!("{scheme}://{host}"),
            host,
            repository,
            sources,
            allowance,
            login,
            token: RefCell::new(None),
        }
    }

    /// What the image of this version is made of; nothing if there is none.
    ///
    /// # Errors
    /// For people: why it cannot be had.
    pub async fn draft(&self, name: &ImageName) -> Result<Option<Draft<Descriptor>>, String> {
        let path = format!("manifests/{}", name.reference());
        let Some(first) = self.text(&path, MANIFESTS).await? else {
            return Ok(None);
        };
        if let Version::Digest(digest) = &name.version {
            check(&first, digest)?;
        }
        let mut document: Document = parse(&first)?;
        for _ in 0..limits::LISTS {
            match document.parts()? {
                Parts::Image(config, layers) => {
                    let path = format!("blobs/{}", config.digest);
                    let config = self.verified(&path, ANYTHING, &config).await?;
                    return Ok(Some(Draft { config, layers }));
                }
                Parts::List(list) => {
                    let next = of_platform(list, std::env::consts::ARCH)?;
                    let path = format!("manifests/{}", next.digest);
                    document = parse(&self.verified(&path, MANIFESTS, &next).await?)?;
                }
            }
        }
        Err("its manifest stands in too many lists".to_owned())
    }

    /// Writes a layer to an empty file. A transfer that breaks goes on where it was.
    ///
    /// # Errors
    /// For people: why it did not come.
    pub async fn download(&self, layer: &Descriptor, file: &mut File) -> Result<(), String> {
        let (mut length, mut pause) = (0, limits::TRY_AGAIN);
        let mut tries = 1;
        loop {
            let Err(error) = self.transfer(layer, file, &mut length).await else {
                return Ok(());
            };
            // Who is not wanted any more does not try again.
            let is_wanted = self.allowance.take(0).is_ok();
            if tries >= limits::TRIES || !is_wanted {
                return Err(error);
            }
            tracing::info!(layer = %layer.digest, length, error, "the transfer of a layer broke, and is tried again");
            tokio::time::sleep(pause).await;
            pause *= 2;
            tries += 1;
        }
    }

    async fn transfer(
        &self,
        layer: &Descriptor,
        file: &mut File,
        length: &mut u64,
    ) -> Result<(), String> {
        let path = format!("blobs/{}", layer.digest);
        let answer = self.get(&path, ANYTHING, *length).await?;
        match answer.status() {
            StatusCode::PARTIAL_CONTENT if *length > 0 => {}
            StatusCode::OK => {
                // Whoever does not know of parts begins again.
                *length = 0;
                file.set_len(0).map_err(|error| error.to_string())?;
                let start = file.seek(SeekFrom::Start(0));
                start.map_err(|error| error.to_string())?;
            }
            status => return Err(self.refusal(status)),
        }
        let mut body = answer.into_body();
        while let Some(frame) = in_time(body.frame()).await? {
            let frame = frame.map_err(|error| format!("the connection broke: {error}"))?;
            let Ok(bytes) = frame.into_data() else {
                continue;
            };
            *length += bytes.len() as u64;
            if *length > layer.size {
                return Err(format!("{} is longer than its manifest says", layer.digest));
            }
            let taken = self.allowance.take(bytes.len() as u64);
            let written = taken.and_then(|()| file.write_all(&bytes));
            written.map_err(|error| error.to_string())?;
        }
        match *length < layer.size {
            true => Err("the connection ended early".to_owned()),
            false => Ok(()),
        }
    }

    /// A document that must be what it is said to be.
    async fn verified(
        &self,
        path: &str,
        accept: &str,
        wanted: &Descriptor,
    ) -> Result<Vec<u8>, String> {
        let text = self.text(path, accept).await?;
        let text = text.ok_or_else(|| format!("{} does not have {}", self.host, wanted.digest))?;
        check(&text, &wanted.digest)?;
        Ok(text)
    }

    /// A document; nothing if there is none.
    async fn text(&self, path: &str, accept: &str) -> Result<Option<Vec<u8>>, String> {
        let answer = self.get(path, accept, 0).await?;
        match answer.status() {
            StatusCode::OK => read(answer).await.map(Some),
            StatusCode::NOT_FOUND => Ok(None),
            status => Err(self.refusal(status)),
        }
    }

    fn refusal(&self, status: StatusCode) -> String {
        let (host, repository) = (&self.host, &self.repository);
        match status {
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                let login = match self.login {
                    Some(_) => "the login that the agent has for it",
                    None => "anybody, and the agent has no login for it (docker_config)",
                };
                format!("{host} has no '{repository}', or does not give it to {login}")
            }
            StatusCode::TOO_MANY_REQUESTS => {
                format!(
                    "{host} gives no more images for a while: log in, or have a mirror (docker_registry)"
                )
            }
            status => format!("{host} answers {status}"),
        }
    }

    /// Asks for something of the repository, from a byte on, and follows where the answer points to.
    async fn get(&self, path: &str, accept: &str, from: u64) -> Result<Response<Incoming>, String> {
        let mut uri = address(&format!("{}/v2/{}/{path}", self.server, self.repository))?;
        let (mut is_known, mut redirects) = (false, 0);
        loop {
            let is_own = uri
                .authority()
                .is_some_and(|whole| whole.as_str() == self.host);
            let mut request = Request::get(path_of(&uri)).header(ACCEPT, accept);
            if let Some(token) = self.token.borrow().as_ref().filter(|_| is_own) {
                request = request.header(AUTHORIZATION, token);
            }
            if from > 0 {
                request = request.header(RANGE, format!("bytes={from}-"));
            }
            let answer = in_time(web::ask(&uri, request, Vec::new())).await??;
            let status = answer.status();
            if status == StatusCode::UNAUTHORIZED && is_own && !is_known {
                self.introduce(&answer).await?;
                is_known = true;
            } else if status.is_redirection() {
                redirects += 1;
                if redirects > limits::REDIRECTS {
                    return Err(format!("{} points on and on", self.host));
                }
                uri = self.next(&uri, &answer)?;
            } else {
                return Ok(answer);
            }
        }
    }

    /// Where an answer points to: nobody is led away from TLS.
    fn next(&self, from: &Uri, answer: &Response<Incoming>) -> Result<Uri, String> {
        let to = answer.headers().get(LOCATION);
        let to = to.and_then(|to| to.to_str().ok()).unwrap_or_default();
        let whole = match to.starts_with('/') {
            true => {
                let scheme = from.scheme_str().unwrap_or_default();
                let host = from.authority().map_or("", |whole| whole.as_str());
                format!("{scheme}://{host}{to}")
            }
            false => to.to_owned(),
        };
        let uri = address(&whole)?;
        self.check_way(&uri)?;
        Ok(uri)
    }

    fn check_way(&self, uri: &Uri) -> Result<(), String> {
        let host = uri.authority().map_or("", |whole| whole.as_str());
        match uri.scheme_str() {
            Some("https") => Ok(()),
            Some("http") if self.sources.is_plain(host) => Ok(()),
            _ => Err(format!(
                "{} points to {host} without TLS: name that in insecure_registries if that is right",
                self.host
            )),
        }
    }

    /// Gets what the registry wants to be shown.
    async fn introduce(&self, answer: &Response<Incoming>) -> Result<(), String> {
        let headers = answer.headers().get_all(WWW_AUTHENTICATE).iter();
        let mut challenges = headers.filter_map(|header| Challenge::parse(header.to_str().ok()?));
        let token = match challenges.next() {
            Some(Challenge::Bearer { realm, parameters }) => {
                self.fetch_token(&realm, &parameters).await?
            }
            Some(Challenge::Basic) => {
                let login = self.login.clone();
                login.ok_or_else(|| self.refusal(StatusCode::UNAUTHORIZED))?
            }
            None => {
                return Err(format!(
                    "{} wants to be told who asks, in no known way",
                    self.host
                ));
            }
        };
        *self.token.borrow_mut() = Some(token);
        Ok(())
    }

    async fn fetch_token(
        &self,
        realm: &str,
        parameters: &[(String, String)],
    ) -> Result<String, String> {
        let mut text = realm.to_owned();
        let mut sign = if realm.contains('?') { '&' } else { '?' };
        for (name, value) in parameters {
            text.push_str(&format!("{sign}{name}={}", query::encode(value)));
            sign = '&';
        }
        let uri = address(&text)?;
        self.check_way(&uri)?;
        let mut request = Request::get(path_of(&uri)).header(ACCEPT, "application/json");
        if let Some(login) = &self.login {
            request = request.header(AUTHORIZATION, login);
        }
        let answer = in_time(web::ask(&uri, request, Vec::new())).await??;
        if answer.status() != StatusCode::OK {
            return Err(self.refusal(answer.status()));
        }
        // A token is a secret, too, so that no error repeats what came.
        let token = serde_json::from_slice::<Token>(&read(answer).await?).ok();
        let token = token.and_then(|token| token.token.or(token.access_token));
        let token = token.ok_or_else(|| format!("{} gives no token", self.host))?;
        Ok(format!("Bearer {token}"))
    }
}

fn address(text: &str) -> Result<Uri, String> {
    let uri: Result<Uri, _> = text.parse();
    let uri = uri.ok().filter(|uri| {
        let authority = uri.authority().map_or("@", |whole| whole.as_str());
        !authority.contains('@')
    });
    uri.ok_or_else(|| "the registry points to something that is no URL".to_owned())
}

fn path_of(uri: &Uri) -> &str {
    uri.path_and_query().map_or("/", |path| path.as_str())
}

async fn read(answer: Response<Incoming>) -> Result<Vec<u8>, String> {
    let most = usize::try_from(limits::DOCUMENT_BYTES).expect("it fits");
    let body = in_time(Limited::new(answer.into_body(), most).collect()).await?;
    let body = body.map_err(|error| format!("a document did not come whole: {error}"))?;
    Ok(body.to_bytes().to_vec())
}

/// Waits for a step, which must not take for ever.
async fn in_time<T>(step: impl Future<Output = T>) -> Result<T, String> {
    let stall: Duration = limits::STALL;
    let done = tokio::time::timeout(stall, step).await;
    done.map_err(|_| format!("the registry says nothing for {stall:?}"))
}
