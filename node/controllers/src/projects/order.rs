//! Sorts the members of a project into layers by their dependencies.

use std::collections::BTreeMap;

use shoal_spec::operations::contains;

/// The names in `dependencies`, each in a later layer than all that it depends on, directly or not. A dependency is the
/// absolute path of a member or of a group of members.
pub fn layers(dependencies: &BTreeMap<String, Vec<String>>) -> Vec<Vec<&str>> {
    let needs = |one: &str, other: &str| {
        one != other
            && dependencies[one]
                .iter()
                .any(|path| path == other || contains(path, other))
    };
    let (mut open, mut layers) = (
        Vec::from_iter(dependencies.keys().map(String::as_str)),
        Vec::new(),
    );
    while !open.is_empty() {
        let (mut later, mut ready): (Vec<&str>, Vec<&str>) = open
            .iter()
            .partition(|one| open.iter().any(|other| needs(one, other)));
        // The ledger refuses cycles of services, but not of definitions with `sites`.
        if ready.is_empty() {
            ready.append(&mut later);
        }
        layers.push(ready);
        open = later;
    }
    layers
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sorted(all: &[(&str, &[&str])]) -> String {
        let all = all.iter().map(|(id, needs)| {
            (
                id.to_string(),
                Vec::from_iter(needs.iter().map(ToString::to_string)),
            )
        });
        Vec::from_iter(layers(&all.collect()).iter().map(|it| it.join(" "))).join(", ")
    }

    #[test]
    fn a_member_follows_its_dependencies_and_a_cycle_ends() {
        assert_eq!(
            sorted(&[
                ("/p/web", &["/p/data", "/elsewhere"]),
                ("/p/data/db", &[]),
                ("/p/proxy", &["/p/web"]),
                ("/p/cron", &[])
            ]),
            "/p/cron /p/data/db, /p/web, /p/proxy"
        );
        assert_eq!(
            sorted(&[("/p/a", &["/p/b"]), ("/p/b", &["/p/a"]), ("/p/c", &[])]),
            "/p/c, /p/a /p/b"
        );
    }
}
