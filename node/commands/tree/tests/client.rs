//! Runs the client-only binary.

use std::process::Command;

fn shoal(line: &str) -> (Option<i32>, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_shoal-client"));
    let output = command.args(line.split(' ')).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code(), text)
}

#[test]
fn a_command_that_needs_a_node_exits_with_2_and_says_where_to_run_it() {
    for line in [
        "node --name a --roles agent",
        "dev --help",
        "doctor",
        "cluster init --bind 10.0.0.1",
        "cluster join shoal_join_v1_secret",
        "cluster restore backup",
        "import serf a.json",
        "quorum reset data",
        "chaos halt --data data",
    ] {
        let (code, text) = shoal(line);
        assert_eq!(code, Some(2), "{line}: {text}");
        assert!(
            text.contains("on a Linux node") && !text.contains("secret"),
            "{line}: {text}"
        );
    }
}

#[test]
fn help_and_completions_need_no_node() {
    for line in ["--help", "help --all", "apply --help", "completions bash"] {
        let (code, text) = shoal(line);
        assert!(code == Some(0) && text.contains("apply"), "{line}: {text}");
    }
}
