//! What `shoal dev --sites` prints once the sites are ready.

use std::collections::BTreeMap;

use shoal_builtin::jobs::arguments::quote;
use shoal_client::target::DEFAULT_ADDRESS;
use shoal_config::settings::Settings;

use super::flags::DevFlags;

/// The agents of each site, and commands to try. Empty without sites.
pub fn instructions(flags: &DevFlags, nodes: &[Settings]) -> String {
    let mut sites = BTreeMap::<_, Vec<String>>::new();
    let agents = nodes.iter().filter_map(|it| Some((it.site.as_ref()?, it)));
    for (site, node) in agents {
        let site = site.to_string();
        let addresses = sites.entry((site.len(), site)).or_default();
        addresses.push(node.agent_http.to_string());
    }
    let Some(((_, site), agents)) = sites.first_key_value() else {
        return String::new();
    };
    let lines = sites.iter();
    let lines =
        lines.map(|((_, site), agents)| format!("site {site} agents {}\n", agents.join(" ")));
    let program = std::env::args().next();
    let shoal = quote(program.as_deref().unwrap_or("shoal"));
    let (mut addr, mut cluster) = (String::new(), String::new());
    if flags.http.to_string() != DEFAULT_ADDRESS {
        addr = format!(" --addr {}", flags.http);
        cluster = format!(" --http {}", flags.http);
    }
    format!(
        "{}\nApply a service with `site = \"{site}\"` and `standby = 1`, then try these in another terminal:\n\n  \
         {shoal} site status {site}{addr}\n  \
         {shoal} dev cut {site}{cluster}\n  \
         {shoal} dev kill {site}-a{cluster}\n  \
         {shoal} site status --addr {}\n  \
         {shoal} dev start {site}-a{cluster}\n  \
         {shoal} dev heal{cluster}\n",
        lines.collect::<String>(),
        agents[1]
    )
}
