//! Load balancers in front of the ingress, and the exceptions from authentication.

use super::*;
use crate::config::{Cause, ForwardAuth, Options};

const VERSION_2: &[u8] =
    b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\xc0\0\x02\x07\x7f\0\0\x01\0\x01\0\x50";

async fn behind_balancer() -> Rig {
    let options = Options {
        allow: vec!["192.0.2.7".to_owned(), "127.0.0.0/8".to_owned()],
        ..Options::default()
    };
    Rig::new(|config| {
        config.trusted_proxies = vec!["127.0.0.1".to_owned()];
        (config.proxy_protocol, config.refuses_unknown_clients) = (true, true);
        config.routes[0].options = Some(options.into());
    })
    .await
}

#[tokio::test]
async fn both_versions_name_the_client_even_in_pieces() {
    let rig = behind_balancer().await;
    for header in [b"PROXY TCP4 192.0.2.7 127.0.0.1 1 80\r\n", VERSION_2] {
        let mut client = rig.ask("").await;
        client.0.set_nodelay(true).unwrap();
        for piece in header.chunks(5) {
            client.0.write_all(piece).await.unwrap();
            tokio::task::yield_now().await;
        }
        let forged = GET.replace("Host", "X-Real-IP: ::1\nX-Forwarded-For: ::1\nHost");
        client.send(&forged).await;
        let (_instance, head) = rig.accept().await;
        assert!(head.contains("x-real-ip: 192.0.2.7\n"), "{head}");
        assert!(head.contains("x-forwarded-for: 192.0.2.7\n"), "{head}");
    }
}

#[tokio::test]
async fn an_unknown_client_passes_no_allowlist_and_is_reported() {
    let mut rig = behind_balancer().await;
    let forged = GET.replace("Host", "X-Forwarded-For: 192.0.2.7\nHost");
    let outside = format!("PROXY TCP4 192.0.2.8 127.0.0.1 1 80\n{forged}");
    let causes =
        |rig: &Rig| Vec::from_iter(rig.ingress.status().problems.iter().map(|it| it.cause()));
    for unknown in [
        GET.to_owned(),
        forged.clone(),
        format!("PROXY UNKNOWN\n{forged}"),
    ] {
        assert_eq!(rig.ask(&unknown).await.status().await, "403");
        assert_eq!(causes(&rig), [Cause::UnknownClient]);
        assert_eq!(rig.ask(&outside).await.status().await, "403");
        assert_eq!(causes(&rig), []);
    }
    assert_eq!(rig.ask("PROXY TCP4 nonsense\n").await.head().await, "");
    rig.change(|it| it.refuses_unknown_clients = false);
    let _client = rig.ask(&forged).await;
    let head = rig.accept().await.1;
    assert!(head.contains("x-forwarded-for: 127.0.0.1\n"), "{head}");
    rig.change(|it| it.trusted_proxies.clear());
    assert_eq!(rig.ask(&outside).await.status().await, "400");
}

#[tokio::test]
async fn the_health_path_hides_no_route() {
    let rig = Rig::new(|_| ()).await;
    for rest in ["HTTP/1.0\n\n", "HTTP/1.1\nHost: 10.0.0.1\n\n"] {
        let mut client = rig.ask(&format!("GET /healthz {rest}")).await;
        assert_eq!(client.status().await, "200");
    }
    let _client = rig.ask(&GET.replace("/ ", "/healthz ")).await;
    assert!(rig.accept().await.1.starts_with("GET /healthz "));
}

#[tokio::test]
async fn a_client_without_a_server_name_gets_only_the_default_certificate() {
    // A client sends no server name for an address.
    let own = certificate("127.0.0.1");
    let mut rig = Rig::new(|it| it.certificates = vec![own.clone()]).await;
    assert!(rig.handshake(&own).await.is_err());
    rig.change(|it| it.default_certificate = Some("127.0.0.1".to_owned()));
    rig.handshake(&own).await.unwrap();
}

#[tokio::test]
async fn only_a_preflight_skips_the_approver_which_learns_the_page() {
    let rig = Rig::new(|config| {
        let route = &mut config.routes[0];
        let forward_auth = Some(ForwardAuth {
            backends: route.backends.clone(),
            path: "/verify".to_owned(),
            ..ForwardAuth::default()
        });
        route.path = "/app".to_owned();
        route.options = Some(Box::new(Options {
            forward_auth,
            exempt_preflight: true,
            strip_prefix: true,
            redirect_to_slash: true,
            ..Options::default()
        }));
    })
    .await;
    let start = "OPTIONS /app?a HTTP/1.1\nHost: a.test\nOrigin: b\nX-Auth-Request-Redirect: c\n";
    let preflight = format!("{start}Access-Control-Request-Method: PUT\n");
    let redirect = rig.ask(&format!("{preflight}\n")).await.head().await;
    assert!(redirect.contains("location: /app/?a\n"), "{redirect}");
    for request in [
        format!("{start}\n"),
        format!("{preflight}Content-Length: 1\n\na"),
    ] {
        let _client = rig.ask(&request).await;
        let (_approver, head) = rig.accept().await;
        assert!(
            head.contains("x-auth-request-redirect: http://a.test/app?a\n"),
            "{head}"
        );
    }
}
