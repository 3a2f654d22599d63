//! Downloads a file over HTTP. It resumes only if a digest or a validator shows that the parts belong together.

use std::fs::File;
use std::io;

use http::header::{
    DATE, ETAG, HeaderName, IF_MODIFIED_SINCE, IF_NONE_MATCH, IF_RANGE, LAST_MODIFIED, RANGE,
};
use http::{Method, StatusCode};
use shoal_agent::image::Digest;
use shoal_http::client::{self, Client, Options, Response};

use super::cache::{Cache, Version};
use super::source::Fetched;
use super::{Budget, Counted, limits};
use crate::blocking::block_on;
use crate::downloads::{Blob, Downloads, Failure, Kind, Origin, Retries, Sink};

/// Copies a file, unless its server has nothing newer than the `known` version.
pub fn copy(
    (url, digest): (&str, Option<&str>),
    cache: Option<&Cache>,
    known: Option<&Version>,
    to: &mut File,
    budget: &mut Budget,
) -> io::Result<Fetched> {
    let (directory, temporary);
    let downloads = match cache.and_then(Cache::downloads) {
        Some(downloads) => downloads,
        None => {
            directory = tempfile::tempdir()?;
            temporary = Downloads::new(directory.path());
            &temporary
        }
    };
    let digest = digest.and_then(|it| Digest::of_hexadecimal(it).ok());
    let (blob, cancel) = (
        Blob::new(Kind::File, &url, digest.as_ref(), None),
        budget.cancel.clone(),
    );
    let mut server = Server {
        url,
        has_digest: digest.is_some(),
        known: known.filter(|_| digest.is_none()),
        budget,
        fetched: Fetched::Whole(Version::default()),
    };
    let obtaining = downloads.obtain(&blob, &mut server, Retries::up_to(limits::FETCH_TRIES));
    let entry = block_on(cancel.interrupt(obtaining))
        .map_err(io::Error::other)?
        .map_err(io::Error::other)?;
    let entry = entry.map_err(|failure| io::Error::other(failure.into_message()))?;
    let (fetched, inner) = (server.fetched, File::open(entry.path())?);
    budget.renew();
    io::copy(&mut Counted { inner, budget }, to)?;
    Ok(fetched)
}

struct Server<'a> {
    url: &'a str,
    has_digest: bool,
    known: Option<&'a Version>,
    budget: &'a mut Budget,
    fetched: Fetched,
}

impl Server<'_> {
    /// Like Mesos, it neither requests nor removes a `Content-Encoding`.
    async fn get(
        &self,
        range: Option<&str>,
        validator: Option<&str>,
    ) -> Result<Response, client::Error> {
        let client = Client::new(Options::default())?;
        let mut request = client.request(Method::GET, client::url(self.url)?);
        for (name, value) in [
            (IF_NONE_MATCH, self.known.and_then(|it| it.etag.as_deref())),
            (
                IF_MODIFIED_SINCE,
                self.known.and_then(|it| it.modified.as_deref()),
            ),
            (RANGE, range),
            (IF_RANGE, range.and(validator).filter(|_| !self.has_digest)),
        ] {
            if let Some(value) = value {
                request = request.header(name, value);
            }
        }
        client.follow(request).await
    }

    /// Requests the missing part, or else the whole file. A part comes with the size of the file.
    async fn open(&self, sink: &Sink<'_, '_>) -> Result<(Response, Option<u64>), client::Error> {
        let can_continue = self.has_digest || sink.offset() == 0 || sink.validator().is_some();
        if let Some(range) = sink.range().filter(|_| can_continue) {
            let response = self.get(Some(&range), sink.validator()).await?;
            let is_same = validator(&response)
                .is_some_and(|it| sink.offset() == 0 || sink.validator() == Some(&it));
            match (response.status(), sink.size_in(&response)) {
                (StatusCode::PARTIAL_CONTENT, Some(size)) if is_same || self.has_digest => {
                    return Ok((response, Some(size)));
                }
                (StatusCode::PARTIAL_CONTENT | StatusCode::RANGE_NOT_SATISFIABLE, _) => {}
                _ => return Ok((response, None)),
            }
        }
        Ok((self.get(None, None).await?, None))
    }
}

impl Origin for Server<'_> {
    async fn request(&mut self, sink: &mut Sink<'_, '_>) -> Result<bool, Failure> {
        let (mut response, size) = self.open(sink).await?;
        let status = response.status();
        if status == StatusCode::NOT_MODIFIED && self.known.is_some() {
            sink.restart(None)?;
            self.fetched = Fetched::Unchanged;
            return Ok(true);
        }
        if status != StatusCode::OK && size.is_none() {
            let why = format!("the server responded with {status}");
            return Err(match status.is_server_error() {
                true => Failure::Transient(why, None),
                false => Failure::of_response(&response, why),
            });
        }
        if size.is_none() || sink.offset() == 0 {
            sink.restart(validator(&response))?;
        }
        let (etag, modified) = (header(&response, ETAG), header(&response, LAST_MODIFIED));
        self.fetched = Fetched::Whole(Version {
            sum: String::new(),
            etag,
            modified,
        });
        while let Some(bytes) = client::chunk(&mut response).await? {
            self.budget.check_size(sink.offset() + bytes.len() as u64)?;
            sink.write(&bytes).await?;
        }
        Ok(size.is_none_or(|size| sink.offset() >= size))
    }
}

fn header(response: &Response, name: HeaderName) -> Option<String> {
    Some(response.headers().get(name)?.to_str().ok()?.to_owned())
}

/// A strong validator. Source: RFC 9110, 8.8.2.2 and 13.1.5.
fn validator(response: &Response) -> Option<String> {
    match header(response, ETAG) {
        Some(tag) => (!tag.starts_with("W/")).then_some(tag),
        None => header(response, LAST_MODIFIED)
            .filter(|it| header(response, DATE).is_some_and(|now| now != *it)),
    }
}
