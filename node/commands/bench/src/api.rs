//! Calls the public API of a benchmark's cluster, with its token if it uses TLS.

use std::cell::Cell;
use std::time::Duration;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderMap, HeaderValue, Method, StatusCode};
use serde_json::Value;
use shoal_api::HostPort;
use shoal_host::failure::Failure;
use shoal_http::client::{self, Client, Options, Proxies};

use crate::cluster::Cluster;
use crate::tls::{Tls, failed};

/// How often a request is sent while the answer is 503, and the pause in between.
const ATTEMPTS: u32 = 100;
const PAUSE: Duration = Duration::from_millis(200);

/// A client of one master.
#[derive(Debug)]
pub struct Http {
    client: Client,
    origin: String,
    headers: HeaderMap,
    /// The requests that were answered with 503 and repeated.
    pub unavailable: Cell<u32>,
}

impl Http {
    /// For a cluster's first master.
    pub fn of(cluster: &Cluster) -> Result<Http, Failure> {
        let master = cluster.nodes().first().expect("a cluster has a node");
        Http::new(&master.http, cluster.tls())
    }

    /// For the master at this address.
    pub fn new(master: &HostPort, tls: Option<&Tls>) -> Result<Http, Failure> {
        let options = Options {
            proxies: Proxies::never(),
            trust: tls.map(Tls::trust).unwrap_or_default(),
            ..Options::default()
        };
        let mut headers =
            HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/json"))]);
        headers.extend(tls.map(|tls| (AUTHORIZATION, tls.authorization())));
        Ok(Http {
            client: Client::new(options).map_err(failed)?,
            origin: format!("{}://{master}", tls.map_or("http", |_| "https")),
            headers,
            unavailable: Cell::new(0),
        })
    }

    /// The body of a successful GET.
    pub async fn get(&self, path: &str) -> Result<Bytes, Failure> {
        self.call(Method::GET, path, String::new()).await
    }

    /// The body of a successful request with a document.
    pub async fn send(&self, method: Method, path: &str, body: &Value) -> Result<Bytes, Failure> {
        self.call(method, path, body.to_string()).await
    }

    async fn call(&self, method: Method, path: &str, body: String) -> Result<Bytes, Failure> {
        let url = client::url(&format!("{}{path}", self.origin)).map_err(failed)?;
        let mut attempts = 0;
        let response = loop {
            let request = self.client.request(method.clone(), url.clone());
            let request = request.headers(self.headers.clone()).body(body.clone());
            let response = self.client.send(request).await.map_err(failed)?;
            attempts += 1;
            if response.status() != StatusCode::SERVICE_UNAVAILABLE || attempts == ATTEMPTS {
                break response;
            }
            self.unavailable.update(|count| count + 1);
            tokio::time::sleep(PAUSE).await;
        };
        let status = response.status();
        let body = response.bytes().await.map_err(failed)?;
        match status.is_success() {
            true => Ok(body),
            false => Err(failed(format!(
                "{path} answered {status}: {:.300}",
                String::from_utf8_lossy(&body)
            ))),
        }
    }
}
