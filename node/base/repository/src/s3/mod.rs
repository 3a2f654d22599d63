//! Objects in an S3-compatible bucket.

mod role;
mod tls;

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest as _, Md5};
use reqwest::{Client, RequestBuilder, StatusCode, Url};
use rusty_s3::actions::ListObjectsV2;
use rusty_s3::{Bucket, Credentials, S3Action as _, UrlStyle};
use tokio::runtime::{Builder, Runtime};

use crate::limits::{
    OBJECT_BYTES, ROLE_CREDENTIALS, S3_ATTEMPTS, S3_BACKOFF, S3_CONNECT, S3_REQUEST, S3_SIGNATURE,
};
use crate::store::{Store, TargetAccess, if_present};

/// The codes with which Ceph, MinIO and others refuse a write to a full bucket.
const FULL: [&str; 4] = [
    "QuotaExceeded",
    "InsufficientStorage",
    "XMinioStorageFull",
    "XMinioAdminBucketQuotaExceeded",
];

#[derive(Debug)]
pub(crate) struct S3 {
    endpoint: Url,
    name: String,
    /// Empty, or ends with a slash.
    prefix: String,
    signer: Mutex<Signer>,
    client: Client,
    runtime: Runtime,
}

#[derive(Clone, Debug)]
struct Signer {
    region: String,
    credentials: Credentials,
    /// When the credentials of the instance role are read again.
    renewal: Option<Instant>,
}

struct Answer {
    status: StatusCode,
    /// The header `x-amz-bucket-region`.
    region: Option<String>,
    body: Vec<u8>,
}

impl S3 {
    pub fn new(url: &str, access: &TargetAccess) -> io::Result<S3> {
        let invalid = || io::Error::other("a bucket has the form s3:https://HOST/BUCKET[/PREFIX]");
        let is_plain = !url.contains(['@', '?', '#']);
        let scheme = if url.contains("://") { "" } else { "https://" };
        let mut url = Url::parse(&format!("{scheme}{url}"))
            .ok()
            .filter(|it| is_plain && !it.path().contains('%'))
            .ok_or_else(invalid)?;
        let mut parts = url.path().split('/').filter(|it| !it.is_empty());
        let name = parts.next().ok_or_else(invalid)?.to_owned();
        let prefix = parts.flat_map(|it| [it, "/"]).collect();
        url.set_path("/");
        let client = Client::builder()
            .tls_backend_preconfigured(tls::config(
                url.scheme() == "https",
                &access.ca_certificates,
            )?)
            .redirect(reqwest::redirect::Policy::none())
            .connect_timeout(S3_CONNECT)
            .timeout(S3_REQUEST);
        let store = S3 {
            endpoint: url,
            name,
            prefix,
            signer: Mutex::new(Signer::of(access)?),
            client: client.build().map_err(describe)?,
            runtime: Builder::new_current_thread().enable_all().build()?,
        };
        store.bucket("").map_err(|_| invalid())?;
        Ok(store)
    }

    fn bucket(&self, region: &str) -> io::Result<Bucket> {
        let (endpoint, name) = (self.endpoint.clone(), self.name.clone());
        Bucket::new(endpoint, UrlStyle::Path, name, region.to_owned()).map_err(io::Error::other)
    }

    fn signer(&self) -> MutexGuard<'_, Signer> {
        self.signer.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn attempt(
        &self,
        request: &impl Fn(&Bucket, &Credentials) -> RequestBuilder,
    ) -> io::Result<Answer> {
        let mut signer = self.signer().clone();
        if signer.renewal.is_some_and(|it| it <= Instant::now()) {
            signer.credentials = self.runtime.block_on(role::credentials())?;
            signer.renewal = Some(Instant::now() + ROLE_CREDENTIALS);
            *self.signer() = signer.clone();
        }
        let request = request(&self.bucket(&signer.region)?, &signer.credentials);
        self.runtime.block_on(exchange(request))
    }

    /// Every request is idempotent, so it is repeated after a transient failure, and in the region that a refusal names.
    fn send(
        &self,
        name: &str,
        request: impl Fn(&Bucket, &Credentials) -> RequestBuilder,
    ) -> io::Result<Vec<u8>> {
        let mut result = self.attempt(&request);
        for retry in 0..S3_ATTEMPTS - 1 {
            let named = result.as_ref().ok().and_then(Answer::expected_region);
            if let Some(region) = named.filter(|it| *it != self.signer().region) {
                self.signer().region = region;
            } else if result.as_ref().is_ok_and(|it| !it.is_transient()) {
                break;
            } else {
                std::thread::sleep(S3_BACKOFF * (1 << retry));
            }
            result = self.attempt(&request);
        }
        let answer = result?;
        match answer.status.is_success() {
            true => Ok(answer.body),
            false => Err(answer.error(name)),
        }
    }
}

impl Signer {
    /// Files of secrets often end with a line break, so all values are trimmed.
    fn of(access: &TargetAccess) -> io::Result<Signer> {
        let (key, secret) = (
            access.target.access_key.trim(),
            access.target.secret_key.trim(),
        );
        if !access.uses_instance_role && (key.is_empty() || secret.is_empty()) {
            return Err(io::Error::other(
                "a bucket needs credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or pass --instance-role",
            ));
        }
        let region = Some(access.target.region.trim()).filter(|it| !it.is_empty());
        Ok(Signer {
            region: region.unwrap_or("us-east-1").to_owned(),
            credentials: match access.session_token.trim() {
                "" => Credentials::new(key, secret),
                token => Credentials::new_with_token(key, secret, token),
            },
            renewal: access.uses_instance_role.then(Instant::now),
        })
    }
}

impl Answer {
    /// The text of an element of an error document, on one line.
    fn element(&self, name: &str) -> Option<String> {
        let body = String::from_utf8_lossy(&self.body);
        let text = body.split_once(&format!("<{name}>"))?.1.split('<').next()?;
        let entities = [
            ("&#39;", "'"),
            ("&apos;", "'"),
            ("&#34;", "\""),
            ("&quot;", "\""),
            ("&amp;", "&"),
        ];
        let text = entities
            .iter()
            .fold(text.to_owned(), |it, (old, new)| it.replace(old, new));
        Some(text.replace(char::is_control, " "))
    }

    fn expected_region(&self) -> Option<String> {
        let is_name = |it: &String| {
            !it.is_empty()
                && it
                    .bytes()
                    .all(|c| c.is_ascii_alphanumeric() || b"-_.".contains(&c))
        };
        let named = (!self.status.is_success())
            .then(|| self.region.clone().or_else(|| self.element("Region")));
        named?.filter(is_name)
    }

    fn is_transient(&self) -> bool {
        matches!(self.status.as_u16(), 408 | 429 | 500..)
            && self.status != StatusCode::INSUFFICIENT_STORAGE
    }

    fn error(&self, name: &str) -> io::Error {
        let (status, code) = (self.status, self.element("Code"));
        let kind = match code.as_deref().unwrap_or_default() {
            "NoSuchKey" => io::ErrorKind::NotFound,
            code if FULL.contains(&code) || status == StatusCode::INSUFFICIENT_STORAGE => {
                io::ErrorKind::StorageFull
            }
            _ => io::ErrorKind::Other,
        };
        let code = code.as_deref().unwrap_or("no code");
        let message = self
            .element("Message")
            .map(|it| format!(": {it:.250}"))
            .unwrap_or_default();
        io::Error::new(
            kind,
            format!("S3 answered {status} ({code:.60}) for {name}{message}"),
        )
    }
}

async fn exchange(request: RequestBuilder) -> io::Result<Answer> {
    let (mut response, mut body) = (request.send().await.map_err(describe)?, Vec::new());
    while let Some(piece) = response.chunk().await.map_err(describe)? {
        body.extend_from_slice(&piece);
        if body.len() > OBJECT_BYTES {
            return Err(io::Error::other("a response of S3 is too large"));
        }
    }
    let region = response.headers().get("x-amz-bucket-region");
    Ok(Answer {
        status: response.status(),
        region: region.and_then(|it| Some(it.to_str().ok()?.to_owned())),
        body,
    })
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
        self.send(&name, |bucket, credentials| {
            let request = self.client.get(
                bucket
                    .get_object(Some(credentials), &name)
                    .sign(S3_SIGNATURE),
            );
            match &range {
                Some(Range { start, end }) => {
                    request.header("range", format!("bytes={start}-{}", end - 1))
                }
                None => request,
            }
        })
    }

    /// A bucket with Object Lock refuses an upload without a checksum.
    fn put(&self, name: &str, bytes: &[u8]) -> io::Result<()> {
        let (name, checksum) = (
            self.prefix.clone() + name,
            STANDARD.encode(Md5::digest(bytes)),
        );
        let sent = self.send(&name, |bucket, credentials| {
            let mut action = bucket.put_object(Some(credentials), &name);
            action.headers_mut().insert("content-md5", checksum.clone());
            let request = self.client.put(action.sign(S3_SIGNATURE));
            request
                .header("content-md5", &checksum)
                .body(bytes.to_vec())
        });
        sent.map(drop)
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        let name = self.prefix.clone() + name;
        let sent = self.send(&name, |bucket, credentials| {
            self.client.delete(
                bucket
                    .delete_object(Some(credentials), &name)
                    .sign(S3_SIGNATURE),
            )
        });
        if_present(sent).map(drop)
    }

    fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        let (mut names, mut tokens, mut token) = (Vec::new(), BTreeSet::new(), None::<String>);
        loop {
            let body = self.send(directory, |bucket, credentials| {
                let mut action = bucket.list_objects_v2(Some(credentials));
                action.with_prefix(format!("{}{directory}/", self.prefix));
                if let Some(token) = &token {
                    action.with_continuation_token(token.clone());
                }
                self.client.get(action.sign(S3_SIGNATURE))
            })?;
            let page = ListObjectsV2::parse_response(&String::from_utf8_lossy(&body))
                .map_err(io::Error::other)?;
            names.extend(
                page.contents
                    .iter()
                    .filter_map(|it| Some(it.key.rsplit_once('/')?.1.to_owned())),
            );
            token = page.next_continuation_token;
            match &token {
                None => return Ok(names),
                Some(next) if tokens.insert(next.clone()) => {}
                Some(_) => return Err(io::Error::other("S3 repeats a page of its listing")),
            }
        }
    }
}
