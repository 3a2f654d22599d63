//! The examples of the commands that manage machines.

/// A command, and what its help shows.
pub(super) const EXAMPLES: &[(&[&str], &[&str])] = &[
    (
        &["cluster", "approve"],
        &[
            "shoal cluster approve",
            "shoal cluster approve 3f2a-9c41-07be-d5e8-6a10-c4f7 --site shop-17 --name shop-17-a",
            "shoal cluster approve 3f2a-9c41-07be-d5e8-6a10-c4f7 --replace shop-17-a",
        ],
    ),
    (
        &["maintenance", "reboot"],
        &[
            "shoal maintenance reboot --wait shop-17",
            "shoal maintenance reboot --all --run-command --if-required --parallel 10",
            "shoal maintenance reboot --resume",
        ],
    ),
];
