//! The examples of the subcommands of `shoal backup`.

/// A command, and what its help shows.
pub(super) const EXAMPLES: &[(&[&str], &[&str])] = &[
    (
        &["backup", "set"],
        &["shoal backup set s3:https://s3.example.com/backups --every 6h --keep 28"],
    ),
    (&["backup", "unset"], &["shoal backup unset"]),
    (&["backup", "status"], &["shoal backup status"]),
    (&["backup", "run"], &["shoal backup run"]),
    (&["backup", "verify"], &["shoal backup verify"]),
    (&["backup", "pause"], &["shoal backup pause"]),
    (&["backup", "resume"], &["shoal backup resume"]),
    (
        &["backup", "restore"],
        &[
            "shoal backup restore",
            "shoal backup restore /shop/db --skip 1",
            "shoal backup restore /shop/db --at 2h --replace",
            "shoal backup restore --rehearse",
        ],
    ),
];
