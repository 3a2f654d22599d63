//! Checks that the built `shoal` binary still has what the last release lists in `interfaces/*.txt`.

mod cli;
mod keys;
mod script;

use std::collections::BTreeSet;
use std::fs;

use shoal_catalogue::{CATALOGUE, Kind};
use shoal_fixture::cluster::Cluster;

use crate::lists::{self, Release};
use crate::removed;

/// The items of one list, one per line.
type Items = BTreeSet<String>;

const ADVICE: &str = "\
Programs that follow the release's user docs must keep working. A line may go only if those docs lack it, or if users
gain and CHANGELOG.md has the upgrade step. Then add it to chaos-tests/compat/removed.txt, below that reason.
Do not edit a release's lists. The requests behind the lists are in interfaces/script.";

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

/// Fails the test unless `removed.txt` lists each of the lost items.
fn assert_listed(release: &Release, mut lost: Vec<String>) {
    lost.retain(|item| !removed::lists(item));
    release.assert_kept(&lost, ADVICE);
}

#[test]
fn released_commands_flags_and_keys_exist() {
    let (release, commands, keys) = (lists::last(), cli::commands(), cli::configuration());
    let mut lost = missing(&release, "commands.txt", &commands, cli::accepts);
    lost.extend(missing(&release, "configuration.txt", &keys, cli::accepts));
    assert_listed(&release, lost);
}

#[test]
fn released_routes_fields_and_metrics_exist() {
    let release = lists::last();
    // The script ends by stopping the node, so there is no final backup.
    let mut cluster = Cluster::stopped();
    cluster.launch(cli::shoal(), &[]);
    let seen = script::run(&cluster, &release.directory.join("interfaces"));
    let has_field = |item: &str| script::has_field(&seen.fields, item);
    let lost = [
        missing(&release, "routes.txt", &seen.routes, |_| false),
        missing(&release, "exit-codes.txt", &seen.exit_codes, |_| false),
        missing(&release, "fields.txt", &seen.fields, has_field),
        missing(&release, "file-keys.txt", &seen.file_keys, |_| false),
        missing(&release, "metrics.txt", &metrics(&seen.metrics), |_| false),
    ];
    assert_listed(&release, lost.concat());
}

/// Other tests keep the tables of these pages equal to the source.
#[test]
fn released_codes_and_conditions_exist() {
    let mut codes = Items::new();
    for (kind, page) in [("code", "codes.md"), ("condition", "conditions.md")] {
        let page = fs::read_to_string(lists::source().join("docs/reference").join(page)).unwrap();
        let cells = page.lines().filter_map(|line| line.strip_prefix("| `"));
        let names = cells.filter_map(|cells| cells.split_once("` |"));
        codes.extend(names.map(|(name, _)| format!("{kind} {name}")));
    }
    let release = lists::last();
    assert_listed(&release, missing(&release, "codes.txt", &codes, |_| false));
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
