//! The reference and the alerts agree with the table.

use std::collections::BTreeSet;

use shoal_dashboards::conditions::{alert_of, named};

use crate::conditions::ALL;

#[test]
fn the_reference_has_one_row_for_each_condition() {
    let page = include_str!("../../../../../docs/reference/conditions.md");
    let table = page
        .lines()
        .skip_while(|it| !it.starts_with("| Condition |"));
    let mut rows = Vec::from_iter(table.take_while(|it| it.starts_with('|')).skip(2));
    let mut missing = Vec::new();
    for condition in ALL {
        let alert = alert_of(condition.name).map_or("None".to_owned(), |it| format!("`{it}`"));
        let row = format!("| `{}` | {} | {alert} |", condition.name, condition.help);
        match rows.iter().position(|it| *it == row) {
            Some(at) => _ = rows.remove(at),
            None => missing.push(row),
        }
    }
    assert!(
        missing.is_empty() && rows.is_empty(),
        "docs/reference/conditions.md lacks {missing:#?}, and must not have {rows:#?}"
    );
}

#[test]
fn the_alert_of_each_condition_exists() {
    let groups = shoal_dashboards::alerts::all();
    let alerts = BTreeSet::from_iter(groups.iter().flat_map(|it| &it.alerts).map(|it| it.name));
    for alert in ALL.iter().filter_map(|it| alert_of(it.name)) {
        assert!(alerts.contains(alert), "{alert} is not an alert");
    }
}

#[test]
fn the_alerts_name_only_conditions() {
    let names = named();
    assert!(!names.is_empty());
    for name in names {
        assert!(
            ALL.iter().any(|it| it.name == name),
            "{name} is not a condition"
        );
    }
}
