//! Sends a notification or a heartbeat as an HTTP request.

use http::header::CONTENT_TYPE;
use http::{Method, Uri};
use shoal_http::client::{self, Client, Options, RequestBuilder, Url};

/// Posts JSON, and accepts any 2xx status. Errors omit the URL, which may contain a secret.
///
/// # Errors
/// The request fails, or the server returns another status.
pub async fn post(url: &Uri, headers: &[(&str, String)], body: Vec<u8>) -> Result<(), String> {
    let request = |client: &Client, url| {
        let request = client.request(Method::POST, url).body(body);
        let request = request.header(CONTENT_TYPE, "application/json");
        let headers = headers.iter();
        headers.fold(request, |request, (name, value)| {
            request.header(*name, value)
        })
    };
    send(url, request).await
}

/// Like [`post`], for a request without content.
///
/// # Errors
/// As for [`post`].
pub async fn get(url: &Uri) -> Result<(), String> {
    send(url, |client, url| client.request(Method::GET, url)).await
}

async fn send(url: &Uri, build: impl FnOnce(&Client, Url) -> RequestBuilder) -> Result<(), String> {
    let text = |error: client::Error| error.to_string();
    let client = Client::new(Options::default()).map_err(text)?;
    let request = build(&client, client::url(&url.to_string()).map_err(text)?);
    let answer = client.follow(request).await.map_err(text)?;
    match answer.status().is_success() {
        true => Ok(()),
        false => Err(format!("the server returned {}", answer.status())),
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn credentials_in_the_url_are_sent_as_basic_auth() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let here = listener.local_addr().unwrap();
        let url = format!("http://ops:a%40b@{here}/jobs").parse().unwrap();
        let heard = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut head = Vec::new();
            while !head.ends_with(b"{}") {
                assert!(stream.read_buf(&mut head).await.unwrap() > 0);
            }
            let answer = b"HTTP/1.1 204 No Content\r\n\r\n";
            stream.write_all(answer).await.unwrap();
            String::from_utf8(head).unwrap()
        };
        let (posted, head) = tokio::join!(post(&url, &[], b"{}".to_vec()), heard);
        posted.unwrap();
        assert!(head.contains(&format!("host: {here}\r\n")), "{head}");
        // ops:a@b
        assert!(
            head.contains("authorization: Basic b3BzOmFAYg==\r\n"),
            "{head}"
        );
    }
}
