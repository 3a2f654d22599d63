//! `shoal dev --demo`, used as its own output suggests.

use super::*;

#[test]
fn the_demo_serves_http_and_runs_its_job() {
    let dev = Cluster::with_flags(&["--demo"]);
    assert_eq!(dev.nodes().len(), 6, "3 masters and 3 agents");
    eventually(|| dev.printed().contains("job history tick"));
    let printed = dev.printed();
    let mut lines = printed.lines();
    let url = lines.find_map(|line| line.trim().strip_prefix("curl http://"));
    let address = url.unwrap().trim_end_matches('/');
    assert!(address.contains(":80"), "{address} is not a published port");
    let mut stream = TcpStream::connect(address).unwrap();
    let request = b"GET / HTTP/1.1\r\nHost: web\r\nConnection: close\r\n\r\n";
    stream.write_all(request).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    assert!(
        response.contains("Hello from Shoal task web."),
        "{response}"
    );

    for expected in ["/web ", "tick"] {
        // The other two printed commands; the program is this test's binary.
        let line = lines.next().unwrap();
        let arguments: Vec<&str> = line.split_whitespace().skip(3).collect();
        let output = dev.output(&arguments);
        assert!(output.status.success(), "{line}: {}", text(&output.stderr));
        assert!(line.contains(expected) || text(&output.stdout).contains(expected));
    }
    eventually(|| dev.run(&["job", "history", "tick"]).contains("succeeded"));
    dev.end();
}

#[test]
fn the_demo_needs_an_agent() {
    let output = shoal("127.0.0.1:1", &["dev", "--demo", "--agents", "0"]);
    assert_eq!(output.status.code(), Some(2));
    assert!(text(&output.stderr).contains("--demo needs an agent"));
}

#[test]
fn the_clusters_of_the_quick_start_run_in_order_in_one_directory() {
    let readme = include_str!("../../../README.md").lines();
    let commands = readme.filter_map(|line| {
        let line = line.strip_prefix(".ci/").or(line.strip_prefix("$ "))?;
        line.strip_prefix("shoal dev ")?.split('#').next()
    });
    let commands = Vec::from_iter(commands);
    assert!(commands.len() > 1 && commands[0].contains("--demo"));
    let mut dev = Cluster::stopped();
    for flags in commands {
        let mut command = dev.command(&["dev", "--http", dev.api()]);
        command
            .args(flags.split_whitespace())
            .current_dir(dev.path(""));
        command.stdout(fs::File::create(dev.path("dev.out")).unwrap());
        dev.spawn(DEV, command);
        eventually(|| {
            assert_eq!(dev.exited(DEV), None, "shoal dev {flags}");
            dev.printed().contains("\napi ")
        });
        let has_service = || text(&dev.output(&["services"]).stdout).contains("/web");
        eventually(|| has_service() == flags.contains("--demo"));
        assert!(dev.stop(DEV, Signal::INT).success());
    }
}
