//! Authorizes the requests below `/shoal/v1/kv`, and turns those that write into transactions.

use std::sync::Arc;

use bytes::Bytes;
use http::{Method, Request, StatusCode};
use hyper::body::Incoming;
use serde::de::DeserializeOwned;
use shoal_auth::authorize::{self, Action, List, Object};
use shoal_http::body;
use shoal_http::bounds::Bounds;
use shoal_http::reply::{self, Reply};
use shoal_kv::{Caller, Kind, Mode, Operation, Stat, Write};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::page;
use shoal_serve_core::route::kv::KvRoute;
use shoal_serve_core::state::Api;
use shoal_v1::kv::{KvDelete, KvImport, KvNode, KvPut, KvValue, KvWritten};

use crate::store::{self, Served, invalid};
use crate::users::Users;
use crate::{access, acls, listing, sessions};

/// Answers a request.
pub async fn answer(
    api: &Arc<Api>,
    caller: &authorize::Caller,
    master: &Mailbox,
    route: KvRoute,
    request: Request<Incoming>,
) -> Reply {
    let served = async {
        let users = || Users::of(api, caller, master);
        let caller = permissions(api, caller)?;
        let is_read = request.method() == Method::GET || request.method() == Method::HEAD;
        match route {
            KvRoute::List if is_read => {
                return listing::answer(api, master, caller, request.uri().query()).await;
            }
            KvRoute::Users if is_read => return users()?.list().await,
            KvRoute::List | KvRoute::Users => return Ok(reply::method_not_allowed("GET")),
            _ if request.method() != Method::POST => return Ok(reply::method_not_allowed("POST")),
            KvRoute::Put => return put(master, caller, json(request).await?).await,
            KvRoute::Open => return sessions::open(master, caller, json(request).await?).await,
            KvRoute::Acl => return acls::change(api, master, caller, json(request).await?).await,
            KvRoute::CreateUser(name) => return users()?.create(&name, json(request).await?).await,
            KvRoute::RevokeUser(name) => return users()?.revoke(&name).await,
            KvRoute::Delete => delete(master, caller, json(request).await?).await?,
            KvRoute::Import => import(master, caller, json(request).await?).await?,
            KvRoute::Renew => sessions::renew(master, json(request).await?).await?,
            KvRoute::Close => sessions::close(master, json(request).await?).await?,
        }
        Ok(reply::empty(StatusCode::NO_CONTENT))
    };
    served.await.unwrap_or_else(|refusal: Box<Reply>| *refusal)
}

/// A caller without a token needs the ACL `administer_cluster`, and then has all permissions.
fn permissions(api: &Api, caller: &authorize::Caller) -> Served<Caller> {
    let mut permitted = Caller::default();
    match &caller.grant {
        Some(grant) => access::grant(&mut permitted, grant),
        None => {
            let allowed = api.policy.authorize(
                caller,
                Action::Ruled(List::AdministerCluster),
                Object::Named("kv"),
            );
            allowed.map_err(|denied| reply::forbidden(&denied))?;
            permitted.is_super = true;
        }
    }
    let id = caller
        .principal
        .as_ref()
        .map_or(caller.from.ip().to_string(), ToString::to_string);
    permitted.ids.push(shoal_kv::Id::new("http", id));
    Ok(permitted)
}

async fn json<T: DeserializeOwned>(request: Request<Incoming>) -> Served<T> {
    let (parts, incoming) = request.into_parts();
    page::refuse_form(&parts.headers)?;
    let bytes = body::read_text(Bounds::DOCUMENT, &parts.headers, incoming).await;
    let bytes = bytes.map_err(|error| reply::problem(error.status(), error.to_string(), "", ""))?;
    serde_json::from_slice(&bytes)
        .map_err(|error| invalid(format!("invalid request: {}", reply::excerpt(&error))))
}

fn data(value: Option<&KvValue>) -> Served<Option<Bytes>> {
    let bytes = value.map(|value| {
        value
            .bytes()
            .ok_or_else(|| invalid("the value is not valid Base64"))
    });
    Ok(bytes.transpose()?.map(Bytes::from))
}

async fn put(master: &Mailbox, caller: Caller, put: KvPut) -> Served {
    let kind = match (put.if_version, put.if_absent || put.session.is_some()) {
        (Some(_), true) => return Err(invalid("`if_version` excludes `if_absent` and `session`")),
        (Some(_), false) => Kind::SetData,
        (None, true) => Kind::Create,
        (None, false) => Kind::Put,
    };
    let (session, epoch, mode) = match &put.session {
        Some(key) => sessions::find(master, key)
            .await
            .map(|it| (it.session, it.epoch, Mode::Ephemeral))?,
        None => (0, 0, Mode::Persistent),
    };
    let data = data(put.value.as_ref())?;
    if data
        .as_ref()
        .is_some_and(|it| it.len() > shoal_kv::limits::VALUE_BYTES)
    {
        return Err(store::refusal(
            &format!("write {}", put.path),
            shoal_kv::Error::BadArguments,
        ));
    }
    let operation = Operation {
        data,
        version: put.if_version,
        mode: mode.into(),
        inherits_acl: true,
        ..Operation::new(kind, &put.path)
    };
    let write = Write::of(
        caller,
        vec![Operation::new(Kind::CreateParents, put.path), operation],
    );
    let stat = store::write(
        master,
        "write",
        Write {
            session,
            epoch,
            ..write
        },
    )
    .await?
    .stat;
    Ok(reply::json(
        StatusCode::OK,
        &KvWritten {
            version: stat.version,
            zxid: stat.mzxid,
        },
    ))
}

async fn delete(master: &Mailbox, caller: Caller, delete: KvDelete) -> Served<()> {
    let below = delete
        .recursive
        .then(|| Operation::new(Kind::DeleteBelow, &delete.path));
    let own = Operation {
        version: delete.if_version,
        ..Operation::new(Kind::Delete, delete.path)
    };
    let write = Write::of(caller, below.into_iter().chain([own]).collect());
    store::write(master, "delete", write).await.map(drop)
}

async fn import(master: &Mailbox, caller: Caller, import: KvImport) -> Served<()> {
    let operation = |node: KvNode| {
        let stat = Stat {
            czxid: node.created_zxid,
            mzxid: node.modified_zxid,
            pzxid: node.children_zxid,
            ctime: node.created_ms,
            mtime: node.modified_ms,
            version: node.version,
            aversion: node.acl_version,
            // The store derives the next sequence number from `cversion` and `children`.
            cversion: node.sequence,
            children: node.sequence,
            ..Stat::default()
        };
        let acl = node.acl.iter().map(acls::stored);
        Ok(Operation {
            data: data(node.value.as_ref())?,
            acl: acl.collect(),
            stat: Some(Box::new(stat)),
            ..Operation::new(Kind::Import, node.path)
        })
    };
    let operations = import
        .nodes
        .into_iter()
        .map(operation)
        .collect::<Served<_>>()?;
    let write = Write {
        source_zxid: import.zxid,
        ..Write::of(caller, operations)
    };
    store::write(master, "import", write).await.map(drop)
}
