//! Objects in an S3-compatible bucket.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use reqwest::{Client, RequestBuilder, StatusCode, Url};
use rusty_s3::actions::ListObjectsV2;
use rusty_s3::{Bucket, Credentials, S3Action as _, UrlStyle};
use tokio::runtime::{Builder, Runtime};

use crate::limits::{OBJECT_BYTES, S3_ATTEMPTS, S3_BACKOFF, S3_CONNECT, S3_REQUEST, S3_SIGNATURE};
use crate::store::{Store, Target, if_present};

#[derive(Debug)]
pub(crate) struct S3 {
    bucket: Bucket,
    /// Empty, or ends with a slash.
    prefix: String,
    credentials: Credentials,
    client: Client,
    runtime: Runtime,
}

impl S3 {
    pub fn new(url: &str, target: &Target) -> io::Result<S3> {
        let invalid = || io::Error::other("a bucket has the form s3:https://HOST/BUCKET[/PREFIX]");
        let is_plain = !url.contains(['@', '?', '#']);
        let mut url = Url::parse(url)
            .ok()
            .filter(|it| is_plain && !it.path().contains('%'))
            .ok_or_else(invalid)?;
        let mut parts = url.path().split('/').filter(|it| !it.is_empty());
        let name = parts.next().ok_or_else(invalid)?.to_owned();
        let prefix = parts.flat_map(|it| [it, "/"]).collect();
        url.set_path("/");
        if target.access_key.is_empty() || target.secret_key.is_empty() {
            return Err(io::Error::other(
                "a bucket needs credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
            ));
        }
        let region = Some(&*target.region)
            .filter(|it| !it.is_empty())
            .unwrap_or("us-east-1");
        let mut roots = rustls::RootCertStore::empty();
        if url.scheme() == "https" {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
        #[expect(deprecated, reason = "the alternative provider needs aws-lc-sys")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let tls = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(io::Error::other)?;
        let client = Client::builder()
            .tls_backend_preconfigured(tls.with_root_certificates(roots).with_no_client_auth())
            .redirect(reqwest::redirect::Policy::none())
            .connect_timeout(S3_CONNECT)
            .timeout(S3_REQUEST);
        Ok(S3 {
            bucket: Bucket::new(url, UrlStyle::Path, name, region.to_owned())
                .map_err(|_| invalid())?,
            prefix,
            credentials: Credentials::new(&target.access_key, &target.secret_key),
            client: client.build().map_err(describe)?,
            runtime: Builder::new_current_thread().enable_all().build()?,
        })
    }

    /// Every request is idempotent, so it is repeated after a transient failure.
    fn send(&self, name: &str, request: &RequestBuilder) -> io::Result<Vec<u8>> {
        let attempt = || {
            self.runtime.block_on(exchange(
                request.try_clone().expect("the body is in memory"),
            ))
        };
        let mut result = attempt();
        for retry in 0..S3_ATTEMPTS - 1 {
            if result
                .as_ref()
                .is_ok_and(|it| !matches!(it.0.as_u16(), 408 | 429 | 500..))
            {
                break;
            }
            std::thread::sleep(S3_BACKOFF * (1 << retry));
            result = attempt();
        }
        let (status, body) = result?;
        if status.is_success() {
            return Ok(body);
        }
        let body = String::from_utf8_lossy(&body);
        let code = body
            .split_once("<Code>")
            .and_then(|it| it.1.split('<').next())
            .unwrap_or("no code");
        let kind = match code {
            "NoSuchKey" => io::ErrorKind::NotFound,
            _ => io::ErrorKind::Other,
        };
        Err(io::Error::new(
            kind,
            format!("S3 answered {status} ({code:.60}) for {name}"),
        ))
    }
}

async fn exchange(request: RequestBuilder) -> io::Result<(StatusCode, Vec<u8>)> {
    let (mut response, mut body) = (request.send().await.map_err(describe)?, Vec::new());
    while let Some(piece) = response.chunk().await.map_err(describe)? {
        body.extend_from_slice(&piece);
        if body.len() > OBJECT_BYTES {
            return Err(io::Error::other("a response of S3 is too large"));
        }
    }
    Ok((response.status(), body))
}

/// Omits the URL, whose signature is a credential.
fn describe(error: reqwest::Error) -> io::Error {
    let mut cause: &dyn std::error::Error = &error.without_url();
    while let Some(source) = cause.source() {
        cause = source;
    }
    io::Error::other(format!("cannot reach S3: {cause}"))
}

impl Store for S3 {
    fn get(&self, name: &str, range: Option<Range<usize>>) -> io::Result<Vec<u8>> {
        let name = self.prefix.clone() + name;
        let action = self.bucket.get_object(Some(&self.credentials), &name);
        let mut request = self.client.get(action.sign(S3_SIGNATURE));
        if let Some(Range { start, end }) = range {
            request = request.header("range", format!("bytes={start}-{}", end - 1));
        }
        self.send(&name, &request)
    }

    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let name = self.prefix.clone() + name;
        let action = self.bucket.put_object(Some(&self.credentials), &name);
        let request = self.client.put(action.sign(S3_SIGNATURE));
        self.send(&name, &request.body(bytes.to_vec())).map(drop)
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        let name = self.prefix.clone() + name;
        let action = self.bucket.delete_object(Some(&self.credentials), &name);
        if_present(self.send(&name, &self.client.delete(action.sign(S3_SIGNATURE)))).map(drop)
    }

    fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        let (mut names, mut tokens) = (Vec::new(), BTreeSet::new());
        let mut action = self.bucket.list_objects_v2(Some(&self.credentials));
        action.with_prefix(format!("{}{directory}/", self.prefix));
        let mut url = action.sign(S3_SIGNATURE);
        loop {
            let body = self.send(directory, &self.client.get(url))?;
            let page = ListObjectsV2::parse_response(&String::from_utf8_lossy(&body))
                .map_err(io::Error::other)?;
            names.extend(
                page.contents
                    .iter()
                    .filter_map(|it| Some(it.key.rsplit_once('/')?.1.to_owned())),
            );
            let Some(token) = page.next_continuation_token else {
                return Ok(names);
            };
            if !tokens.insert(token.clone()) {
                return Err(io::Error::other("S3 repeats a page of its listing"));
            }
            let mut next = action.clone();
            next.with_continuation_token(token);
            url = next.sign(S3_SIGNATURE);
        }
    }
}
