//! Power cuts. The agent's directory is ext4 on a loop device, and a copy of the backing file lacks all unsynced writes.

use shoal_agent_shell::settings::isolation::Isolator;
use shoal_api::container::Setting;
use shoal_api::layer::KeptLayer;
use shoal_api::policy::{Offline, RestartPolicy, Restarts};
use shoal_api::service::Backoff;
use shoal_api::site::SiteTask;
use shoal_api::task::{Demand, Uri};
use shoal_api::{Image, ServiceId, Timestamp};

use super::isolation::{isolated, launch, until};
use super::*;

/// An agent's home with a disk of its own, and the directory that its tasks fetch from.
struct Machine(Home, tempfile::TempDir);

impl Machine {
    fn new() -> Option<Machine> {
        let home = isolated(&[Isolator::Images])?;
        if !Path::new("/dev/loop-control").exists() {
            shoal_testkit::skip("needs loop devices");
            return None;
        }
        let is_ready =
            shoal_testkit::require_tool("mkfs.ext4") && shoal_testkit::in_own_mount_namespace();
        is_ready.then(|| {
            Machine::mount(
                home,
                "truncate -s 4G disk; mkfs.ext4 -q -J size=4 -N 8192 disk",
            )
        })
    }

    fn mount(mut home: Home, create_disk: &str) -> Machine {
        images::provide(&mut home);
        // The image's user reads fetched files, and may have no access to `TMPDIR`.
        let machine = Machine(home, tempfile::tempdir_in("/tmp").unwrap());
        machine.script(create_disk);
        machine.script("mkdir agent; mount -o loop,commit=600,noinit_itable disk agent");
        machine
    }

    fn script(&self, script: &str) {
        host_script(&format!("cd {}; {script}", self.0.dir.path().display()));
    }

    /// The machine after a power cut at this moment, with another boot id and without a source of images.
    fn cut(&self, life: Life) -> Machine {
        let home = isolated(&[Isolator::Images]).unwrap();
        life.crash();
        // A copy during which the kernel wrote to the disk has no state that a power cut could leave.
        let copy = format!(
            "disk={}/disk; written() {{ stat -c %.9Y $disk; }}
            until before=$(written); sleep 0.02; cp $disk .; [ $before = $(written) ]; do :; done",
            self.0.dir.path().display()
        );
        let next = Machine::mount(home, &copy);
        next.script(
            "rm shop.tar; echo 12 > boot; mount --bind boot /proc/sys/kernel/random/boot_id",
        );
        next
    }

    /// Launches a service that prints the file `0` of an archive of `files` files, and waits for `updates` updates.
    fn deploy(&self, files: usize, more: &[Demand], updates: usize) -> Life {
        self.deploy_with("echo read $(cat $MESOS_SANDBOX/d/0)", files, more, updates)
    }

    fn deploy_with(&self, line: &str, files: usize, more: &[Demand], updates: usize) -> Life {
        self.script(&format!(
            "cd {}; mkdir d; for n in $(seq 0 {}); do echo whole > d/$n; done; tar cf d.tar d; chmod a+rX . d.tar", self.1.path().display(),
            files - 1
        ));
        let uri = Uri {
            value: Arc::from(self.1.path().join("d.tar").to_str().unwrap()),
            file: Arc::from("d.tar"),
            executable: false,
            extract: true,
        };
        let policy = RestartPolicy {
            restarts: Restarts {
                offline: Offline::Restart,
                ..Restarts::default()
            },
            backoff: Backoff {
                first: Duration::ZERO,
                factor: 1000,
                most: Duration::ZERO,
            },
        };
        let demands = [
            &[Demand::Uris(vec![uri]), Demand::Restart(Arc::new(policy))],
            more,
        ]
        .concat();
        let mut life = Life::start(&self.0, 1);
        let mut session = life.session();
        let line = shell(&format!("{line}; exec sleep 1000"));
        launch(&life, &mut session, &key("t", 1), line, &demands);
        let updates = life.updates(&mut session, updates);
        assert!(
            updates.iter().all(|one| !one.state.is_terminal()),
            "{updates:?}"
        );
        life
    }

    fn sandbox_file(&self, name: &str) -> PathBuf {
        self.0.runs("t").join("latest").join(name)
    }

    /// Starts the agent without a master.
    fn assert_restarts_whole(&self) {
        let stdout = self.sandbox_file("stdout");
        fs::write(&stdout, "").unwrap();
        let _life = Life::start(&self.0, 2);
        let printed = || fs::read_to_string(&stdout).unwrap_or_default();
        until("the service has restarted", || !printed().is_empty());
        assert_eq!(printed(), "read whole\n");
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        let _absent = rustix::mount::unmount(self.0.data(), rustix::mount::UnmountFlags::DETACH);
    }
}

#[test]
fn a_service_restarts_with_its_image_and_its_fetched_files() {
    let Some(machine) = Machine::new() else {
        return;
    };
    let life = machine.deploy(1, &[Demand::Image(Image::named("shop:1"))], 2);
    fs::remove_file(machine.1.path().join("d.tar")).unwrap();
    machine.cut(life).assert_restarts_whole();
}

#[test]
fn a_kept_layer_has_what_its_container_synced() {
    let Some(machine) = Machine::new() else {
        return;
    };
    let layer = KeptLayer {
        index: 0,
        config: 1,
        predecessor: None,
        carry: None,
    };
    let demands = [
        Demand::Image(Image::named("shop:1")),
        Demand::Container(vec![Setting::KeptLayer(Box::new(layer))]),
    ];
    let line = "[ -e $MESOS_SANDBOX/second ] || { echo whole > /tmp/f; sync /tmp/f /tmp; }; echo read $(cat /tmp/f)";
    let life = machine.deploy_with(line, 1, &demands, 2);
    until("the file is synced", || {
        fs::read(machine.sandbox_file("stdout")).is_ok_and(|it| !it.is_empty())
    });
    let next = machine.cut(life);
    fs::write(next.sandbox_file("second"), "").unwrap();
    next.assert_restarts_whole();
}

#[test]
fn a_ready_standby_has_all_files_of_a_large_archive() {
    let Some(machine) = Machine::new() else {
        return;
    };
    let standby = SiteTask {
        service: ServiceId::new("/t").unwrap(),
        configured: Timestamp::from_nanos(0),
        is_standby: true,
        ports: Vec::new(),
        ready_statuses: Vec::new(),
    };
    let files = shoal_durable::limits::SYNCED_ENTRIES + 1;
    let next = machine.cut(machine.deploy(files, &[Demand::SiteTask(Arc::new(standby))], 2));
    for number in 0..files {
        assert_eq!(
            fs::read(next.sandbox_file(&format!("d/{number}"))).unwrap(),
            b"whole\n"
        );
    }
}

#[test]
fn files_that_an_older_release_lost_are_fetched_again() {
    let Some(machine) = Machine::new() else {
        return;
    };
    let next = machine.cut(machine.deploy(1, &[], 2));
    let runs = next.0.runs("t").display().to_string();
    next.script(&format!(
        "cd {runs}; rm *.synced; : > latest/d.tar; : > latest/d/0"
    ));
    next.assert_restarts_whole();
    next.script(&format!("test -f {runs}/*.damaged/d.tar"));
}
