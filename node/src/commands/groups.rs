//! The command list of `shoal --help`, grouped by chore with the daily ones first.

use clap::Command;

/// Each heading with its commands, in the order in which they are shown.
const GROUPS: &[(&str, &str)] = &[
    ("Daily use", "status apply plan logs exec why rollback run"),
    ("Spec files", "init validate get diff schema"),
    (
        "Services",
        "services scale restart suspend stop history deployments pause resume",
    ),
    ("Jobs and lanes", "jobs job lanes lane"),
    (
        "Tasks",
        "tasks port-forward fs stats top explain kill events",
    ),
    ("Resilience", "chaos"),
    ("Coordination", "kv lock"),
    ("Secrets and volumes", "secret volumes trash"),
    (
        "Agents",
        "agents site drain undrain cordon uncordon rebalance maintenance gone",
    ),
    (
        "Cluster setup",
        "dev cluster node config doctor upgrade import dashboards",
    ),
    ("Access", "context token audit keyring"),
    (
        "Masters and recovery",
        "leader quorum backup restore reset inspect",
    ),
    (
        "Frameworks and roles",
        "frameworks offers teardown roles weights quota reserve unreserve",
    ),
    (
        "Gossip",
        "members info join leave force-leave tags event query reachability rtt monitor",
    ),
    ("Other", "version completions man bench"),
];

/// Replaces the flat command list in the help of the root command.
pub fn grouped(root: Command) -> Command {
    let styles = root.get_styles();
    let (header, literal) = (*styles.get_header(), *styles.get_literal());
    let names = GROUPS.iter().flat_map(|(_, names)| names.split(' '));
    let width = names.map(str::len).max().unwrap_or(0);
    let mut template = String::from("{about}\n\n{usage-heading} {usage}\n");
    for (heading, names) in GROUPS {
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
    template += "\nRun `shoal help COMMAND` for the options and examples of a command.\n";
    template += &format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    root.help_template(template)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    use crate::commands::tree::Flags;

    #[test]
    fn every_visible_command_is_in_one_group() {
        let mut root = grouped(Flags::command());
        let help = root.render_help().to_string();
        let visible = root.get_subcommands().filter(|it| !it.is_hide_set());
        for name in visible.map(Command::get_name).filter(|it| *it != "help") {
            let start = format!("  {name} ");
            let lines = help.lines().filter(|line| line.starts_with(&start));
            assert_eq!(lines.count(), 1, "add `{name}` to one entry of GROUPS");
        }
    }
}
