//! `exec -u`, `cp` and `run --rm` in a container, with and without the permission to be root in it.

use std::fs::{self, File};

use super::SecureCluster;
use crate::cluster::said;
use crate::images::save;

const SERVICE: &str = r#"[service."shop/web"]
image = { name = "app", docker_rules = true, confined = true }
user = "1000:1000"
network = "none"
env = { WORD = "hello", PATH = "/bin" }
volumes = [{ path = "/data", source = "files" }]
update.watch = "0s"

[service."shop/tool"]
image = { name = "app", docker_rules = true, confined = true }
network = "none"
env = { PATH = "/bin" }
volumes = [{ path = "/data", source = "files" }]
"#;
const IDS: &str =
    "while read a b c; do case $a in [UG]id:) printf $b/;; esac; done </proc/self/status";

#[test]
fn exec_cp_and_one_off_commands_keep_to_the_permissions_of_a_token() {
    if !rustix::process::getuid().is_root() {
        return shoal_testkit::skip("images need root");
    }
    if !shoal_testkit::require_tool("ip") {
        return;
    }
    let cluster = SecureCluster::start(1, 0);
    for (name, grant) in [("ci", None), ("ops", Some("--allow-container-root"))] {
        let file = format!("--context-file={}.toml", cluster.path(name).display());
        let mut words = vec!["token", "create", name, "--role=deployer", file.as_str()];
        words.extend(grant);
        cluster.run(&words);
    }
    cluster.run(&["image", "load", &save(&cluster.path("image"), "1")]);
    fs::write(cluster.path("web.toml"), SERVICE).unwrap();
    // A line is a token's name, the arguments, and optionally ` -- ` and a shell script.
    let expect = |line: &str, code: i32, wanted: &str| {
        let mut parts = line.split(" -- ");
        let mut words = Vec::from_iter(parts.next().unwrap().split(' '));
        words.extend(parts.flat_map(|script| ["--", "/bin/sh", "-c", script]));
        let mut command = cluster.command(&words[1..]);
        command.env("SHOAL_CONTEXT", cluster.path(&format!("{}.toml", words[0])));
        command.stdin(File::open(cluster.path("web.toml")).unwrap());
        let output = command.current_dir(cluster.path("")).output().unwrap();
        let text = said(&output);
        assert_eq!(output.status.code(), Some(code), "{line}: {text}");
        assert!(text.contains(wanted), "{line}: {text}");
    };
    expect("ops apply --wait --timeout 60 web.toml", 0, "");
    expect("ci exec shop/web -- true", 0, "add -i");
    expect(&format!("ci exec shop/web -- {IDS}"), 0, "'1000/1000/'");
    expect(&format!("ops exec -u 7:8 shop/web -- {IDS}"), 0, "'7/8/'");
    let refusal = "may not run or manage";
    expect("ci exec -u root shop/web -- true", 125, refusal);
    expect("ops exec -u 0:0 shop/web -- true", 125, "image.non_root");
    expect("ci cp -u root shop/web:/data stolen", 1, refusal);
    expect("ci run --user root --rm shop/web -- true", 125, refusal);
    expect("ci run --user 00:0 --rm shop/web -- true", 125, "root");
    expect(
        &format!("ops run --user 0:0 --rm shop/web -- {IDS}"),
        0,
        "'0/0/'",
    );

    let text = "copied\n".repeat(200_000);
    fs::create_dir_all(cluster.path("tree/deep")).unwrap();
    fs::write(cluster.path("tree/deep/file"), &text).unwrap();
    expect("ops cp -u 0:0 tree shop/tool:/data", 0, "");
    expect("ops cp -u 0:0 tree/deep/file shop/tool:/data/one", 0, "");
    expect("ci cp shop/web:0:/data/tree back", 0, "");
    expect("ci cp shop/web:/data/one back", 0, "");
    for file in ["back/deep/file", "back/one"] {
        assert!(fs::read_to_string(cluster.path(file)).unwrap() == text);
    }
    expect("ci cp shop/web:/absent back", 1, "cannot copy");

    cluster.run(&["image", "load", &save(&cluster.path("newer"), "2")]);
    let line = "ci run --rm shop/web -- read a </data/one; echo $a $WORD $VERSION; exit 3";
    expect(line, 3, "'copied hello 1'");
    assert!(!cluster.run(&["jobs"]).contains("shop_web"));
    cluster.end();
}

#[test]
fn a_team_names_only_its_own_loaded_images_and_those_of_an_admin() {
    if !rustix::process::getuid().is_root() {
        return shoal_testkit::skip("images need root");
    }
    let cluster = SecureCluster::start(1, 0);
    let context = |team: &str| cluster.path(&format!("{team}.toml"));
    for team in ["a", "b"] {
        let file = format!("--context-file={}", context(team).display());
        let prefix = format!("--prefix=/{team}");
        cluster.run(&["token", "create", team, "--role=deployer", &prefix, &file]);
    }
    let run = |team: &str, words: &[&str]| {
        let mut command = cluster.command(words);
        command.env("SHOAL_CONTEXT", context(team));
        command.output().unwrap()
    };
    let load = ["image", "load", &save(&cluster.path("image"), "1")];
    assert!(run("a", &load).status.success());
    let list = cluster.run(&["image", "list", "-o", "json"]);
    let image = list
        .split('"')
        .find(|it| it.starts_with("shoal.internal/"))
        .unwrap();
    let apply = |team: &str, kind: &str| {
        let table = match kind {
            "service" => format!("[service.\"/{team}/web\"]\ninstances = 0"),
            _ => format!("[job.{team}_work]\nschedule = \"0 0 1 1 *\""),
        };
        let file = cluster.path("app.toml");
        fs::write(
            &file,
            format!("{table}\nimage = \"{image}\"\nuser = \"1000\"\n"),
        )
        .unwrap();
        run(team, &["apply", file.to_str().unwrap()])
    };
    for refused in [
        apply("b", "service"),
        apply("b", "job"),
        run("b", &["run", "--image", image, "--", "true"]),
    ] {
        let text = said(&refused);
        assert!(text.contains("may not use the image"), "{text}");
    }
    assert!(apply("a", "service").status.success());
    cluster.run(&load);
    assert!(apply("b", "service").status.success());
    cluster.end();
}
