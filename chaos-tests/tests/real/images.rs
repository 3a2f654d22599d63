//! Runs and services in container images, from a registry that serves a directory.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use rustix::fs::StatVfsMountFlags;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::process;

/// Serves each file by the last segment of its URL. Returns the server's address.
fn serve(folder: PathBuf) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = listener.local_addr().expect("a listener has an address");
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let mut lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let asked = lines.next().unwrap_or_default();
            let _headers = lines.find(String::is_empty);
            let path = asked.split(' ').nth(1).unwrap_or_default();
            let name = path.rsplit('/').next().unwrap_or_default();
            let (status, body) = match fs::read(folder.join(name)) {
                Ok(body) => ("200 OK", body),
                Err(_) => ("404 Not Found", Vec::new()),
            };
            let head = format!(
                "HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n",
                body.len()
            );
            // The client reports a missing response.
            let _broken = (&stream).write_all(&[head.as_bytes(), &body].concat());
        }
    });
    address.to_string()
}

/// Writes a blob to a directory, and returns its descriptor for a manifest.
fn add(folder: &Path, bytes: &[u8]) -> Value {
    let file = folder.join("new");
    fs::write(&file, bytes).expect("a file can be written");
    let sum = Command::new("sha256sum").arg(&file).output();
    let sum = String::from_utf8(sum.expect("a file has a sum").stdout).expect("it is text");
    let digest = format!("sha256:{}", sum.split(' ').next().unwrap_or_default());
    fs::rename(file, folder.join(&digest)).expect("a file can be renamed");
    json!({ "digest": digest, "size": bytes.len() })
}

/// The image contains only this machine's shell.
pub fn a_run_has_the_files_of_its_image(cluster: &Cluster) {
    if !rustix::process::getuid().is_root() {
        return shoal_testkit::skip("the check of images needs root");
    }
    let folder = cluster.scratch("registry");
    fs::create_dir(&folder).expect("a folder can be made");
    let pack = "tar -chf - -C / bin/sh $(ldd /bin/sh | grep -o '/[^ ]*' | cut -c2-)";
    let layer = Command::new("sh").args(["-c", pack]).output();
    let layer = add(&folder, &layer.expect("a shell can be packed").stdout);
    let config = json!({
        "config": { "Env": ["FROM=image"], "Entrypoint": ["/bin/sh", "-c"] },
        "rootfs": { "type": "layers", "diff_ids": [layer["digest"]] },
    });
    let config = add(&folder, config.to_string().as_bytes());
    let manifest = json!({ "schemaVersion": 2, "config": config, "layers": [layer] });
    fs::write(folder.join("1"), manifest.to_string()).expect("a file can be written");
    let image = format!("{}/app:1", serve(folder));
    let line = "echo from $FROM && test ! -e /etc/passwd";
    let said = cluster.run(&["run", "--image", &image, "--", line]);
    assert_eq!(said, "from image\n");
    no_task_writes_to_its_keeper(cluster);
}

/// Root in a container can reach the keeper's binary, which the whole node runs.
fn no_task_writes_to_its_keeper(cluster: &Cluster) {
    let all = process::in_folder(&cluster.data()).into_iter();
    let keepers: Vec<_> = all
        .filter(|(_, line)| line.starts_with("shoal keeper "))
        .collect();
    assert!(!keepers.is_empty());
    for (keeper, line) in keepers {
        let program = rustix::fs::statvfs(format!("/proc/{}/exe", keeper.0));
        let flags = program.expect("a keeper has a program").f_flag;
        assert!(flags.contains(StatVfsMountFlags::RDONLY), "{line}");
    }
}

/// Writes `app:latest` as `docker save` does. The image has a shell, `sleep`, `tar`, and the variable `VERSION`.
pub fn save(directory: &Path, version: &str) -> String {
    fs::create_dir(directory).unwrap();
    let shell = |line| {
        Command::new("sh")
            .args(["-c", line])
            .current_dir(directory)
            .output()
            .unwrap()
            .stdout
    };
    let layer = add(
        directory,
        &shell(
            "tar -chf - -C / bin/sh bin/sleep bin/tar $(ldd /bin/sh /bin/tar | grep -o '/[^ ]* ' | cut -c2- | sort -u)",
        ),
    );
    let config = json!({
        "os": "linux",
        "architecture": if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" },
        "config": { "Env": [format!("VERSION={version}")], "Cmd": ["/bin/sleep", "1000"] },
        "rootfs": { "diff_ids": [layer["digest"]] },
    });
    let config = add(directory, config.to_string().as_bytes());
    let manifest = json!([{ "Config": config["digest"], "RepoTags": ["app:latest"], "Layers": [layer["digest"]] }]);
    fs::write(directory.join("manifest.json"), manifest.to_string()).unwrap();
    shell("tar -cf app.tar *");
    directory.join("app.tar").display().to_string()
}

#[test]
fn a_loaded_image_reaches_every_agent_and_a_reloaded_tag_is_an_update() {
    if !rustix::process::getuid().is_root() {
        return shoal_testkit::skip("images need root");
    }
    // Two agents store the image at once, and the third when it needs it.
    let cluster = Cluster::start(1, 3);
    let file = cluster.scratch("app.toml").display().to_string();
    fs::write(
        &file,
        "service.app = { image = 'app', instances = 'all', update.watch = '0s' }",
    )
    .unwrap();
    let versions = || {
        ["app:0", "app:1", "app:2"]
            .map(|it| cluster.run(&["exec", it, "--", "/bin/sh", "-c", "printf $VERSION"]))
    };
    for version in ["1", "2"] {
        cluster.run(&["image", "load", &save(&cluster.scratch(version), version)]);
        cluster.run(&["apply", "--wait", &file]);
        assert_eq!(versions(), [version; 3]);
    }
    assert!(cluster.run(&["apply", &file]).contains("unchanged"));
    assert!(!cluster.output(&["image", "remove", "app"]).status.success());
    cluster.run(&["rollback", "--wait", "app"]);
    assert_eq!(versions(), ["1"; 3]);
    cluster.run(&["stop", "--wait", "app"]);
    assert_eq!(cluster.run(&["image", "remove", "app"]).lines().count(), 2);
    cluster.end();
}

/// Checks the first process of a service, and a command that enters it.
fn is_confined(cluster: &Cluster, service: &str) {
    for process in ["1", "self"] {
        let line = format!("while read line; do echo $line; done < /proc/{process}/status");
        let status = cluster.run(&["exec", service, "--", "/bin/sh", "-c", &line]);
        for expected in [
            "CapEff: 00000000a80425fb",
            "CapBnd: 00000000a80425fb",
            "Seccomp: 2",
        ] {
            assert!(status.contains(expected), "{status}");
        }
    }
}

/// Each run of `seed` appends to a file that exists in `./data` before the first apply.
const COMPOSE: &str = r#"
name: shop
x-app: &app { image: app, network_mode: none, volumes: ["./data:/data", "./www:/www:ro", /cache] }
services:
  seed:
    <<: *app
    command: /bin/sh -c "printf ,${WORD} >> /data/log"
  web:
    <<: *app
    restart: always
    depends_on: { seed: { condition: service_completed_successfully } }
"#;

#[test]
fn a_compose_project_brings_its_data_and_runs_a_one_shot_service_once() {
    if !rustix::process::getuid().is_root() {
        return shoal_testkit::skip("images need root");
    }
    if !shoal_testkit::require_tool("ip") {
        return;
    }
    let cluster = Cluster::start(1, 1);
    let project = cluster.scratch("shop");
    cluster.run(&["image", "load", &save(&project, "1")]);
    fs::create_dir(project.join("data")).unwrap();
    // The empty directory makes it a bundle.
    fs::create_dir_all(project.join("www/empty")).unwrap();
    for (name, text) in [
        ("compose.yaml", COMPOSE),
        (".env", "WORD=seeded"),
        ("data/log", "local"),
        ("data/conf", "1"),
        ("www/page", "a"),
    ] {
        fs::write(project.join(name), text).unwrap();
    }
    let file = project.join("compose.yaml").display().to_string();
    let apply = || {
        cluster.run(&["apply", "--wait", &file]);
        cluster.run(&[
            "exec",
            "shop/web",
            "--",
            "/bin/sh",
            "-c",
            "for f in /data/log /data/conf /www/page; do read line < $f; printf $line/; done",
        ])
    };
    assert_eq!([apply(), apply()], ["local,seeded/1/a/"; 2]);
    is_confined(&cluster, "shop/web");
    for (name, text) in [("data/log", "edit"), ("data/conf", "2"), ("www/page", "b")] {
        fs::write(project.join(name), text).unwrap();
    }
    let refused = cluster.output(&["apply", &file]);
    assert!(!refused.status.success());
    assert!(String::from_utf8_lossy(&refused.stderr).contains("data/log"));
    fs::write(project.join("data/log"), "local").unwrap();
    let refused = cluster.output(&["scale", "shop/web", "2"]);
    assert!(String::from_utf8_lossy(&refused.stderr).contains("cannot share an anonymous volume"));
    fs::write(&file, COMPOSE.replace("  web:", "  front:")).unwrap();
    let refused = cluster.output(&["apply", &file]);
    assert!(!refused.status.success());
    assert!(String::from_utf8_lossy(&refused.stderr).contains("add --remove-orphans"));
    fs::write(&file, COMPOSE).unwrap();
    cluster.run(&["stop", "--wait", "shop"]);
    assert_eq!(apply(), "local,seeded,seeded/2/b/");
    cluster.end();
}
