//! Moves, snapshots, exports and imports a named volume with tokens that have a prefix.

use std::fs;

use super::SecureCluster;
use crate::cluster::said;

const SERVICE: &str = r#"[service."shop/db"]
command = "echo started >> data/log; exec sleep 1000"
volumes = [{ path = "data", source = "files" }]
health = { command = "test -s data/log", interval = "1s" }
snapshots.keep = 1
"#;

/// The subcommands that act on the current data.
const VERBS: [&str; 8] = [
    "snapshot",
    "restore",
    "restore --yes",
    "acknowledge",
    "export",
    "import",
    "move --cancel",
    "move --to a",
];

fn with_teams() -> SecureCluster {
    let cluster = SecureCluster::start(1, 1);
    for team in ["shop", "blog"] {
        let file = format!(
            "--context-file={}",
            cluster.path(&format!("{team}.toml")).display()
        );
        cluster.run(&[
            "token",
            "create",
            team,
            "--role=deployer",
            &format!("--prefix=/{team}"),
            &file,
        ]);
    }
    cluster
}

#[test]
fn a_team_copies_its_own_volumes_and_no_others() {
    let cluster = with_teams();
    let expect = |team: &str, line: &str, wanted: &str| {
        let mut command = cluster.command(&Vec::from_iter(line.split(' ')));
        command.env("SHOAL_CONTEXT", cluster.path(&format!("{team}.toml")));
        let text = said(&command.current_dir(cluster.path("")).output().unwrap());
        assert!(text.contains(wanted), "{line}: {text}");
    };
    let shop = |line: &str, wanted: &str| expect("shop", line, wanted);
    fs::write(cluster.path("db.toml"), SERVICE).unwrap();
    shop("apply --wait --timeout 60 db.toml", "is deployed");
    shop("volumes snapshot shop/db", "is stored on");
    shop("volumes snapshot shop/files", "is stored on");
    let list = cluster.json(&["volumes", "snapshots"]).unwrap();
    assert!(list["snapshots"][1].is_null(), "{list}");
    let [id, other] = ["id", "agent"].map(|key| list["snapshots"][0][key].as_str().unwrap());

    shop(
        &format!("volumes move shop/db --to {other}"),
        "moved /shop/",
    );
    shop("volumes restore shop/db", "are not lost");
    shop("volumes restore-points shop", id);
    shop("volumes restore shop/files --into blog/copy", "may not");
    expect(
        "blog",
        "volumes restore shop/files --into blog/copy",
        "exit status: 1",
    );
    expect("blog", "volumes restore-points -o json", "[]");
    shop(
        "volumes restore shop/files --into shop/copy",
        "no service uses it",
    );
    shop(
        &format!("volumes export shop/db a.tar --snapshot {id}"),
        "exported",
    );
    shop("volumes export shop/db a.tar", "File exists");
    shop("scale --wait shop/db 0", "/shop/db");
    let archive = fs::read(cluster.path("a.tar")).unwrap();
    fs::write(cluster.path("cut.tar"), &archive[..700]).unwrap();
    shop("volumes import shop/db cut.tar", "is incomplete");
    shop("volumes export shop/db", "started\n");
    shop("volumes import shop/db a.tar", "in the trash as");

    for verb in VERBS {
        expect("blog", &format!("volumes {verb} shop/files"), "may not");
    }
    for verb in ["delete-snapshot", "export shop/db --snapshot"] {
        expect("blog", &format!("volumes {verb} {id}"), "does not exist");
    }
    expect("blog", "volumes snapshots -o json", "[]");
    expect("blog", "volumes moves -o json", "[]");
    shop("stop --wait shop/db", "/shop/db");
    shop("volumes remove shop/files", "trash");
    let delete = format!("volumes delete-snapshot {id}");
    shop(&delete, "the only copy");
    shop(&format!("{delete} --discard-data"), "deleted snapshot");
    cluster.end();
}
