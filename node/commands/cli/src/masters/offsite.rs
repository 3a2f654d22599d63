//! The subcommands of `shoal backup`, which manage off-site backups.

use serde_json::Value;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_repository::TargetAccess;
use shoal_v1::offsite::{
    NewOffsiteTarget, OffsiteItem, OffsiteRestore, OffsiteRestored, OffsiteStatus, PATH,
};
use shoal_v1::responses::Empty;
use shoal_v1::volumes::{RehearseRestore, RestoreVolumes};
use shoal_v1::warning::Code;

use crate::flags::BackupCommand;
use crate::list::confirm;
use crate::output::{ColumnOf, OutputForm, calendar, print_rows, printable, say, warn};
use crate::response::{parse_slow, to_json};
use crate::storage::volumes::{Consent, from_backup};

const COLUMNS: [ColumnOf<OffsiteItem>; 4] = [
    ColumnOf::new("NAME", |row| row.name.clone()),
    ColumnOf::new("REPOSITORY", |row| row.repository.clone()),
    ColumnOf::new("TAKEN", |row| calendar(row.taken.map(|it| it as f64))),
    ColumnOf::new("STATE", |row| {
        let state = match (row.lost, row.stale) {
            (true, _) => "its agent is gone",
            (false, true) => "stale",
            (false, false) => "ok",
        };
        row.error.as_deref().unwrap_or(state).to_owned()
    }),
];

pub(crate) fn run(
    client: &Client,
    form: OutputForm,
    command: &BackupCommand,
) -> Result<(), Failure> {
    let post = |verb: &str, body: Value| client.post(&format!("{PATH}/{verb}"), &body);
    let order = |verb: &str| post(verb, to_json(&Empty {}));
    let document = match command.clone() {
        BackupCommand::Set {
            target,
            every,
            keep,
            keep_hourly,
            keep_daily,
            keep_weekly,
            keep_monthly,
            instance_role,
        } => {
            let new = NewOffsiteTarget {
                every_seconds: every.map(|it| it.as_secs()),
                keep,
                keep_periods: [keep_hourly, keep_daily, keep_weekly, keep_monthly].into(),
                ..from_environment(&target, instance_role)?
            };
            post("set", to_json(&new))?
        }
        BackupCommand::Unset => order("unset")?,
        BackupCommand::Pause => order("pause")?,
        BackupCommand::Resume => order("resume")?,
        BackupCommand::Status => return list(form, &client.get(PATH)?).map(drop),
        BackupCommand::Run => return succeeded(&list(form, &order("run")?)?.items, ""),
        BackupCommand::Verify { repair } => {
            return verified(form, &order(if repair { "repair" } else { "verify" })?);
        }
        BackupCommand::Restore {
            name,
            at,
            rehearse: true,
            ..
        } => return rehearse(client, form, &RehearseRestore { name, at }),
        BackupCommand::Restore {
            name,
            skip,
            at: None,
            replace: false,
            index: None,
            ..
        } => {
            return restore_lost(
                form,
                &post("restore", to_json(&OffsiteRestore { name, skip }))?,
            );
        }
        BackupCommand::Restore {
            name,
            skip,
            at,
            replace,
            index,
            ..
        } => {
            return restore_named(client, form, (name, index), (at, skip), replace);
        }
    };
    report_settings(form, &document)
}

fn report_settings(form: OutputForm, document: &Value) -> Result<(), Failure> {
    let status: OffsiteStatus = parse_slow(document.clone())?;
    warn_of_mounts(&status);
    if let Some(error) = status.write_error.as_deref().map(printable) {
        let message =
            format!("a trial write to the target failed, so backups will fail too: {error}");
        warn(Code::NotBackedUp, message);
    }
    confirm(form, document, &(summary(&status) + "\n"))
}

fn restore_named(
    client: &Client,
    form: OutputForm,
    (name, index): (Option<String>, Option<u32>),
    (at, skip_backups): (Option<String>, Option<usize>),
    replaces: bool,
) -> Result<(), Failure> {
    let wanted = RestoreVolumes {
        name: name
            .ok_or_else(|| Failure::new(Exit::Usage, "--at needs a service or a volume", ""))?,
        index,
        at,
        skip_backups,
        ..RestoreVolumes::default()
    };
    let consent = if replaces {
        Consent::Given
    } else {
        Consent::Withheld
    };
    from_backup(client, form, wanted, consent)
}

fn restore_lost(form: OutputForm, document: &Value) -> Result<(), Failure> {
    let OffsiteRestored { items } = parse_slow(document.clone())?;
    if items.is_empty() {
        let line = "no image or volume needs a restore; to replace current data, name it and pass --replace\n";
        return confirm(form, document, line);
    }
    print_rows(form, document, &items, &COLUMNS)?;
    succeeded(
        &items,
        "repeat the command when the cause is fixed; --skip selects an older backup",
    )
}

fn rehearse(client: &Client, form: OutputForm, wanted: &RehearseRestore) -> Result<(), Failure> {
    let document = client.post(
        &format!("{}/rehearse", shoal_v1::volumes::PATH),
        &to_json(wanted),
    )?;
    let OffsiteRestored { items } = parse_slow(document.clone())?;
    print_rows(form, &document, &items, &COLUMNS)?;
    succeeded(&items, "`shoal backup verify` checks the whole target")
}

fn from_environment(location: &str, instance_role: bool) -> Result<NewOffsiteTarget, Failure> {
    let access = TargetAccess::from_environment(location, instance_role);
    let access = access.map_err(|it| Failure::new(Exit::Failed, it.to_string(), ""))?;
    Ok(NewOffsiteTarget {
        location: access.target.location,
        region: access.target.region,
        access_key: access.target.access_key,
        secret_key: access.target.secret_key,
        session_token: access.session_token,
        ca_certificates: access.ca_certificates,
        instance_role,
        every_seconds: None,
        keep: None,
        keep_periods: Default::default(),
    })
}

fn warn_of_mounts(status: &OffsiteStatus) {
    if !status.omitted_mounts.is_empty() {
        let services = printable(&status.omitted_mounts.join(", "));
        warn(
            Code::NotBackedUp,
            format!(
                "the backups omit the host and NFS mounts of {services}; back those up separately"
            ),
        );
    }
}

fn summary(status: &OffsiteStatus) -> String {
    let (seconds, keep) = (status.every_seconds, status.keep);
    let periods = status
        .keep_periods
        .counts()
        .into_iter()
        .zip(["hourly", "daily", "weekly", "monthly"]);
    let periods =
        periods.filter_map(|(count, name)| Some(format!("{} {name}", count.filter(|it| *it > 0)?)));
    let more = match Vec::from_iter(periods).join(", ").as_str() {
        "" => String::new(),
        list => format!(", and also {list}"),
    };
    match status.location.as_deref().map(printable) {
        None => "no backup target is set".to_owned(),
        Some(to) if status.paused => {
            format!("backups to {to} are paused; `shoal backup resume` starts them")
        }
        Some(to) => format!("backups go to {to} every {seconds} s, and {keep} are kept{more}"),
    }
}

fn list(form: OutputForm, document: &Value) -> Result<OffsiteStatus, Failure> {
    let status: OffsiteStatus = parse_slow(document.clone())?;
    say(summary(&status));
    warn_of_mounts(&status);
    if status.full {
        say("the target is full, and retention frees too little; add space, or keep fewer backups");
    }
    for problem in status.damage.iter().chain(&status.prune_error) {
        say(printable(problem));
    }
    print_rows(form, document, &status.items, &COLUMNS)?;
    for item in status.items.iter().filter(|it| it.rehearsed.is_some()) {
        let result = (item.rehearsal_error.as_ref())
            .map_or_else(|| "succeeded".to_owned(), |it| format!("failed: {it}"));
        let time = calendar(item.rehearsed.map(|it| it as f64));
        say(printable(&format!(
            "the rehearsal of {} at {time} {result}",
            item.name
        )));
    }
    Ok(status)
}

fn verified(form: OutputForm, document: &Value) -> Result<(), Failure> {
    let OffsiteStatus { damage, .. } = parse_slow(document.clone())?;
    if damage.is_empty() {
        return confirm(form, document, "all backups are intact\n");
    }
    let lines = Vec::from_iter(damage.iter().map(|it| format!("{}\n", printable(it))));
    confirm(form, document, &lines.concat())?;
    let hint = "--repair uploads again the damaged data that the cluster still has";
    Err(Failure::new(
        Exit::Failed,
        "the verification failed".to_owned(),
        hint,
    ))
}

fn succeeded(items: &[OffsiteItem], hint: &str) -> Result<(), Failure> {
    match items.iter().filter(|it| it.error.is_some()).count() {
        0 => Ok(()),
        failed => Err(Failure::new(
            Exit::Failed,
            format!("{failed} of {} items failed", items.len()),
            hint,
        )),
    }
}
