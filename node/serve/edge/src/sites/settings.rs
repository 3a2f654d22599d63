//! `POST /shoal/v1/sites/NAME/set`.

use std::net::Ipv4Addr;

use http::{Request, StatusCode};
use hyper::body::Incoming;
use shoal_api::Feature;
use shoal_http::body;
use shoal_http::bounds::Bounds;
use shoal_http::reply::{self, Reply};
use shoal_master::Refused;
use shoal_master::site_settings::{self, Window};
use shoal_master_shell::records;
use shoal_serve_core::page;
use shoal_serve_core::state::Api;
use shoal_serve_native::v1::refusal;
use shoal_site::Settings;
use shoal_v1::sites::SiteSettings;

use super::status::{ledger, unknown};
use crate::limits::SITE_BANDWIDTH_MINIMUM;

pub(super) fn describe(settings: Settings) -> SiteSettings {
    SiteSettings {
        floating_address: Some(settings.floating_address).filter(|it| !it.is_empty()),
        local_tokens: Some(settings.local_tokens),
        bandwidth_bytes_per_second: Some(settings.bandwidth).filter(|it| *it > 0),
        update_window: Some(settings.update_window).filter(|it| !it.is_empty()),
    }
}

pub(super) async fn set(
    api: &Api,
    name: &str,
    request: Request<Incoming>,
) -> Result<Reply, Box<Reply>> {
    let invalid = |why: String| Box::new(reply::problem(StatusCode::BAD_REQUEST, why, "", ""));
    let (parts, incoming) = request.into_parts();
    page::refuse_form(&parts.headers)?;
    let bytes = body::read_text(Bounds::DOCUMENT, &parts.headers, incoming).await;
    let bytes = bytes.map_err(|error| reply::problem(error.status(), error.to_string(), "", ""))?;
    let change: SiteSettings = serde_json::from_slice(&bytes)
        .map_err(|why| invalid(format!("invalid settings: {why}")))?;
    let state = ledger(api, false).await?.state;
    if !state.level().supports(Feature::SiteSettings) {
        return Err(Box::new(refusal(&Refused::NeedsLevel(
            Feature::SiteSettings.level(),
        ))));
    }
    let site = state.sites().remove(name).ok_or_else(|| unknown(name))?;
    let hosts: Vec<&str> = site
        .members
        .iter()
        .map(|(_, row)| &*row.info.http.host)
        .collect();
    validate(&change, &hosts).map_err(invalid)?;
    let master = api.master.get().expect("it has answered a read");
    let updated = records::update(master, |records, writes| {
        let (old, change) = (site_settings::of(records, name), change.clone());
        let new = Settings {
            floating_address: change.floating_address.unwrap_or(old.floating_address),
            local_tokens: change.local_tokens.unwrap_or(old.local_tokens),
            bandwidth: change.bandwidth_bytes_per_second.unwrap_or(old.bandwidth),
            update_window: change.update_window.unwrap_or(old.update_window),
        };
        site_settings::set(writes, name, new.clone());
        Ok(reply::json(StatusCode::OK, &describe(new)))
    });
    updated
        .await
        .map_err(|refused| Box::new(refusal(&refused)))?
}

/// `hosts` holds the addresses of the site's agents.
fn validate(change: &SiteSettings, hosts: &[&str]) -> Result<(), String> {
    if *change == SiteSettings::default() {
        return Err("the request names no setting".to_owned());
    }
    if let Some(address) = change
        .floating_address
        .as_deref()
        .filter(|it| !it.is_empty())
    {
        let is_unicast = |ip: Ipv4Addr| (1..224).contains(&ip.octets()[0]);
        if !address.parse().is_ok_and(is_unicast) {
            return Err(format!(
                "invalid floating address '{address:.100}': expected an IPv4 unicast address without a prefix length"
            ));
        }
        if hosts.contains(&address) {
            return Err(format!(
                "{address} belongs to an agent of the site; choose an unused address"
            ));
        }
    }
    if let Some(window) = change.update_window.as_deref().filter(|it| !it.is_empty()) {
        Window::parse(window)
            .map_err(|why| format!("invalid update window '{window:.100}': {why}"))?;
    }
    if let Some(1..SITE_BANDWIDTH_MINIMUM) = change.bandwidth_bytes_per_second {
        return Err(format!(
            "the bandwidth must be at least {SITE_BANDWIDTH_MINIMUM} bytes per second"
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_setting_is_validated_and_can_be_unset() {
        let check = |field: &str| {
            validate(
                &serde_json::from_str(&format!("{{{field}}}")).unwrap(),
                &["10.0.0.1"],
            )
        };
        for (field, problem) in [
            (r#""window": "02:00-05:00""#, "no setting"),
            (r#""floating_address": "10.0.0.9/24""#, "prefix length"),
            (r#""floating_address": "224.0.0.1""#, "unicast"),
            (r#""floating_address": "10.0.0.1""#, "belongs to an agent"),
            (r#""update_window": "night""#, "HH:MM"),
            (r#""bandwidth_bytes_per_second": 5"#, "at least"),
        ] {
            assert!(check(field).unwrap_err().contains(problem), "{field}");
        }
        check(r#""floating_address": "", "update_window": "", "bandwidth_bytes_per_second": 0"#)
            .unwrap();
        check(r#""floating_address": "10.0.0.9", "update_window": "02:00-05:00""#).unwrap();
    }
}
