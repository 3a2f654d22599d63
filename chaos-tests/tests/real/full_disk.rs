//! A master and an agent reboot with a full disk.

use std::fs::{self, File};
use std::io::Write as _;
use std::path::PathBuf;
use std::process::Command;

use crate::nodes::{AGENT, Nodes, SOON};
use crate::status::until_conditions;
use crate::wait::{check, until};

/// A small file system, unmounted when it is dropped.
struct Disk(PathBuf);

impl Disk {
    fn mount(directory: PathBuf) -> Option<Disk> {
        fs::create_dir(&directory).unwrap();
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", "size=128m,mode=755", "disk"]);
        let output = mount.arg(&directory).output().ok()?;
        output.status.success().then(|| Disk(directory))
    }

    /// Takes all free space with a file that is not Shoal's.
    fn fill(&self) {
        let file = File::options()
            .create(true)
            .append(true)
            .open(self.0.join("filler"));
        let mut file = file.unwrap();
        while file.write_all(&[1; 4096]).is_ok() {}
    }

    fn free(&self) {
        fs::remove_file(self.0.join("filler")).unwrap();
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

#[test]
fn nodes_start_on_a_full_disk_and_run_their_tasks() {
    let mut nodes = Nodes::new();
    let disks = ["m1", "a1"].map(|name| Disk::mount(nodes.path(name)));
    let [Some(master), Some(agent)] = disks else {
        nodes.end_without_quorum();
        return shoal_testkit::skip("needs the right to mount a tmpfs");
    };
    // The disk is too small for scheduled backups.
    nodes.start(
        "m1",
        &[
            "--roles=master",
            "--bootstrap-expect=1",
            "--backup-interval=0secs",
        ],
    );
    nodes.start("a1", AGENT);
    nodes.until_usable("m1", 1);
    let (spec, starts) = (nodes.path("db.toml"), nodes.path("starts"));
    let text = format!(
        r#"[service.db]
        command = "test -s data/rows || echo $$ > data/rows; cat data/rows >> {}; exec sleep 600"
        volumes = [{{ path = "data", size = "1MiB" }}]
        update = {{ watch = "0s" }}"#,
        starts.display()
    );
    fs::write(&spec, text).unwrap();
    nodes.run("m1", &["apply", "--wait", spec.to_str().unwrap()]);
    let until_started = |count: usize| {
        until(&format!("the task has started {count} times"), SOON, || {
            let text = fs::read_to_string(&starts).unwrap_or_default();
            check(text.lines().count() >= count, || text.clone())?;
            Ok(text)
        })
    };
    let rows = until_started(1);

    nodes.power_off("a1");
    agent.fill();
    nodes.again("a1");
    assert_eq!(until_started(2), rows.repeat(2), "the volume is kept");
    agent.free();

    nodes.power_off("m1");
    master.fill();
    nodes.again("m1");
    until("the master answers", SOON, || nodes.json("m1", &["status"]));
    master.free();
    until_conditions(&nodes, &[]);
    assert_eq!(until_started(2), rows.repeat(2), "the task kept running");
    nodes.power_off("a1");
    drop((master, agent));
    nodes.end();
}
