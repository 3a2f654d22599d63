//! The structure of the workspace: dependency arrows and import cycles.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::{crates, none, table, test_lines, texts};

/// Crates below the shell, each with the workspace crates that it may depend on. The prefix
/// `shoal-` is omitted.
const ARROWS: &[(&str, &str)] = &[
    ("api", ""),
    ("ledger", "api"),
    ("offers", "api ledger"),
    ("calendar", "api"),
    ("builtin", "api calendar ledger"),
    ("workload", "api builtin calendar"),
    ("feed", "api"),
    ("quorum", "api"),
    ("site", "api"),
    ("lanes", "api ledger"),
    ("kv", "api ledger"),
    (
        "master",
        "api ledger quorum offers builtin calendar feed kv lanes site workload",
    ),
    ("zookeeper", "api kv master"),
    ("membership", "api"),
    ("agent", "api feed lanes site"),
    ("failpoint", ""),
    ("portable", ""),
    ("durable", "portable"),
    ("repository", "portable"),
    ("backup", "api quorum"),
    ("disk", "api backup durable failpoint quorum"),
    ("file-tree", ""),
    ("keeper", "failpoint file-tree"),
    ("document", "api"),
    ("compose", "document"),
    ("chronos", "api builtin calendar document workload"),
    ("marathon", "api builtin document workload"),
    ("spec", "api builtin chronos document marathon workload"),
    (
        "controllers",
        "api builtin kv ledger master offers quorum site spec workload",
    ),
    ("import", "document spec workload"),
    ("mesos", "api"),
    ("publishing", "api builtin marathon master workload"),
    ("catalogue", ""),
    ("dashboards", "catalogue"),
];

/// Shell crates, each with the shell crates that it may depend on. It may also use their
/// dependencies, and every crate in [`ARROWS`].
const SHELL_ARROWS: &[(&str, &str)] = &[
    ("host", ""),
    ("program", "host"),
    ("pki", "host"),
    ("auth", "pki"),
    ("http", "auth"),
    ("client", "http"),
    ("v1", "client"),
    ("sso", "v1"),
    ("console", "http"),
    ("peer", "auth"),
    ("transfer", "client"),
    ("images", "transfer"),
    ("volumes", "images"),
    ("gossip-shell", "peer"),
    ("telemetry", "http"),
    ("usage", "v1"),
    ("seccomp", ""),
    ("ingress", "keeper"),
    ("netlink", ""),
    ("wireguard", "netlink"),
    ("network", "host site wireguard"),
    ("chaos", "http network program"),
    ("secrets", "client peer"),
    ("proxy", "client ingress network peer"),
    ("dataplane", "program proxy"),
    (
        "agent-shell",
        "network peer program seccomp secrets volumes",
    ),
    ("master-shell", "gossip-shell http"),
    ("routes", "proxy"),
    ("certificates", "master-shell routes secrets"),
    ("security", "master-shell secrets"),
    ("edge-shell", "agent-shell gossip-shell proxy"),
    ("floating", "agent-shell gossip-shell proxy"),
    ("consequences", "certificates security v1"),
    (
        "serve-core",
        "chaos consequences edge-shell routes security usage",
    ),
    ("serve-chaos", "serve-core v1"),
    ("serve-kv", "serve-core v1"),
    ("serve-mesos", "serve-core v1"),
    ("serve-marathon", "serve-core v1"),
    ("upgrade", "serve-core"),
    ("status", "consequences edge-shell"),
    ("serve-native", "serve-core sso status upgrade"),
    ("serve-edge", "serve-native"),
    ("serve-serf", "serve-native"),
    ("config", "agent-shell master-shell telemetry"),
    ("cli", "transfer v1"),
    ("experiment", "cli"),
    ("commands", "experiment"),
    ("bench", "cli serve-core"),
    ("repair", "cli"),
    ("setup", "config repair security"),
    (
        "node",
        "bench commands console dataplane floating serve-chaos serve-edge serve-kv serve-marathon serve-mesos serve-serf setup",
    ),
];

/// Directories of product crates, lowest first. A crate depends only on its own group and on earlier ones.
/// The agent's state machine is a pure crate, so it ranks below all shells.
const GROUPS: &str = "scheduler membership dashboards node/base node/formats node/controllers node/agent/machine \
    node/trust node/net node/secrets node/agent node/master node/identity node/serve node/config node/commands node";

/// Crates of [`ARROWS`] whose top-level modules have no import cycle. The rule also covers every shell crate.
const LAYERED: &[&str] = &["agent", "keeper", "master", "membership", "offers"];

/// Test crates. They may depend on anything, and no product crate may depend on them.
const TEST_CRATES: &[&str] = &[
    "chaos-tests",
    "compat",
    "features",
    "fixture",
    "fuzz",
    "sim",
    "testkit",
];

fn short(name: &str) -> &str {
    name.strip_prefix("shoal-").unwrap_or(name)
}

fn row(arrows: &[(&str, &'static str)], name: &str) -> Option<Vec<&'static str>> {
    let (_, to) = arrows.iter().find(|(from, _)| *from == name)?;
    Some(to.split_whitespace().collect())
}

/// The workspace crates that a product crate may depend on; `None` if no table names it.
fn allowed(name: &str) -> Option<Vec<&'static str>> {
    let Some(direct) = row(SHELL_ARROWS, name) else {
        return row(ARROWS, name);
    };
    let indirect = direct.iter().flat_map(|lower| allowed(lower)).flatten();
    let below = ARROWS.iter().map(|(name, _)| *name);
    Some(indirect.chain(below).chain(direct.clone()).collect())
}

fn dependencies<'a>(manifest: &'a str, section: &str) -> impl Iterator<Item = &'a str> {
    let lines = table(manifest, section).into_iter();
    lines.filter_map(|line| line.split(['.', ' ']).next())
}

#[test]
fn arrows_point_one_way() {
    let crates = crates();
    let mut wrong = Vec::new();
    for (_, name, manifest) in &crates {
        let allowed = allowed(short(name));
        if allowed.is_none() && !TEST_CRATES.contains(&short(name)) {
            wrong.push(format!("{name} is in no table of arrows"));
        }
        for dependency in dependencies(manifest, "dependencies") {
            let is_ours = crates.iter().any(|(_, name, _)| name == dependency);
            let forbids = |allowed: &Vec<&str>| !allowed.contains(&short(dependency));
            if is_ours && allowed.as_ref().is_some_and(forbids) {
                wrong.push(format!("{name} depends on {dependency}"));
            }
            if dependency == "raft" && name != "shoal-quorum" {
                wrong.push(format!("{name} depends on raft; only shoal-quorum may"));
            }
        }
    }
    none("crates depend in one direction", wrong);
}

#[test]
fn groups_depend_only_on_lower_groups() {
    let crates = crates();
    let rank = |wanted: &str| {
        let (directory, ..) = crates.iter().find(|(_, name, _)| name == wanted)?;
        (GROUPS.split(' ')).position(|group| directory.starts_with(group))
    };
    assert!(rank("shoal-auth") < rank("shoal-http"));
    let mut wrong = Vec::new();
    for (_, name, manifest) in crates.iter().filter(|(_, name, _)| rank(name).is_some()) {
        let higher = dependencies(manifest, "dependencies").filter(|it| rank(it) > rank(name));
        wrong.extend(higher.map(|it| format!("{name} depends on {it}")));
    }
    none("groups of crates depend in one direction", wrong);
}

#[test]
fn every_workspace_dependency_is_used() {
    let crates = crates();
    let sections = [
        "dependencies",
        "dev-dependencies",
        "build-dependencies",
        "target.'cfg(windows)'.dependencies",
    ];
    let used: BTreeSet<&str> = crates
        .iter()
        .flat_map(|(_, _, manifest)| sections.map(|section| dependencies(manifest, section)))
        .flatten()
        .collect();
    let root = std::fs::read_to_string(super::root().join("Cargo.toml")).unwrap();
    let unused = dependencies(&root, "workspace.dependencies").filter(|name| !used.contains(name));
    none(
        "the root manifest lists no unused dependency",
        unused.map(str::to_owned).collect(),
    );
}

/// The first segment of each path that follows `prefix`, looking into one `{…}` group.
fn names_after(code: &str, prefix: &str) -> Vec<String> {
    let word = |text: &str| -> String {
        let is_word = |c: &char| c.is_alphanumeric() || *c == '_';
        text.trim_start().chars().take_while(is_word).collect()
    };
    let mut names = Vec::new();
    for (at, _) in code.match_indices(prefix) {
        let rest = &code[at + prefix.len()..];
        if code[..at].ends_with(|c: char| c.is_alphanumeric() || "_:".contains(c)) {
            continue;
        }
        names.push(word(rest));
        let mut depth = 0;
        for (at, c) in rest.char_indices() {
            depth += i32::from(c == '{') - i32::from(c == '}');
            match (depth, c) {
                (..=0, _) => break,
                (1, '{' | ',') => names.push(word(&rest[at + 1..])),
                _ => {}
            }
        }
    }
    names
}

/// For each top-level module of a crate, the other top-level modules that it imports outside
/// tests. Paths are relative to `src`. Items that `lib.rs` defines or re-exports are not followed.
fn imports(files: &[(PathBuf, &str)]) -> BTreeMap<String, BTreeSet<String>> {
    let top = |path: &Path| {
        let first = path.iter().next().unwrap_or_default();
        first.to_string_lossy().trim_end_matches(".rs").to_owned()
    };
    let modules: BTreeSet<String> = files.iter().map(|(path, _)| top(path)).collect();
    let mut graph: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (path, text) in files {
        let lines = text.lines().zip(test_lines(path, text));
        let code: String = lines
            .filter(|(line, is_test)| !is_test && !line.trim_start().starts_with("//"))
            .map(|(line, _)| format!("{line}\n"))
            .collect();
        let depth = path.iter().count() - usize::from(path.ends_with("mod.rs"));
        let mut names = names_after(&code, "crate::");
        names.extend(names_after(&code, &"super::".repeat(depth)));
        names.retain(|name| modules.contains(name) && *name != top(path));
        graph.entry(top(path)).or_default().extend(names);
    }
    graph
}

/// The modules that can reach themselves through imports.
fn in_cycles(graph: &BTreeMap<String, BTreeSet<String>>) -> Vec<&str> {
    let reaches_itself = |start: &&String| {
        let (mut seen, mut open) = (BTreeSet::new(), vec![*start]);
        while let Some(module) = open.pop() {
            open.extend(graph[module].iter().filter(|next| seen.insert(*next)));
        }
        seen.contains(start)
    };
    let modules = graph.keys().filter(reaches_itself);
    modules.map(String::as_str).collect()
}

#[test]
fn layered_crates_have_no_import_cycle() {
    let sources = texts(&["rs"]);
    let mut cycles = Vec::new();
    for (directory, name, _) in crates() {
        if row(SHELL_ARROWS, short(&name)).is_none() && !LAYERED.contains(&short(&name)) {
            continue;
        }
        let src = directory.join("src");
        let files: Vec<(PathBuf, &str)> = sources
            .iter()
            .filter_map(|(path, text)| Some((path.strip_prefix(&src).ok()?.to_owned(), &**text)))
            .collect();
        let graph = imports(&files);
        let modules = in_cycles(&graph);
        if !modules.is_empty() {
            cycles.push(format!("{name}: {}", modules.join(", ")));
        }
    }
    none("top-level modules import in one direction", cycles);
}

#[test]
fn the_layout_rules_find_violations() {
    let files = [
        ("a.rs", "use crate::{b::{X, d}, limits};"),
        ("b/mod.rs", "fn f() { super::c::g() }"),
        ("c/inner.rs", "use super::super::a;\nuse super::d;"),
        ("d.rs", "use crate::a;"),
        ("limits.rs", "#[cfg(test)]\nuse crate::a;"),
    ];
    let graph = imports(&files.map(|(path, text)| (PathBuf::from(path), text)));
    assert_eq!(in_cycles(&graph), ["a", "b", "c"]);
    let may_use = |from, to| allowed(from).unwrap().contains(&to);
    assert!(may_use("serve-mesos", "host") && may_use("cli", "ledger"));
    assert!(!may_use("agent-shell", "master-shell") && !may_use("master-shell", "agent-shell"));
    assert!(!may_use("serve-native", "serve-mesos") && !may_use("config", "cli"));
}

/// Records of all kinds share one table, and are declared in many crates.
#[test]
fn no_two_kinds_of_record_share_a_number() {
    let mut kinds: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (path, text) in texts(&["rs"]) {
        let lines = text.lines().zip(test_lines(&path, &text));
        for (line, _) in lines.filter(|(_, is_test)| !is_test) {
            if let Some(number) = line.trim().strip_prefix("const KIND: u32 = ") {
                let users = kinds.entry(number.to_owned()).or_default();
                users.push(path.display().to_string());
            }
        }
    }
    assert!(kinds.len() >= 15, "the rule finds only {kinds:?}");
    let shared = kinds.values().filter(|users| users.len() > 1);
    let shared = shared.map(|users| users.join(", ")).collect();
    none("`Record::KIND` is unique", shared);
}

/// The client-only binary also runs on macOS and Windows.
#[test]
fn the_client_contains_no_part_of_a_node() {
    let tree = super::tree("shoal-commands");
    let parts = [
        "agent", "chaos", "config", "disk", "images", "keeper", "volumes",
    ];
    let found = parts.map(|it| format!("shoal-{it}")).into_iter();
    assert!(tree.contains("shoal-cli"));
    none(
        "the client needs no node",
        found.filter(|it| tree.contains(it)).collect(),
    );
}

/// CI builds the workspace, where the fuzzer enables this feature everywhere. Users build without it.
#[test]
fn a_reexport_needs_the_fuzzing_feature_exactly_if_its_function_does() {
    const GATE: &str = "#[cfg(feature = \"fuzzing\")]";
    let sources = texts(&["rs"]);
    let (mut wrong, mut checked) = (Vec::new(), 0);
    for (directory, ..) in crates() {
        let src = directory.join("src");
        let own = sources.iter().filter(|(path, _)| path.starts_with(&src));
        let lines: Vec<_> = own
            .flat_map(|(_, text)| text.lines().zip(text.lines().skip(1)))
            .collect();
        let is_gated = |name: &str| {
            let start = format!("pub fn {name}(");
            lines
                .iter()
                .any(|(before, line)| *before == GATE && line.starts_with(&start))
        };
        for (before, line) in &lines {
            let path = line
                .strip_prefix("pub use ")
                .and_then(|it| it.strip_suffix(';'));
            let name = path.and_then(|it| it.split(' ').next()?.rsplit("::").next());
            checked += usize::from(name.is_some() && *before == GATE);
            if name.is_some_and(|name| is_gated(name) != (*before == GATE)) {
                wrong.push(format!("{}: {line}", src.display()));
            }
        }
    }
    assert!(checked > 0, "the rule finds no gated re-export");
    none("the default build has every item that it exports", wrong);
}
