//! The examples of `shoal kv`.

/// A command, and what its help shows.
pub(super) const EXAMPLES: &[(&[&str], &[&str])] = &[
    (&["kv", "get"], &["shoal kv get /shop/mode"]),
    (
        &["kv", "put"],
        &[
            "shoal kv put /shop/mode live",
            "shoal kv put /shop/mode off --if-version 3",
        ],
    ),
    (&["kv", "list"], &["shoal kv list /shop --recursive"]),
    (&["kv", "delete"], &["shoal kv delete /shop --recursive"]),
    (&["kv", "watch"], &["shoal kv watch /shop --recursive"]),
    (&["kv", "acl", "get"], &["shoal kv acl get /db --recursive"]),
    (
        &["kv", "acl", "set"],
        &["shoal kv acl set /kafka sasl:kafka:cdrwa,world:anyone:r --recursive"],
    ),
    (
        &["kv", "acl", "grant"],
        &["shoal kv acl grant /db digest:token:backup@/db:r --recursive"],
    ),
    (
        &["kv", "acl", "revoke"],
        &["shoal kv acl revoke /db world:anyone --recursive --dry-run"],
    ),
    (
        &["kv", "acl", "replace"],
        &["shoal kv acl replace /db digest:token:HASH digest:token:db@/db --recursive"],
    ),
    (
        &["kv", "user", "create"],
        &["shoal kv user create kafka --role deployer --prefix /kafka"],
    ),
    (&["kv", "user", "list"], &["shoal kv user list"]),
    (&["kv", "user", "revoke"], &["shoal kv user revoke kafka"]),
];
