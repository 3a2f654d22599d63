//! Streams, trailers, upgrades and retries.

use bytes::Bytes;
use http::{HeaderMap, Request, Response};
use hyper::body::Incoming;
use hyper::client::conn::http2::{SendRequest, handshake};
use hyper::server::conn::http2::Builder;
use hyper::service::service_fn;

use super::*;
use crate::config::Options;

async fn http2(rig: &Rig) -> SendRequest<http_body_util::Full<Bytes>> {
    let stream = TokioIo::new(rig.ask("").await.0);
    let (sender, connection) = handshake(TokioExecutor::new(), stream).await.unwrap();
    tokio::spawn(connection);
    sender
}

#[tokio::test]
async fn a_stalled_upload_delays_no_other_stream() {
    let rig = Rig::new(|_| ()).await;
    let mut sender = http2(&rig).await;
    let post = |bytes| {
        Request::post("http://a.test/")
            .body(vec![0; bytes].into())
            .unwrap()
    };
    let _stalled = sender.send_request(post(32 << 20));
    let _unread = rig.accept().await;
    let _other = sender.send_request(post(16 << 20));
    let (mut instance, _) = rig.accept().await;
    soon(instance.0.read_exact(&mut vec![0; 16 << 20]))
        .await
        .unwrap();
}

#[tokio::test]
async fn a_grpc_route_streams_in_both_directions_and_ends_with_trailers() {
    let options = Options {
        grpc: true,
        ..Options::default()
    };
    let rig = Rig::new(|it| it.routes[0].options = Some(options.into())).await;
    let mut client = rig
        .ask(&CHUNKED.replace("Host", "TE: trailers\nHost"))
        .await;
    let echo = service_fn(|request: Request<Incoming>| async {
        assert_eq!(request.uri(), "http://a.test/");
        assert_eq!(request.headers()["te"], "trailers");
        let mut trailers = HeaderMap::new();
        trailers.insert("grpc-status", 13.into());
        let body = request
            .into_body()
            .with_trailers(std::future::ready(Some(Ok(trailers))));
        Response::builder()
            .header("trailer", "grpc-status")
            .body(body)
    });
    let stream = TokioIo::new(soon(rig.instance.accept()).await.unwrap().0);
    tokio::spawn(Builder::new(TokioExecutor::new()).serve_connection(stream, echo));
    assert_eq!(client.status().await, "200");
    assert_eq!(client.until("one\n").await, "3\none\n");
    client.send("3\ntwo\n0\n\n").await;
    assert_eq!(client.head().await, "3\ntwo\n0\ngrpc-status: 13\n\n");
}

#[tokio::test]
async fn an_upgrade_never_tunnels_http() {
    for (chosen, status) in [("derp", "101"), ("h2c", "502")] {
        let rig = Rig::new(|_| ()).await;
        let offer = "Connection: upgrade\nUpgrade: H2C, derp, TLS/1.0, a h2c, HTTP/2.0\nHost";
        let mut client = rig.ask(&GET.replace("Host", offer)).await;
        let (mut instance, head) = rig.accept().await;
        assert_lines(&head, &["upgrade: derp"]);
        instance
            .send(&format!("HTTP/1.1 101 OK\nUpgrade: {chosen}\n\n"))
            .await;
        assert_eq!(client.status().await, status);
    }
}

#[tokio::test]
async fn trailers_cannot_forge_the_client_address() {
    let rig = Rig::new(|_| ()).await;
    let request = CHUNKED.replace("Host", "Trailer: sum, x-real-ip\nHost");
    let _client = rig
        .ask(&format!("{request}0\nSum: 1\nX-Real-IP: forged\n\n"))
        .await;
    assert_eq!(rig.accept().await.0.head().await, "3\none\n0\nsum: 1\n\n");
}

#[tokio::test]
async fn a_retry_never_reaches_another_service() {
    let mut rig = Rig::new(|_| ()).await;
    let mut client = rig.ask(GET).await;
    let instance = rig.accept().await;
    rig.change(|it| it.routes[0].service = "/other".to_owned());
    drop(instance);
    assert_eq!(client.status().await, "404");
}
