//! Asks an agent, through its tunnel, to download images and files before a task needs them.

use bytes::Bytes;
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Full, Limited};
use serde::{Deserialize, Serialize};
use shoal_api::{AgentId, Timestamp};
use shoal_builtin::services::{Download, Prerequisites};
use shoal_http::limits::HTTP_BODY_BYTES;
use shoal_http::query::encode;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_secrets::store;

use crate::state::Api;

/// The request for one file.
#[derive(Debug, Serialize, Deserialize)]
pub struct StagedFile {
    /// The version of the service that fetches it.
    pub version: String,
    /// Its URL.
    pub url: String,
    /// The number of tasks that use this download.
    pub launches: u32,
}

/// Why an agent lacks a download.
#[derive(Debug, thiserror::Error)]
pub enum DownloadError {
    /// The request or its response was lost. It can be repeated.
    #[error("cannot request the download: {0}")]
    Unreachable(String),
    /// The agent's error.
    #[error("{0}")]
    Failed(String),
}

/// Returns when an agent has the downloads for a number of instances of a version. The caller limits the time.
///
/// # Errors
/// The first that occurs.
pub async fn request(
    api: &Api,
    master: &Mailbox,
    agent: AgentId,
    downloads: &[Download],
    (version, instances): (Timestamp, u32),
) -> Result<(), DownloadError> {
    for download in downloads {
        let _requested;
        let (uri, body) = match download {
            Download::Image(image, secret) => {
                _requested = api.image_requests.add(agent, &image.name);
                let query = secret
                    .as_ref()
                    .map(|name| format!("?secret={}", encode(name)));
                (
                    format!("/pull{}", query.unwrap_or_default()),
                    serde_json::to_vec(image),
                )
            }
            Download::CarryOver(carry) => ("/carry-over".to_owned(), serde_json::to_vec(carry)),
            Download::Adoption(copy) => ("/adoption".to_owned(), serde_json::to_vec(copy)),
            Download::Prerequisites(all) => {
                let rest = without_cluster_secrets(master, all.clone()).await?;
                if rest == Prerequisites::default() {
                    continue;
                }
                ("/prerequisites".to_owned(), serde_json::to_vec(&rest))
            }
            Download::CachedFile(url) | Download::File(url) => {
                let containers = downloads.iter().filter(|it| *it == download).count() as u32;
                let file = StagedFile {
                    version: version.to_string(),
                    url: url.to_string(),
                    launches: instances * containers,
                };
                ("/prefetch".to_owned(), serde_json::to_vec(&file))
            }
        };
        let body = Full::new(Bytes::from(body.expect("it is plain data")));
        let request = Request::post(uri)
            .header(http::header::HOST, "agent")
            .body(body);
        let response = api
            .tunnels
            .ask(master, agent, request.expect("it is well-formed"))
            .await;
        let response = response.map_err(|error| DownloadError::Unreachable(error.to_string()))?;
        // An older agent lacks the route, and downloads when the task starts.
        if !response.status().is_success() && response.status() != StatusCode::NOT_FOUND {
            let body = Limited::new(response.into_body(), HTTP_BODY_BYTES)
                .collect()
                .await;
            let body = body.map(|body| body.to_bytes()).unwrap_or_default();
            let problem: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
            let why = problem["error"].as_str().unwrap_or("the download failed");
            return Err(DownloadError::Failed(why.to_owned()));
        }
    }
    Ok(())
}

async fn without_cluster_secrets(
    master: &Mailbox,
    mut all: Prerequisites,
) -> Result<Prerequisites, DownloadError> {
    let state = shoal_master_shell::records::read(master).await;
    let state = state.map_err(|error| DownloadError::Unreachable(error.to_string()))?;
    let exists = |name| store::exists(&state.records, &name);
    all.secrets.retain(|it| !it.name.parse().is_ok_and(exists));
    Ok(all)
}
