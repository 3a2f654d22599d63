//! `shoal dashboards`: the files that an operator imports into Grafana, Prometheus and Alertmanager.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use shoal_client::client::Client;
use shoal_dashboards::alertmanager;
use shoal_dashboards::scrape::{self, CA_FILE, Masters, TOKEN_FILE};
use shoal_host::failure::{Exit, Failure};

use crate::flags::DashboardsFlags;
use crate::output::{print_text, say};

/// Writes all files and prints their paths. `client` has the addresses and the CA of the cluster, and is not called.
///
/// # Errors
/// [`Exit::Failed`] if the directory cannot be written.
pub fn write(client: &Client, flags: &DashboardsFlags) -> Result<(), Failure> {
    for file in shoal_dashboards::files(&flags.runbooks) {
        save(&flags.dir.join(&file.path), &file.text)?;
    }
    let directory = flags.dir.join("prometheus");
    let each = client.each(Duration::ZERO).into_iter();
    let addresses = each.map(|it| it.first_address().trim_start_matches("https://").to_owned());
    let masters = match client.uses_tls() {
        true => Masters::Secure(addresses.collect()),
        false => Masters::Plain(addresses.collect()),
    };
    offer(
        directory.join("prometheus.yml"),
        &scrape::configuration(&masters),
    )?;
    offer(
        flags.dir.join("alertmanager/alertmanager.yml"),
        &alertmanager::configuration(),
    )?;
    match client.uses_tls() {
        true => complete_access(client, &directory),
        false => Ok(()),
    }
}

/// Saves a file that operators edit. If it exists and differs, the text goes beside it.
fn offer(mut path: PathBuf, text: &str) -> Result<(), Failure> {
    if path.exists() && fs::read(&path).ok().as_deref() != Some(text.as_bytes()) {
        say(format_args!(
            "{} exists and differs, so it was kept",
            path.display()
        ));
        path.set_extension("yml.new");
    }
    save(&path, text)
}

/// Writes the CA if it is known, and prints the commands for the files that are still missing.
fn complete_access(client: &Client, directory: &Path) -> Result<(), Failure> {
    if let Some(ca) = client.context_for("").ok().and_then(|context| context.ca) {
        save(&directory.join(CA_FILE), &ca)?;
    }
    for (file, command) in [
        (CA_FILE, "shoal context show --ca"),
        (
            TOKEN_FILE,
            "shoal token create prometheus --role metrics --no-expiry",
        ),
    ] {
        let path = directory.join(file);
        if !path.exists() {
            say(format_args!(
                "Prometheus needs {file}; create it with: {command} > {}",
                path.display()
            ));
        }
    }
    Ok(())
}

fn save(path: &Path, text: &str) -> Result<(), Failure> {
    let directory = path.parent().unwrap_or(Path::new("."));
    fs::create_dir_all(directory).map_err(|error| cannot("make", directory, &error))?;
    fs::write(path, text).map_err(|error| cannot("write", path, &error))?;
    print_text(&format!("{}\n", path.display()))
}

fn cannot(what: &str, path: &Path, error: &std::io::Error) -> Failure {
    let error = format!("cannot {what} {}: {error}", path.display());
    Failure::new(
        Exit::Failed,
        error,
        "choose another --dir, or free disk space there",
    )
}
