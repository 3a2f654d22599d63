//! Requests a bearer token from a registry's token server. Source: Docker's token and OAuth2 specifications.

use http::header::{AUTHORIZATION, CONTENT_TYPE};
use http::{Method, StatusCode};
use serde::Deserialize;
use shoal_http::client::{self, Client, Response, Url};
use shoal_http::query;

use super::login::Login;
use crate::retry::Failure;

/// The server and the `service` and `scope` of a challenge.
#[derive(Debug)]
pub struct Request {
    realm: Url,
    parameters: Vec<(String, String)>,
}

#[derive(Deserialize)]
struct Reply {
    token: Option<String>,
    access_token: Option<String>,
}

impl Request {
    /// Asks for pull access to `repository` if the challenge names no scope.
    pub fn new(realm: Url, mut parameters: Vec<(String, String)>, repository: &str) -> Request {
        parameters.retain(|(_, value)| !value.is_empty());
        if !parameters.iter().any(|(name, _)| name == "scope") {
            parameters.push(("scope".to_owned(), format!("repository:{repository}:pull")));
        }
        Request { realm, parameters }
    }

    /// Redeems the login's identity token. Without one, or if the server has no OAuth2, sends the password.
    ///
    /// # Errors
    /// There is no response.
    pub async fn send(&self, client: &Client, login: &Login) -> Result<Response, client::Error> {
        let pairs = (self.parameters.iter()).map(|(name, value)| (name.as_str(), value.as_str()));
        if let Some(token) = &login.identity_token {
            let grant = [
                ("grant_type", "refresh_token"),
                ("client_id", "shoal"),
                ("refresh_token", token),
            ];
            let pairs = pairs.clone().chain(grant);
            let form: Vec<String> = pairs
                .map(|(name, value)| format!("{name}={}", query::encode(value)))
                .collect();
            let request = client.request(Method::POST, self.realm.clone());
            let request = request.header(CONTENT_TYPE, "application/x-www-form-urlencoded");
            let response = client.send(request.body(form.join("&"))).await?;
            if !matches!(
                response.status(),
                StatusCode::NOT_FOUND | StatusCode::METHOD_NOT_ALLOWED
            ) {
                return Ok(response);
            }
        }
        let mut url = self.realm.clone();
        for (name, value) in pairs {
            // A form separates scopes with spaces, and a query repeats the parameter.
            let values = value.split(|letter| letter == ' ' && name == "scope");
            (url.query_pairs_mut()).extend_pairs(values.map(|value| (name, value)));
        }
        let mut request = client.request(Method::GET, url);
        if let Some(basic) = &login.basic {
            request = request.header(AUTHORIZATION, format!("Basic {basic}"));
        }
        client.follow(request).await
    }
}

/// Reads the token of a successful response.
///
/// # Errors
/// The response has no token. The message never repeats the body.
pub async fn read(response: Response) -> Result<String, Failure> {
    let reply = serde_json::from_slice::<Reply>(&super::read(response).await?).ok();
    let tokens = reply
        .into_iter()
        .flat_map(|reply| [reply.token, reply.access_token]);
    let token = tokens.flatten().find(|token| !token.is_empty());
    token.ok_or_else(|| {
        "the registry's token server sent no token"
            .to_owned()
            .into()
    })
}
