//! `shoal site set`, and the settings in `shoal site status`.

use clap::{ArgGroup, Args};
use shoal_client::client::Client;
use shoal_host::failure::Failure;
use shoal_http::query::encode;
use shoal_v1::sites::{PATH, SiteSettings};

use crate::list::confirm;
use crate::output::OutputForm;
use crate::output::page::Page;
use crate::output::style::Style;
use crate::response::{read, to_json};

/// `shoal site set`.
#[derive(Clone, Debug, Args)]
#[command(group(ArgGroup::new("setting").required(true).multiple(true)))]
pub struct SetFlags {
    /// The site.
    name: String,
    /// An unused IPv4 address on the site's LAN, which one healthy agent holds, or `none`.
    #[arg(long, value_name = "ADDRESS", group = "setting")]
    floating_address: Option<String>,
    /// Whether API tokens may run local actions, such as a restart while the site is dark. Root always may.
    #[arg(long, value_name = "BOOL", group = "setting")]
    local_tokens: Option<bool>,
    /// How much the site may download per second, such as 500KiB, or `unlimited`.
    #[arg(long, value_name = "SIZE", group = "setting", value_parser = bandwidth)]
    bandwidth: Option<u64>,
    /// When rollouts and upgrades may start, such as '02:00-05:00 Europe/Berlin', or `none`.
    #[arg(long, value_name = "WINDOW", group = "setting")]
    update_window: Option<String>,
}

fn bandwidth(text: &str) -> Result<u64, String> {
    let size = text.strip_suffix("/s").unwrap_or(text);
    // Links are sold in bits per second, so a bare number or `Mb` is probably not meant as bytes.
    match size.ends_with('B') || size == "unlimited" {
        true => crate::flags::quota(size),
        false => Err(
            "expected bytes per second with a unit, such as 500KiB or 2MiB, or `unlimited`"
                .to_owned(),
        ),
    }
}

pub(crate) fn set(client: &Client, form: OutputForm, flags: SetFlags) -> Result<(), Failure> {
    let unset = |value: String| {
        if value == "none" {
            String::new()
        } else {
            value
        }
    };
    let change = to_json(&SiteSettings {
        floating_address: flags.floating_address.map(unset),
        local_tokens: flags.local_tokens,
        bandwidth_bytes_per_second: flags.bandwidth,
        update_window: flags.update_window.map(unset),
    });
    let document = client.send(
        "POST",
        &format!("{PATH}/{}/set", encode(&flags.name)),
        Some(&change),
    )?;
    let (mut page, settings) = (Page::new(Style::stdout()), read::<SiteSettings>(&document)?);
    page.field("Site", &flags.name);
    if let Some(address) = &settings.floating_address {
        page.field("Address", address);
    }
    write(&mut page, &settings);
    confirm(form, &document, &page.finish())
}

/// Writes the settings that differ from their defaults, except the floating address.
pub(crate) fn write(page: &mut Page, settings: &SiteSettings) {
    if let Some(window) = &settings.update_window {
        page.field("Updates", window);
    }
    if let Some(bytes) = settings.bandwidth_bytes_per_second {
        page.field(
            "Downloads",
            &format!("at most {} KiB/s", (bytes + 512) >> 10),
        );
    }
    if settings.local_tokens == Some(true) {
        page.field("Tokens", "may run local actions");
    }
}
