//! Short runs of the Python suites. They mostly wait, so the test runner schedules them beside other clusters.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::process::said;
use crate::turn::Turn;
use crate::{machine, namespace};

/// Runs `chaos-tests/SUITE/run SHOAL ARGUMENTS`.
fn run(suite: &str, tools: &[&str], arguments: &[&str]) {
    if !namespace::enter() {
        return shoal_testkit::skip("needs root, unshare and ip");
    }
    let mut tools = ["nft", "pgrep", "python3"].iter().chain(tools);
    if !tools.all(|tool| shoal_testkit::require_tool(tool)) {
        return;
    }
    let _turn = Turn::take();
    let script = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join(suite)
        .join("run");
    let output = Command::new(script)
        .arg(machine::shoal())
        .args(arguments)
        .stdin(Stdio::null())
        .output()
        .expect("the script can be started");
    assert!(output.status.success(), "{}", said(&output));
}

#[test]
fn compose_projects_match_the_recorded_results_of_docker() {
    run("docker", &["cc"], &[]);
}

#[test]
fn released_snapshots_and_off_site_backups_are_restored_with_all_their_files() {
    run("compat", &[], &[]);
}

#[test]
fn a_dark_site_heals() {
    run("edge", &["busybox", "curl"], &["heal", "--short"]);
}

#[test]
fn boxes_enroll_deploy_from_git_give_a_shell_and_reboot() {
    run(
        "edge",
        &["busybox", "cc", "curl", "git", "strip"],
        &[
            "box_life",
            "deploy_from_git",
            "open_shell",
            "prune_refusals",
            "prune_protected_route",
            "reboot_under_load",
            "lose_box",
        ],
    );
}

#[test]
fn broken_releases_under_one_tag_roll_back() {
    run(
        "releases",
        &["busybox", "docker-registry"],
        &["pipeline", "--short"],
    );
}

#[test]
fn status_names_a_service_behind_a_firewall() {
    run(
        "releases",
        &[],
        &["faults", "--pairs=0", "--only=task-ports-dropped"],
    );
}
