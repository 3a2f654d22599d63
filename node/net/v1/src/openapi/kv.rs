//! The operations of the coordination store.

use super::Operation;
use crate::kv::{KvDelete, KvImport, KvList, KvOpen, KvPut, KvSession, KvSessionKey, KvWritten};
use crate::kv_access::{KvAclChange, KvAclChanged, KvUser, KvUserList, NewKvUser};

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::get("kv", "Read or watch nodes")
            .query::<String>("path", "The absolute path of the top node. Default: `/`.")
            .query::<u32>("depth", "Levels of descendants to include. Default: 0.")
            .query::<bool>("values", "Include the values. Default: true.")
            .query::<u32>("offset", "The `next` of the previous page.")
            .query::<i64>(
                "unchanged",
                "Wait up to 20 seconds while `revision` has this value.",
            )
            .returns::<KvList>(),
        Operation::post("kv/put", "Set a value")
            .takes::<KvPut>()
            .returns::<KvWritten>(),
        Operation::post("kv/delete", "Delete a node")
            .takes::<KvDelete>()
            .responds_raw(204, ""),
        Operation::post("kv/import", "Import nodes of ZooKeeper")
            .takes::<KvImport>()
            .responds_raw(204, ""),
        Operation::post("kv/acl", "Change ACLs")
            .takes::<KvAclChange>()
            .returns::<KvAclChanged>(),
        Operation::get("kv/users", "List SASL users").returns::<KvUserList>(),
        Operation::post("kv/users/{user}/create", "Create a SASL user")
            .takes::<NewKvUser>()
            .returns::<KvUser>(),
        Operation::post("kv/users/{user}/revoke", "Revoke a SASL user").returns::<KvUser>(),
        Operation::post("kv/sessions/open", "Open a session")
            .takes::<KvOpen>()
            .returns::<KvSession>(),
        Operation::post("kv/sessions/renew", "Renew a session")
            .takes::<KvSessionKey>()
            .responds_raw(204, ""),
        Operation::post("kv/sessions/close", "Close a session")
            .takes::<KvSessionKey>()
            .responds_raw(204, ""),
    ]
}
