//! `shoal lock`: runs a command while it holds an ephemeral node.

use std::io::{self, IsTerminal};
use std::process::{ExitCode, ExitStatus};
use std::thread;
use std::time::{Duration, Instant};

use crate::say;
use clap::Args;
use shoal_client::client::Client;
use shoal_host::failure::{ErrorCode, Exit, Failure};
use shoal_host::process_group::{self, Recipient};
use shoal_host::signal::{SignalKind, signal};
use shoal_kv::limits::{TIMEOUT_MAX, TIMEOUT_MIN};
use shoal_v1::kv::{KvOpen, KvPut, KvSession, KvSessionKey, KvValue, KvWritten};
use tokio::sync::watch;

use crate::kv::api::{self, Query};
use crate::kv::limits;

/// The arguments of `shoal lock`.
#[derive(Clone, Debug, Args)]
pub struct LockFlags {
    /// The lock: a name below /locks, or an absolute path in the store.
    #[arg(value_parser = lock_path)]
    name: String,
    /// Fail at once with exit code 1 if the lock is held.
    #[arg(long)]
    no_wait: bool,
    /// Release the lock this long after its holder was last heard, from 4 to 40 seconds.
    #[arg(long, value_name = "TIME", default_value = "15s", value_parser = ttl)]
    ttl: Duration,
    /// The command. It gets a fencing token, which is higher than every earlier holder's, in `SHOAL_LOCK_TOKEN`.
    #[arg(last = true, required = true)]
    command: Vec<String>,
}

fn lock_path(name: &str) -> Result<String, String> {
    api::absolute(&if name.starts_with('/') {
        name.to_owned()
    } else {
        format!("/locks/{name}")
    })
}

fn ttl(text: &str) -> Result<Duration, String> {
    let ttl = Some(crate::flags::ago(text)?).filter(|it| (TIMEOUT_MIN..=TIMEOUT_MAX).contains(it));
    ttl.ok_or_else(|| "must be from 4s to 40s".to_owned())
}

impl LockFlags {
    /// Returns the command's exit code.
    ///
    /// # Errors
    /// The lock cannot be acquired, or it was lost and the command was stopped.
    pub fn run(&self, client: &Client) -> Result<ExitCode, Failure> {
        loop {
            let opened = Instant::now();
            let session: KvSession = api::post(
                client,
                "sessions/open",
                &KvOpen {
                    timeout_ms: self.ttl.as_millis() as u32,
                },
            )?;
            let key = KvSessionKey {
                key: session.key.clone(),
            };
            let renewed = renew(client.each(self.ttl / 8), key.clone(), opened, self.ttl);
            let result = self
                .acquire(client, &session, &renewed)
                .and_then(|token| token.map(|it| self.hold(it, renewed)).transpose());
            if let Err(failure) = api::post::<()>(client, "sessions/close", &key)
                && matches!(result, Ok(Some(_)))
            {
                say(format_args!(
                    "the lock is released within {:?}: {}",
                    self.ttl, failure.error
                ));
            }
            if let Some(code) = result? {
                return Ok(code);
            }
        }
    }

    /// Returns the fencing token, or `None` if the session is in doubt.
    fn acquire(
        &self,
        client: &Client,
        session: &KvSession,
        renewed: &watch::Receiver<Instant>,
    ) -> Result<Option<i64>, Failure> {
        #[cfg(windows)]
        let host = std::env::var("COMPUTERNAME").unwrap_or_default();
        #[cfg(unix)]
        let host = rustix::system::uname()
            .nodename()
            .to_string_lossy()
            .into_owned();
        let put = KvPut {
            path: self.name.clone(),
            value: Some(KvValue::Text(format!(
                "process {} on {host}",
                std::process::id()
            ))),
            session: Some(session.key.clone()),
            ..KvPut::default()
        };
        let (mut revision, mut refusal, mut has_waited) = (None, None::<Failure>, false);
        loop {
            let list = Query::node(&self.name).list(client, revision.take());
            if renewed.borrow().elapsed() >= self.ttl / 2 {
                return Ok(None);
            }
            let Some(node) = list.as_ref().map_err(Failure::clone)?.nodes.first() else {
                if let Some(failure) = refusal.filter(|it| it.code != ErrorCode::AlreadyExists) {
                    return Err(failure);
                }
                // The next read shows the outcome.
                refusal = api::post::<KvWritten>(client, "put", &put).err();
                continue;
            };
            let holder = match &node.value {
                Some(KvValue::Text(text)) => crate::output::printable(&format!("{text:.100}")),
                Some(KvValue::Base64(_)) | None => "another client".to_owned(),
            };
            match node.session {
                Some(id) if id == session.id => return Ok(Some(node.created_zxid)),
                None => {
                    return Err(Failure::new(
                        Exit::Failed,
                        format!("{} is a persistent node", self.name),
                        "choose another name",
                    ));
                }
                Some(_) if self.no_wait => {
                    return Err(Failure::new(
                        Exit::Failed,
                        format!("lock {} is held by {holder}", self.name),
                        "",
                    ));
                }
                Some(_) if has_waited => {}
                Some(_) => say(format_args!(
                    "waiting for lock {}, held by {holder}",
                    self.name
                )),
            }
            (revision, refusal, has_waited) = (list.ok().map(|it| it.revision), None, true);
        }
    }

    fn hold(&self, token: i64, renewed: watch::Receiver<Instant>) -> Result<ExitCode, Failure> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        let why = match runtime.and_then(|runtime| runtime.block_on(self.supervise(token, renewed)))
        {
            Ok(Some(status)) => {
                return Ok(ExitCode::from(process_group::exit_code(status)));
            }
            Ok(None) => format!(
                "lock {} could not be renewed, so the command was stopped",
                self.name
            ),
            Err(error) => format!("cannot run {}: {error}", self.command[0]),
        };
        Err(Failure::new(Exit::RunFailed, why, ""))
    }

    /// Without renewals, the command gets SIGTERM after two thirds of the TTL and SIGKILL after five sixths.
    async fn supervise(
        &self,
        token: i64,
        mut renewed: watch::Receiver<Instant>,
    ) -> io::Result<Option<ExitStatus>> {
        let [interrupt, terminate, hang_up] = [
            SignalKind::interrupt(),
            SignalKind::terminate(),
            SignalKind::hangup(),
        ]
        .map(signal);
        let (mut interrupt, mut terminate, mut hang_up) = (interrupt?, terminate?, hang_up?);
        let mut command = tokio::process::Command::new(&self.command[0]);
        command
            .args(&self.command[1..])
            .env("SHOAL_LOCK_TOKEN", token.to_string());
        // Only the foreground group can read the terminal.
        let has_group = !io::stdin().is_terminal();
        if has_group {
            process_group::lead(command.as_std_mut());
        }
        let mut child = command.spawn()?;
        let pid = child.id().ok_or(io::ErrorKind::NotFound)?;
        let recipient = match has_group {
            true => Recipient::Group(pid),
            false => Recipient::Process(pid),
        };
        let doubt = loop {
            let doubt = *renewed.borrow_and_update() + self.ttl * 2 / 3;
            tokio::select! {
                status = child.wait() => return status.map(Some),
                Ok(()) = renewed.changed() => {}
                _ = interrupt.recv(), if has_group => recipient.signal(SignalKind::interrupt()),
                _ = terminate.recv() => recipient.signal(SignalKind::terminate()),
                _ = hang_up.recv() => recipient.signal(SignalKind::hangup()),
                () = tokio::time::sleep_until(doubt.into()) => break doubt,
            }
        };
        recipient.signal(SignalKind::terminate());
        let has_exited = tokio::time::timeout_at((doubt + self.ttl / 6).into(), child.wait())
            .await
            .is_ok();
        if has_group || !has_exited {
            recipient.kill();
        }
        child.wait().await.map(|_| None)
    }
}

/// Renews a session until the receiver is dropped. The receiver has the time at which the latest success was sent.
fn renew(
    masters: Vec<Client>,
    key: KvSessionKey,
    opened: Instant,
    ttl: Duration,
) -> watch::Receiver<Instant> {
    let (sender, receiver) = watch::channel(opened);
    thread::spawn(move || {
        for master in masters.iter().cycle().take_while(|_| !sender.is_closed()) {
            while !sender.is_closed() {
                let due = *sender.borrow() + ttl / 6;
                thread::sleep(
                    due.saturating_duration_since(Instant::now())
                        .max(limits::KV_RETRY),
                );
                let sent = Instant::now();
                if api::post::<()>(master, "sessions/renew", &key).is_err() {
                    break;
                }
                sender.send_replace(sent);
            }
        }
    });
    receiver
}
