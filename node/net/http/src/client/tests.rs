//! Requests against scripted servers on loopback.

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use super::*;

/// Gives each response to one connection. Returns its address and, at the end, the heads of the requests.
async fn serve(responses: Vec<String>) -> (String, JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let heads = tokio::spawn(async move {
        let mut heads = Vec::new();
        for response in responses {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut head = Vec::new();
            while !head.ends_with(b"\r\n\r\n") {
                assert!(stream.read_buf(&mut head).await.unwrap() > 0);
            }
            stream.write_all(response.as_bytes()).await.unwrap();
            heads.push(String::from_utf8(head).unwrap());
        }
        heads
    });
    (address, heads)
}

fn found(location: &str) -> String {
    format!("HTTP/1.1 302 Found\r\nlocation: {location}\r\n\r\n")
}

fn ok() -> String {
    "HTTP/1.1 200 OK\r\n\r\nhello".to_owned()
}

async fn get(proxy: Option<&str>, target: &str) -> Result<Response, Error> {
    let variable = |name: &str| proxy.filter(|_| name == "all_proxy").map(str::to_owned);
    let client = Client::new(Options {
        proxies: Proxies::from_variables(variable),
        ..Options::default()
    })?;
    let request = client.request(Method::GET, url(target)?);
    client.follow(request).await
}

#[tokio::test]
async fn redirects_are_resolved_and_credentials_stay_with_their_origin() {
    let hops = ["../b/x y?to=http://c/", "z", "//other.test/file"];
    let (proxy, heads) = serve(hops.map(found).into_iter().chain([ok()]).collect()).await;
    let proxy = format!("p:q%40@{proxy}");
    let response = get(Some(&proxy), "http://u:v@files.test/a/start").await;
    assert_eq!(body(response.unwrap(), 5).await.unwrap(), b"hello");
    let expected = [
        ("http://files.test/a/start", true),
        ("http://files.test/b/x%20y?to=http://c/", true),
        ("http://files.test/b/z", true),
        ("http://other.test/file", false),
    ];
    for (head, (target, has_login)) in heads.await.unwrap().iter().zip(expected) {
        assert!(head.starts_with(&format!("GET {target} ")), "{head}");
        assert!(
            head.contains("proxy-authorization: Basic cDpxQA=="),
            "{head}"
        );
        assert_eq!(head.contains("\nauthorization: Basic dTp2"), has_login);
    }
}

#[tokio::test]
async fn errors_name_the_server_and_no_secret() {
    let endless = vec![found("again"); limits::OUTGOING_REDIRECTS + 1];
    for (responses, kind, expected) in [
        (endless, ErrorKind::Redirect, "more than 10 times"),
        (vec![found("file:///secret")], ErrorKind::Redirect, "file:"),
        (vec![String::new()], ErrorKind::Broken, "to 127.0.0.1:"),
        (vec![ok()], ErrorKind::TooLarge, "larger than 4 bytes"),
    ] {
        let (address, _heads) = serve(responses).await;
        let target = format!("http://ops:secret@{address}/secret?secret");
        let error = async { body(get(None, &target).await?, 4).await };
        let error = error.await.unwrap_err();
        let message = error.to_string();
        assert_eq!(error.kind, kind, "{message}");
        assert!(message.contains(expected), "{message}");
        assert!(!message.contains("secret"), "{message}");
    }
}

#[tokio::test]
async fn a_proxy_that_requires_credentials_is_named() {
    for target in ["http://files.test/", "https://files.test/"] {
        let refusal = "HTTP/1.1 407 Proxy Authentication Required\r\n\r\n".to_owned();
        let (proxy, _heads) = serve(vec![refusal]).await;
        let error = get(Some(&proxy), target).await.unwrap_err().to_string();
        let expected = format!("the proxy {proxy} requires valid credentials");
        assert!(error.starts_with(&expected), "{error}");
    }
}
