//! The credentials of a machine's role, from version 2 of EC2's instance metadata service.

use std::io;

use reqwest::{Client, RequestBuilder};
use rusty_s3::Credentials;
use serde::Deserialize;

use super::{exchange, tls};
use crate::limits::METADATA_REQUEST;

const ENDPOINT: &str = "http://169.254.169.254";
/// Replaces [`ENDPOINT`], as it does in Amazon's tools. It is read where the request is made, so no client can set it.
const ENDPOINT_VARIABLE: &str = "AWS_EC2_METADATA_SERVICE_ENDPOINT";

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct RoleCredentials {
    access_key_id: String,
    secret_access_key: String,
    token: String,
}

pub(super) async fn credentials() -> io::Result<Credentials> {
    let endpoint = std::env::var(ENDPOINT_VARIABLE).unwrap_or_else(|_| ENDPOINT.to_owned());
    let fetched = fetch(endpoint.trim_end_matches('/')).await;
    fetched.map_err(|it| {
        io::Error::other(format!(
            "cannot read the instance role from {endpoint}: {it}"
        ))
    })
}

async fn fetch(endpoint: &str) -> io::Result<Credentials> {
    let client = Client::builder()
        .tls_backend_preconfigured(tls::config(false, "")?)
        .redirect(reqwest::redirect::Policy::none())
        .no_proxy()
        .timeout(METADATA_REQUEST)
        .build()
        .map_err(io::Error::other)?;
    let login = client.put(format!("{endpoint}/latest/api/token"));
    let token = text(login.header("x-aws-ec2-metadata-token-ttl-seconds", "60")).await?;
    let get = |role: &str| {
        let url = format!("{endpoint}/latest/meta-data/iam/security-credentials/{role}");
        text(
            client
                .get(url)
                .header("x-aws-ec2-metadata-token", token.trim()),
        )
    };
    let roles = get("").await?;
    let role = roles
        .lines()
        .next()
        .ok_or_else(|| io::Error::other("the machine has no role"))?;
    let own: RoleCredentials = serde_json::from_str(&get(role).await?)?;
    Ok(Credentials::new_with_token(
        own.access_key_id,
        own.secret_access_key,
        own.token,
    ))
}

async fn text(request: RequestBuilder) -> io::Result<String> {
    let answer = exchange(request).await?;
    match answer.status.is_success() {
        true => String::from_utf8(answer.body).map_err(io::Error::other),
        false => Err(io::Error::other(format!(
            "the service answered {}",
            answer.status
        ))),
    }
}
