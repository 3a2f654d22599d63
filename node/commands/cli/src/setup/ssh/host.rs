//! Runs commands as root on one machine, through the system's `ssh`.

use std::io::{self, IsTerminal as _, Read, Write};
use std::process::{Command, Stdio};

use serde::{Deserialize, Serialize};
use shoal_client::secrets::SecretValue;
use shoal_host::failure::{Exit, Failure};

use super::flags::NodeSettings;
use crate::limits::SSH_OUTPUT_BYTES;

/// Precedes the output of a script, because a login shell may print a greeting.
const START: &str = "shoal-output:";
/// The `secure_path` of sudo can lack the directory of the tarball.
const PREAMBLE: &str =
    "export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:$PATH";
const PROBE: &str = r#"if [ ! -d /run/systemd/system ]; then echo unsupported
elif [ "$(id -u)" = 0 ]; then echo root
elif sudo -n true </dev/null 2>/dev/null; then echo sudo
elif command -v sudo >/dev/null; then echo password
fi"#;
/// The exit code with which `ssh` reports its own errors.
const SSH_FAILED: i32 = 255;

/// Writes the standard input of a command.
pub(super) type Input<'a> = &'a (dyn Fn(&mut dyn Write) -> io::Result<()> + Sync);

enum Elevation {
    None,
    Sudo,
    Password(SecretValue),
}

pub(super) struct Host {
    pub destination: String,
    elevation: Elevation,
}

/// What `shoal cluster init` and `join` print with `-o json`, without the join tokens.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct SetUpNode {
    #[serde(default)]
    pub destination: String,
    pub name: String,
    pub roles: Vec<String>,
    pub changed: bool,
    #[serde(skip_serializing)]
    launch: String,
    #[serde(skip_serializing)]
    pub context: String,
    #[serde(default, skip_serializing)]
    pub recovery_key: Option<String>,
}

impl Host {
    /// Logs in, and finds out how to become root. `ssh` and sudo may ask questions on the terminal.
    pub fn connect(destination: &str) -> Result<Host, Failure> {
        let mut host = Host {
            destination: destination.to_owned(),
            elevation: Elevation::None,
        };
        let hint = "log in as root, or as a user who may run sudo without a password";
        host.elevation = match host.script(PROBE)?.trim() {
            "root" => return Ok(host),
            "sudo" => Elevation::Sudo,
            "password" if io::stdin().is_terminal() => {
                let password =
                    crate::storage::secret::prompt(&format!("Password for sudo on {destination}"));
                Elevation::Password(password.map_err(|it| host.failure(&it.to_string(), hint))?)
            }
            "password" => {
                return Err(host.failure(
                    "sudo needs a password, but standard input is not a terminal",
                    hint,
                ));
            }
            "unsupported" => {
                let hint = "install Shoal there, and run this command there with --foreground";
                return Err(host.failure("the machine does not run Linux with systemd", hint));
            }
            _ => return Err(host.failure("the user is not root, and sudo is not installed", hint)),
        };
        // After a wrong password, sudo would read the next line of input as another one.
        if matches!(host.elevation, Elevation::Password(_)) {
            host.command("true", &|_| Ok(()))?;
        }
        Ok(host)
    }

    /// Runs `shoal cluster VERB`, and checks that the node runs.
    pub fn set_up(
        &self,
        verb: &str,
        settings: &NodeSettings,
        token: Option<&str>,
    ) -> Result<SetUpNode, Failure> {
        let words = settings.arguments().chain(token.map(|_| "-".to_owned()));
        let words = Vec::from_iter(words.map(|it| quote(&it))).join(" ");
        let proxy = settings.uplink_proxy.as_deref().map(quote);
        let proxy = proxy.map_or(String::new(), |it| {
            format!("export SHOAL_UPLINK_PROXY={it}")
        });
        // `printf` is built into the shell, so the token is no argument of any process.
        let output = self.script(&format!(
            "command -v shoal >/dev/null || {{ echo 'Shoal is not installed; pass --release DIR' >&2; exit 1; }}\n\
             {proxy}\nprintf %s {} | shoal cluster {verb} -o json {words}",
            quote(token.unwrap_or_default())
        ))?;
        let mut node: SetUpNode = serde_json::from_str(&output)
            .map_err(|_| self.failure(&format!("`shoal cluster {verb}` printed no report"), ""))?;
        if !["service", "running"].contains(&&*node.launch) {
            let why = format!(
                "node {} is set up, but must be started or restarted",
                node.name
            );
            return Err(self.failure(&why, "restart it there, and run this command again"));
        }
        node.destination.clone_from(&self.destination);
        Ok(node)
    }

    pub fn read(&self, path: &str) -> Result<String, Failure> {
        self.script(&format!("cat -- {}", quote(path)))
    }

    /// The address that the user's configuration gives the destination.
    pub fn address(&self) -> Option<String> {
        let mut ssh = Command::new("ssh");
        let output = ssh.args(["-G", "--", &self.destination]).output().ok()?;
        let text = String::from_utf8(output.stdout).ok()?;
        text.lines()
            .find_map(|it| it.strip_prefix("hostname "))
            .map(str::to_owned)
    }

    /// Runs a shell script, and returns its output. The script appears in no process list.
    pub fn script(&self, script: &str) -> Result<String, Failure> {
        let text = format!("{PREAMBLE}\necho {START}\n{{\n{script}\n}} </dev/null\n");
        let output = self.command("exec sh -s", &|out| out.write_all(text.as_bytes()))?;
        let (_, own) = output.split_once(START).unwrap_or_default();
        Ok(own.trim_start_matches('\n').to_owned())
    }

    /// Runs a line of shell code that contains no single quote.
    pub fn command(&self, line: &'static str, input: Input<'_>) -> Result<String, Failure> {
        let (sudo, password) = match &self.elevation {
            Elevation::None => ("", None),
            Elevation::Sudo => ("sudo -n ", None),
            Elevation::Password(it) => ("sudo -S -k -p '' ", Some(it.expose())),
        };
        let mut ssh = Command::new("ssh");
        ssh.args([
            "-T",
            "-o",
            "ConnectTimeout=30",
            "-o",
            "ServerAliveInterval=15",
            "--",
        ]);
        ssh.arg(&self.destination)
            .arg(format!("{sudo}sh -c '{line}'"));
        let ssh = ssh
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let broken = |error: io::Error| {
            self.failure(
                &format!("cannot run ssh: {error}"),
                "install OpenSSH's client",
            )
        };
        let mut child = ssh.spawn().map_err(broken)?;
        let (stdin, stdout, stderr) =
            (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let (sent, output, errors) = std::thread::scope(|scope| {
            let writer = scope.spawn(move || {
                let mut stdin = stdin.ok_or(io::ErrorKind::BrokenPipe)?;
                password.map_or(Ok(()), |it| {
                    stdin.write_all(it).and_then(|()| stdin.write_all(b"\n"))
                })?;
                input(&mut stdin)
            });
            let reader = scope.spawn(move || text_of(stderr));
            let output = text_of(stdout);
            let sent: io::Result<()> = writer.join().expect("writing does not panic");
            (sent, output, reader.join().expect("reading does not panic"))
        });
        let (status, errors) = (child.wait().map_err(broken)?, errors.trim());
        let again = "fix the cause, and run the same command again";
        match (sent, status.code()) {
            (Err(error), _)
                if error.kind() != io::ErrorKind::BrokenPipe
                    && status.code() != Some(SSH_FAILED) =>
            {
                Err(self.failure(&format!("cannot send the input: {error}\n{errors}"), again))
            }
            (_, Some(0)) => Ok(output),
            (_, Some(SSH_FAILED)) => Err(self.failure(
                errors,
                &format!("check that `ssh {}` works", self.destination),
            )),
            (_, _) if errors.is_empty() => {
                Err(self.failure(&format!("the command failed with {status}"), again))
            }
            (_, _) => Err(self.failure(errors, again)),
        }
    }

    pub fn failure(&self, why: &str, hint: &str) -> Failure {
        Failure::new(Exit::Failed, format!("{}: {why}", self.destination), hint)
    }
}

fn text_of(pipe: Option<impl Read>) -> String {
    let mut bytes = Vec::new();
    let _closed = pipe.map(|it| it.take(SSH_OUTPUT_BYTES).read_to_end(&mut bytes));
    String::from_utf8_lossy(&bytes).replace('\r', "")
}

fn quote(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quoted_word_reaches_a_command_unchanged() {
        let word = "a'b \"$(id)\" `id`\n\\; *";
        let script = format!("printf %s {}", quote(word));
        let output = Command::new("sh").args(["-c", &script]).output().unwrap();
        assert_eq!(output.stdout, word.as_bytes());
    }
}
