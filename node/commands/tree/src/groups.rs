//! The command lists: the common commands for `shoal --help`, and all of them for `shoal help --all`.

use clap::{Arg, Command};

/// Headings with their commands, in the order in which they are shown.
pub type Groups = &'static [(&'static str, &'static str)];

const GLOBAL_OPTIONS: &str = "Global options";

/// The commands that `shoal --help` lists.
pub const COMMON: Groups = &[
    (
        "Deploy",
        "init plan apply scale restart rollback stop run job secret",
    ),
    ("Inspect", "status services jobs tasks logs exec why events"),
    (
        "Manage a cluster",
        "dev cluster context agents drain backup doctor",
    ),
];

const ALL: Groups = &[
    ("Daily use", "status apply plan logs exec why rollback run"),
    ("Spec files", "init validate get diff schema"),
    (
        "Services",
        "services scale restart suspend stop history deployments pause resume promote ingress",
    ),
    ("Jobs and lanes", "jobs job lanes lane"),
    (
        "Tasks",
        "tasks port-forward cp fs stats top explain kill events",
    ),
    ("Resilience", "chaos"),
    ("Coordination", "kv lock"),
    (
        "Images, secrets, networks and volumes",
        "image secret networks volumes trash",
    ),
    (
        "Agents",
        "agents site drain undrain cordon uncordon rebalance maintenance gone",
    ),
    (
        "Cluster setup",
        "dev cluster node config doctor upgrade import dashboards",
    ),
    (
        "Access",
        "login logout context token sso team audit keyring",
    ),
    (
        "Masters and recovery",
        "leader quorum backup restore reset inspect",
    ),
    (
        "Frameworks and roles",
        "frameworks offers teardown mesos-gateway roles weights quota reserve unreserve",
    ),
    (
        "Gossip",
        "members info join leave force-leave tags event query reachability rtt monitor",
    ),
    ("Other", "version completions man bench"),
];

/// Gives the root command a help that fits on one screen, and the global flags their own heading in every command.
pub fn common(root: Command) -> Command {
    let literal = *root.get_styles().get_literal();
    let mut template = template(&root, COMMON);
    for (flag, summary) in root.get_arguments().map(summarize) {
        template += &format!("  {literal}{flag:23}{literal:#}  {summary}\n");
    }
    template += "\n`shoal help --all` lists all commands. `shoal help COMMAND` explains one.";
    let root = root.mut_args(|flag| flag.help_heading(GLOBAL_OPTIONS));
    root.help_template(template)
}

/// Makes the help of the root command list every command.
pub fn all(root: Command) -> Command {
    let template = template(&root, ALL) + "{options}{after-help}";
    root.help_template(template)
}

/// A flag's syntax, and the first clause of its help.
fn summarize(flag: &Arg) -> (String, String) {
    let short = flag
        .get_short()
        .map(|it| format!("-{it},"))
        .unwrap_or_default();
    let long = flag.get_long().unwrap_or_default();
    let value = flag.get_value_names().map_or("", |names| names[0].as_str());
    let help = flag.get_help().unwrap_or_default().to_string();
    let clause = help.split([':', ',', '.']).next().unwrap_or_default();
    (format!("{short:3} --{long} {value}"), clause.to_owned())
}

/// The help up to the heading of the global flags.
fn template(root: &Command, groups: Groups) -> String {
    let styles = root.get_styles();
    let (header, literal) = (*styles.get_header(), *styles.get_literal());
    let names = groups.iter().flat_map(|(_, names)| names.split(' '));
    let width = names.map(str::len).max().unwrap_or(0);
    let mut template = String::from("{about}\n\n{usage-heading} {usage}\n");
    for (heading, names) in groups {
        template += &format!("\n{header}{heading}:{header:#}\n");
        for command in (names.split(' ')).filter_map(|name| root.find_subcommand(name)) {
            let (name, about) = (command.get_name(), command.get_about().unwrap_or_default());
            template += &format!("  {literal}{name:width$}{literal:#}  {about}");
            template.extend(
                command
                    .get_visible_aliases()
                    .map(|it| format!(" [alias: {it}]")),
            );
            template.push('\n');
        }
    }
    template + &format!("\n{header}{GLOBAL_OPTIONS}:{header:#}\n")
}
