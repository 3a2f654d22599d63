//! Runs every command in the documents verbatim and in order, and compares its output.
//!
//! Each document has its own directory, shell and ports. `shoal dev` listens on unused ports, which
//! replace the document's ports in commands, and are replaced by them in the output.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::Duration;

use rustix::process::Signal;
use tempfile::TempDir;

use crate::blocks::{self, Way, matches};
use crate::machine;
use crate::process::{self, ProcessId};
use crate::turn::{self, Turn};
use crate::wait::{check, seconds, until};

/// How long one command may take, on a busy machine.
const PATIENCE: Duration = seconds(90);
/// Marks the end of a command's output.
const END: &str = "@@end ";
/// The ports in the documents, each with its offset from the first.
const PORTS: [(&str, u16); 5] = [
    ("5050", 0),
    ("5051", 1),
    ("7946", 2896),
    ("7947", 2897),
    ("9953", 4903),
];
/// Ports that documents publish, and their offsets from the API port. The results lie between the
/// DNS ports and the task ports of tests.
const PUBLISHED_PORTS: [(&str, u16); 2] = [("8080", 7000), ("8081", 7001)];
/// The directories of the repository that documents refer to.
const OF_THE_CLONE: [&str; 3] = ["chaos-tests", "dashboards", "docs"];
/// Words in a command which show that tasks listen on ports of the default range.
const USES_TASK_PORTS: [&str; 2] = ["PORT", "--demo"];

/// Defines one test per document, and the list of the tested documents.
macro_rules! documents {
    ($($test:ident: $path:literal,)*) => {
        const TESTED: &[&str] = &[$($path),*];
        $(
            #[test]
            fn $test() {
                run(Path::new($path));
            }
        )*
    };
}

documents! {
    api: "docs/api.md",
    authorization: "docs/how-to/authorization.md",
    changes: "docs/how-to/changes.md",
    compose: "docs/how-to/compose.md",
    dev_cluster: "docs/how-to/dev-cluster.md",
    disk: "docs/how-to/disk.md",
    edge: "docs/how-to/edge.md",
    exclusive: "docs/how-to/exclusive.md",
    find_out: "docs/how-to/find-out.md",
    frameworks: "docs/how-to/frameworks.md",
    ingress: "docs/how-to/ingress.md",
    jobs: "docs/how-to/jobs.md",
    kv: "docs/how-to/kv.md",
    lanes: "docs/how-to/lanes.md",
    lifecycle: "docs/how-to/lifecycle.md",
    maintenance: "docs/how-to/maintenance.md",
    many_sites: "docs/how-to/many-sites.md",
    marathon: "docs/reference/marathon.md",
    members: "docs/how-to/members.md",
    migrate: "docs/how-to/migrate.md",
    migrate_to_tls: "docs/how-to/migrate-to-tls.md",
    move_volumes: "docs/how-to/move-volumes.md",
    restore: "docs/how-to/restore.md",
    notifications: "docs/how-to/notifications.md",
    placement: "docs/how-to/placement.md",
    production: "docs/how-to/production.md",
    publish: "docs/how-to/publish.md",
    readme: "README.md",
    routes: "docs/how-to/routes.md",
    secrets: "docs/how-to/secrets.md",
    services: "docs/how-to/services.md",
    updates: "docs/how-to/updates.md",
    usage_history: "docs/how-to/usage-history.md",
    volumes: "docs/how-to/volumes.md",
    watch: "docs/how-to/watch.md",
    tutorial: "docs/tutorial.md",
    transcript_codes: "chaos-tests/transcripts/codes.md",
    transcript_disk: "chaos-tests/transcripts/disk.md",
    transcript_edge: "chaos-tests/transcripts/edge.md",
    transcript_find_out: "chaos-tests/transcripts/find-out.md",
    transcript_frameworks: "chaos-tests/transcripts/frameworks.md",
    transcript_lifecycle: "chaos-tests/transcripts/lifecycle.md",
    transcript_maintenance: "chaos-tests/transcripts/maintenance.md",
    transcript_many_sites: "chaos-tests/transcripts/many-sites.md",
    transcript_members: "chaos-tests/transcripts/members.md",
    transcript_migrate: "chaos-tests/transcripts/migrate.md",
    transcript_migrate_to_tls: "chaos-tests/transcripts/migrate-to-tls.md",
    transcript_notifications: "chaos-tests/transcripts/notifications.md",
    transcript_placement: "chaos-tests/transcripts/placement.md",
    transcript_production: "chaos-tests/transcripts/production.md",
    transcript_publish: "chaos-tests/transcripts/publish.md",
    transcript_secrets: "chaos-tests/transcripts/secrets.md",
    transcript_updates: "chaos-tests/transcripts/updates.md",
    transcript_volumes: "chaos-tests/transcripts/volumes.md",
    transcript_watch: "chaos-tests/transcripts/watch.md",
}

#[test]
fn every_document_with_commands_has_a_test() {
    let mut untested = documents();
    untested.extend(pages_below("chaos-tests/transcripts"));
    untested.retain(|path| steps(&read(path)).iter().any(Step::is_command));
    assert!(untested.len() > 10, "found only {untested:?}");
    untested.retain(|path| !TESTED.iter().any(|tested| path == Path::new(tested)));
    assert!(untested.is_empty(), "add {untested:?} to `documents!`");
}

#[test]
fn the_reference_names_every_command() {
    let output = Command::new(machine::shoal())
        .args(["help", "--all"])
        .output()
        .expect("shoal can be run");
    let help = String::from_utf8_lossy(&output.stdout).into_owned();
    let listed = help.lines().take_while(|line| *line != "Global options:");
    let listed = listed.filter_map(|line| line.strip_prefix("  "));
    let names = listed.filter_map(|line| line.split_whitespace().next());
    let names: Vec<&str> = names.collect();
    assert!(names.len() > 10, "the commands are found in {help}");
    let mut pages = documents();
    pages.retain(|path| path.starts_with("docs/reference") || path == Path::new("README.md"));
    let text: String = pages.iter().map(|path| read(path)).collect();
    let named = |name: &str| text.contains(&format!("shoal {name}"));
    let unnamed: Vec<&str> = names.into_iter().filter(|name| !named(name)).collect();
    assert!(unnamed.is_empty(), "{pages:?} do not mention {unnamed:?}");
}

fn read(path: &Path) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|why| panic!("{}: {why}", path.display()))
}

/// One thing that the reader of a document does.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// Saves a block whose fence has `file=NAME`.
    Save { name: String, content: String },
    /// Runs a command once.
    Run(Way, blocks::Command),
    /// Repeats a command of a `console wait` block until it prints what is shown.
    Repeat(blocks::Command),
}

impl Step {
    fn is_command(&self) -> bool {
        !matches!(self, Step::Save { .. })
    }

    fn text(&self) -> &str {
        match self {
            Step::Save { content, .. } => content,
            Step::Run(_, command) | Step::Repeat(command) => &command.text,
        }
    }
}

/// The steps of a document, in order.
fn steps(document: &str) -> Vec<Step> {
    const WAIT: &str = "```console wait";
    let lines: Vec<&str> = document.lines().collect();
    let mut found = Vec::new();
    for (at, line) in lines.iter().enumerate() {
        let fence = line.strip_prefix("```");
        if let Some((_, name)) = fence.and_then(|fence| fence.split_once(" file=")) {
            let inside = lines[at + 1..].iter().take_while(|line| **line != "```");
            let content = inside.flat_map(|line| [line, "\n"]).collect();
            let name = name.to_owned();
            found.push((at + 1, Step::Save { name, content }));
        }
    }
    let blocks = blocks::blocks(&document.replace(WAIT, "```console"));
    for block in blocks.expect("the fences of the document are valid") {
        // Lines count from 1, and the fence is the line before the first command.
        let first = block.commands.first();
        let waits = first.is_some_and(|first| lines[first.line - 2].trim() == WAIT);
        for command in block.commands {
            if waits {
                found.push((command.line, Step::Repeat(command)));
            } else if block.way != Way::ByCi {
                found.push((command.line, Step::Run(block.way, command)));
            }
        }
    }
    found.sort_by_key(|(line, _)| *line);
    found.into_iter().map(|(_, step)| step).collect()
}

#[test]
fn files_and_repeated_commands_keep_their_order() {
    let text = "```console\n$ a\n```\n```toml file=x.toml\nb = 1\n```\n```console wait\n$ c\n```\n";
    let [
        Step::Run(_, a),
        Step::Save { name, content },
        Step::Repeat(c),
    ] = &steps(text)[..]
    else {
        panic!("{:?}", steps(text))
    };
    assert_eq!([&a.text, name, content], ["a", "x.toml", "b = 1\n"]);
    assert_eq!((c.line, c.text.as_str()), (8, "c"));
}

/// Replaces `from` where it is not part of a longer word or number.
fn replace_word(text: &str, from: &str, to: &str) -> String {
    let is_separator = |c: char| !c.is_alphanumeric();
    let pieces = text.split_inclusive(is_separator);
    pieces
        .map(|piece| {
            if piece.trim_end_matches(is_separator) == from {
                piece.replace(from, to)
            } else {
                piece.to_owned()
            }
        })
        .collect()
}

#[test]
fn only_whole_port_numbers_are_replaced() {
    let replaced = replace_word("publish = 8080, a:8080/ 18080 f8080e 8080", "8080", "1");
    assert_eq!(replaced, "publish = 1, a:1/ 18080 f8080e 1");
}

fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.parent().expect("the workspace is above").to_path_buf()
}

/// The documents for users: the README, and everything below `docs`.
fn documents() -> Vec<PathBuf> {
    let mut found = vec![PathBuf::from("README.md")];
    found.extend(pages_below("docs"));
    found
}

/// The Markdown files below a directory of the workspace, sorted by path.
fn pages_below(directory: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut folders = vec![PathBuf::from(directory)];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(root().join(&folder)).expect("a folder can be listed") {
            let entry = entry.expect("a folder can be listed");
            let path = folder.join(entry.file_name());
            if entry.path().is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|end| end == "md") {
                found.push(path);
            }
        }
    }
    found.sort();
    found
}

/// Runs the commands of a document in order.
fn run(path: &Path) {
    let steps = steps(&read(path));
    assert!(
        steps.iter().any(Step::is_command),
        "remove {path:?} from `documents!`: it has no commands"
    );
    for tool in ["curl", "openssl", "python3"] {
        let uses_it = |step: &Step| step.text().contains(&format!("{tool} "));
        if steps.iter().any(uses_it) && !shoal_testkit::require_tool(tool) {
            return;
        }
    }
    let listens = steps.iter().any(|step| {
        USES_TASK_PORTS
            .iter()
            .any(|word| step.text().contains(word))
    });
    let _ports = listens.then(turn::default_task_ports);
    let mut session = Session::start(path);
    for step in &steps {
        match step {
            Step::Save { name, content } => session.save(name, content),
            Step::Repeat(command) => until("a repeated command", PATIENCE, || session.run(command)),
            Step::Run(Way::Background, command) => session.beside(command),
            Step::Run(way, command) => {
                if *way == Way::Pymesos
                    && let Err(why) = machine::pymesos()
                {
                    shoal_testkit::skip_missing_tool(&why);
                    // Later steps may depend on this one.
                    break;
                }
                if let Err(why) = session.run(command) {
                    panic!("{why}");
                }
            }
        }
    }
    session.end();
}

/// The shell of one document.
struct Session {
    document: PathBuf,
    folder: TempDir,
    port: u16,
    shell: Child,
    input: ChildStdin,
    output: Receiver<String>,
    beside: Vec<Child>,
    _turn: Turn,
}

impl Session {
    fn start(document: &Path) -> Session {
        let turn = Turn::take();
        let folder = TempDir::with_prefix("shoal-document-").expect("a folder can be made");
        let port = machine::free_api_port(10);
        prepare(folder.path(), port);
        let mut shell = shell(folder.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::inherit())
            .spawn()
            .expect("bash can be run");
        let input = shell.stdin.take().expect("stdin is piped");
        let lines = BufReader::new(shell.stdout.take().expect("stdout is piped")).lines();
        let (tell, output) = channel();
        // The thread ends with the shell, or with the session that listens to it.
        thread::spawn(move || {
            lines
                .map_while(Result::ok)
                .try_for_each(|line| tell.send(line))
        });
        Session {
            document: document.to_path_buf(),
            folder,
            port,
            shell,
            input,
            output,
            beside: Vec::new(),
            _turn: turn,
        }
    }

    fn save(&self, name: &str, content: &str) {
        fs::write(self.folder.path().join(name), self.here(content))
            .unwrap_or_else(|why| panic!("cannot write {name}: {why}"));
    }

    /// Runs a command in the shell. It is an error if it fails, or does not print what is shown.
    fn run(&mut self, command: &blocks::Command) -> Result<(), String> {
        let text = self.here(&command.text);
        let script = format!("{{ {text}\n}} 2>&1 </dev/null; printf '\\n{END}%s\\n' \"$?\"\n");
        self.input
            .write_all(script.as_bytes())
            .expect("the shell reads");
        let mut came = Vec::new();
        let code = loop {
            let line = self.output.recv_timeout(PATIENCE);
            let line =
                line.unwrap_or_else(|_| panic!("{} does not end: {came:?}", self.at(command)));
            match line.strip_prefix(END) {
                Some(code) => break code.to_owned(),
                // The number of progress lines depends on the speed of the machine.
                None if line.starts_with("waiting (") => {}
                None => came.push(self.there(&line)),
            }
        };
        while came.last().is_some_and(String::is_empty) {
            came.pop();
        }
        let (at, printed) = (self.at(command), came.join("\n"));
        check(code == "0", || format!("{at} fails:\n{printed}"))?;
        command.shown.as_ref().map_or(Ok(()), |shown| {
            check(matches(shown, &came), || {
                format!("{at} shows\n{}\nbut prints\n{printed}", shown.join("\n"))
            })
        })
    }

    /// Starts a background command, and waits for its expected output.
    fn beside(&mut self, command: &blocks::Command) {
        let path = self
            .folder
            .path()
            .join(format!("beside-{}", self.beside.len()));
        let output = File::create(&path).expect("a file can be made");
        let errors = output.try_clone().expect("a file can be shared");
        let child = shell(self.folder.path())
            .arg("-c")
            .arg(self.here(&command.text))
            .stdin(Stdio::null())
            .stdout(output)
            .stderr(errors)
            .spawn()
            .expect("bash can be run");
        self.beside.push(child);
        let shown = command.shown.as_deref().unwrap_or_default();
        until(&self.at(command), PATIENCE, || {
            let came = fs::read_to_string(&path).unwrap_or_default();
            let came: Vec<String> = came.lines().map(|line| self.there(line)).collect();
            // The command may print more lines meanwhile, so a prefix must match.
            let enough = (0..=came.len()).any(|end| matches(shown, &came[..end]));
            check(enough, || {
                format!("it shows {shown:#?} and prints {came:#?}")
            })
        });
    }

    fn at(&self, command: &blocks::Command) -> String {
        format!(
            "{}:{}: `{}`",
            self.document.display(),
            command.line,
            command.text
        )
    }

    /// Replaces the document's ports with those of this session.
    fn here(&self, text: &str) -> String {
        let text = PORTS.iter().fold(text.to_owned(), |text, (port, off)| {
            text.replace(&format!(":{port}"), &format!(":{}", self.port + off))
        });
        PUBLISHED_PORTS.iter().fold(text, |text, (port, off)| {
            replace_word(&text, port, &(self.port + off).to_string())
        })
    }

    /// Replaces the ports and directories of this session with the document's.
    fn there(&self, text: &str) -> String {
        let text = PORTS.iter().fold(text.to_owned(), |text, (port, off)| {
            text.replace(&format!(":{}", self.port + off), &format!(":{port}"))
        });
        let text = PUBLISHED_PORTS.iter().fold(text, |text, (port, off)| {
            replace_word(&text, &(self.port + off).to_string(), port)
        });
        text.replace(&format!("dev-{}", self.port), "dev-5050")
            .replace(&*self.folder.path().to_string_lossy(), "~")
    }

    /// Stops the background commands as Ctrl-C would, and checks that no process remains.
    fn end(mut self) {
        for child in &self.beside {
            ProcessId(i32::try_from(child.id()).expect("a pid fits")).signal(Signal::TERM);
        }
        let mut running = std::mem::take(&mut self.beside);
        for child in &mut running {
            until("a command in the background ends", PATIENCE, || {
                let status = child.try_wait().map_err(|why| why.to_string())?;
                check(status.is_some(), || "it runs".to_owned())
            });
        }
        self.input.write_all(b"exit\n").expect("the shell reads");
        until("the shell ends", PATIENCE, || {
            let status = self.shell.try_wait().map_err(|why| why.to_string())?;
            check(status.is_some(), || "it runs".to_owned())
        });
        // Keepers outlive their nodes by design, so they are stopped here.
        process::stop_all_in(self.folder.path());
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        // This is empty unless the test has failed.
        for child in &mut self.beside {
            let (_, _) = (child.kill(), child.wait());
        }
        let (_, _) = (self.shell.kill(), self.shell.wait());
        if thread::panicking() {
            process::leave_behind(&mut self.folder);
        }
    }
}

/// A shell in this directory, with the built `shoal` first in its `PATH`.
fn shell(folder: &Path) -> Command {
    let path = std::env::var("PATH").unwrap_or_default();
    let mut shell = Command::new("bash");
    shell
        .current_dir(folder)
        .env("PATH", format!("{}:{path}", folder.join("bin").display()))
        .env_remove("SHOAL_ADDR");
    shell
}

/// Sets up what a reader has: the repository and a built `shoal`.
fn prepare(folder: &Path, port: u16) {
    for name in OF_THE_CLONE {
        symlink(root().join(name), folder.join(name)).expect("a link can be made");
    }
    symlink(machine::target(), folder.join("target")).expect("a link can be made");
    let bin = folder.join("bin");
    fs::create_dir(&bin).expect("a folder can be made");
    let script = format!(
        "#!/bin/sh\n\
         case \"$*\" in\n\
           *--context\\ *) ;;\n\
           *) [ -n \"$SHOAL_CONTEXT\" ] || export SHOAL_ADDR=\"${{SHOAL_ADDR:-127.0.0.1:{port}}}\" ;;\n\
         esac\n\
         case \"$*\" in\n\
           *--http*) ;;\n\
           dev*) shift; set -- dev --http 127.0.0.1:{port} \"$@\" ;;\n\
         esac\n\
         exec {} \"$@\"\n",
        machine::shoal().display()
    );
    let shoal = bin.join("shoal");
    fs::write(&shoal, script).expect("a script can be written");
    fs::set_permissions(&shoal, fs::Permissions::from_mode(0o755)).expect("it can be made to run");
}
