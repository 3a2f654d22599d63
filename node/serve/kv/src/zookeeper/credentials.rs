//! The identities of one connection: its address, digests, and Shoal's API tokens as the digest user `token`.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use shoal_auth::authorize;
use shoal_kv::{Caller, Id};
use shoal_serve_core::authentication;
use shoal_serve_core::lease::Lease;
use shoal_serve_core::route::Door;
use shoal_serve_core::state::Api;

use super::hub::Hub;
use crate::{access, limits};

pub(super) struct Credentials {
    pub caller: Caller,
    from: SocketAddr,
    /// Completes when the connection's token is revoked or expires.
    lapse: Option<Pin<Box<dyn Future<Output = ()>>>>,
}

impl Credentials {
    pub fn new(hub: &Hub, from: SocketAddr) -> Credentials {
        let ids = vec![Id {
            scheme: "ip".to_owned(),
            id: from.ip().to_canonical().to_string(),
        }];
        let caller = Caller {
            ids,
            scopes: hub.anonymous.clone(),
            is_super: false,
        };
        Credentials {
            caller,
            from,
            lapse: None,
        }
    }

    /// Returns the new permissions, or `None` if the credential is refused. Any digest password is an identity.
    pub async fn add(&mut self, api: &Arc<Api>, scheme: &str, credential: &[u8]) -> Option<Caller> {
        if scheme == "ip" {
            return Some(self.caller.clone());
        }
        (scheme == "digest" && credential.len() <= limits::ZOOKEEPER_CREDENTIAL_BYTES)
            .then_some(())?;
        let text = String::from_utf8_lossy(credential);
        let (user, password) = text.split_once(':').unwrap_or((&text, ""));
        let hash = STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, credential));
        let id = Id {
            scheme: scheme.to_owned(),
            id: format!("{user}:{hash}"),
        };
        if !self.caller.ids.contains(&id) {
            (self.caller.ids.len() < limits::ZOOKEEPER_IDENTITIES).then_some(())?;
            if user == "token" && api.trust.get().is_some() {
                self.add_token(api, password).await?;
            }
            self.caller.ids.push(id);
        }
        Some(self.caller.clone())
    }

    /// A connection has at most one token.
    async fn add_token(&mut self, api: &Arc<Api>, token: &str) -> Option<()> {
        self.lapse.is_none().then_some(())?;
        let grant = authentication::verify_token(api, token, self.from.ip()).await?;
        access::grant(&mut self.caller, &grant);
        let holder = authorize::Caller {
            principal: grant.principal(),
            from: self.from,
            grant: Some(Arc::new(grant)),
        };
        let lease = Lease::of(api, Door::Node, &holder);
        self.lapse = Some(Box::pin(async move {
            lease.during(std::future::pending::<()>()).await;
        }));
        Some(())
    }

    /// The connection must close when this returns.
    pub async fn lapsed(&mut self) {
        match &mut self.lapse {
            Some(lapse) => lapse.await,
            None => std::future::pending().await,
        }
    }
}
