//! Checks that the built `shoal` binary still has everything in `releases/*/interfaces/*.txt`.

mod cli;
mod keys;
mod script;

use std::collections::BTreeSet;
use std::fs;

use shoal_catalogue::{CATALOGUE, Kind};
use shoal_fixture::cluster::Cluster;

use crate::lists::{self, Release};

/// The items of one list, one per line.
type Items = BTreeSet<String>;

const ADVICE: &str = "\
Users and their scripts depend on these items, so they must keep working. To rename one, add the new name and
keep the old one: as an alias for a command, flag or key (it may be hidden), or next to the new route, field
or metric. Do not edit a release's lists. The requests behind the lists are in interfaces/script.";

/// Returns the released items that were not observed and that `still_works` does not vouch for.
fn missing(
    release: &Release,
    name: &str,
    observed: &Items,
    still_works: impl Fn(&str) -> bool,
) -> Vec<String> {
    let text = || observed.iter().flat_map(|item| [item, "\n"]).collect();
    let released = release.list(&format!("interfaces/{name}"), text);
    let lost = released.lines().filter(|item| !observed.contains(*item));
    let lost = lost.filter(|item| !still_works(item));
    lost.map(|item| format!("{name}: {item}")).collect()
}

#[test]
fn released_commands_flags_and_keys_exist() {
    let (commands, keys) = (cli::commands(), cli::configuration());
    for release in lists::releases() {
        let mut lost = missing(&release, "commands.txt", &commands, cli::accepts);
        lost.extend(missing(&release, "configuration.txt", &keys, cli::accepts));
        release.assert_kept(&lost, ADVICE);
    }
}

#[test]
fn released_routes_fields_and_metrics_exist() {
    for release in lists::releases() {
        let directory = release.directory.join("interfaces");
        // The script ends by stopping the node, so there is no final backup.
        let mut cluster = Cluster::stopped();
        cluster.launch(cli::shoal(), &[]);
        let seen = script::run(&cluster, &directory);
        let has_field = |item: &str| script::has_field(&seen.fields, item);
        // `7` and `7.0` are the same JSON number.
        let has_integer = |item: &str| {
            let integer = item.strip_suffix(".0").filter(|_| !item.contains('"'));
            integer.is_some_and(|item| seen.file_keys.contains(item))
        };
        let lost = [
            missing(&release, "routes.txt", &seen.routes, |_| false),
            missing(&release, "exit-codes.txt", &seen.exit_codes, |_| false),
            missing(&release, "fields.txt", &seen.fields, has_field),
            missing(&release, "file-keys.txt", &seen.file_keys, has_integer),
            missing(&release, "metrics.txt", &metrics(&seen.metrics), |_| false),
        ];
        release.assert_kept(&lost.concat(), ADVICE);
    }
}

/// Names, types and labels from the catalogue, because `/metrics` omits a labeled metric until it has a
/// sample. `scrape` adds the metrics that a node exports on any machine and at any time.
fn metrics(scrape: &str) -> Items {
    let mut items = Items::new();
    for metric in CATALOGUE {
        let name = metric.name;
        let kind = match metric.kind {
            Kind::Histogram(_) => "histogram",
            Kind::Counter => "counter",
            Kind::Scraped if name.ends_with("_total") => "counter",
            Kind::Gauge | Kind::Scraped => "gauge",
        };
        items.insert(format!("{name} {kind}"));
        items.extend(metric.labels.iter().map(|l| format!("{name} label {l}")));
        let is_constant = metric.labels.is_empty() || name.ends_with("_info");
        if is_constant && scrape.contains(&format!("# TYPE {name} {kind}\n")) {
            items.insert(format!("{name} exported"));
        }
    }
    items
}

#[test]
fn a_removed_item_is_reported_and_an_unlisted_one_is_probed() {
    // Hidden in the help, or not in the form that the lists use.
    for item in ["shoal keeper", "shoal node --lifeline", "shoal tasks -o"] {
        assert!(cli::accepts(item), "{item}");
    }
    for item in ["shoal --output=json", "key http", "env SHOAL_HTTP"] {
        assert!(cli::accepts(item), "{item}");
    }
    let directory = tempfile::tempdir().unwrap();
    let gone = "shoal nope\nshoal job nope\nshoal logs nope\nshoal run --nope\nshoal tasks -Z\n\
                shoal --output=nope\nkey nope\nenv SHOAL_NOPE\n";
    fs::create_dir(directory.path().join("interfaces")).unwrap();
    fs::write(directory.path().join("interfaces/list"), gone).unwrap();
    let release = Release {
        directory: directory.path().to_owned(),
        recording: false,
    };
    let lost = missing(&release, "list", &Items::new(), cli::accepts);
    assert_eq!(lost.len(), gone.lines().count(), "{lost:?}");
}
