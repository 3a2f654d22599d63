//! Parses a node's fault domain: its region and zone.

use std::sync::Arc;

use shoal_api::FaultDomain;
use shoal_mesos::codec::Codec;
use shoal_mesos::proto::v1::DomainInfo;

use crate::limits::DOMAIN_NAME_BYTES;

/// Reads `region/zone`, or what `--domain` of Mesos takes:
/// `{"fault_domain": {"region": {"name": …}, "zone": {"name": …}}}`.
///
/// # Errors
/// The syntax is invalid, or a name is missing, too long or contains a forbidden character.
pub fn parse(text: &str) -> Result<FaultDomain, String> {
    let (region, zone) = match text.trim_start().starts_with('{') {
        true => of_message(text)?,
        false => {
            let parts = text.split_once('/');
            let parts = parts.ok_or_else(|| format!("'{text}' has no '/' after the region"))?;
            (parts.0.to_owned(), parts.1.to_owned())
        }
    };
    Ok(FaultDomain {
        region: name("region", &region)?,
        zone: name("zone", &zone)?,
    })
}

fn of_message(text: &str) -> Result<(String, String), String> {
    let info = Codec::Json.decode::<DomainInfo>(text.as_bytes());
    let info = info.map_err(|error| error.to_string())?;
    let domain = info.fault_domain.ok_or("'fault_domain' is missing")?;
    let region = domain.region.and_then(|region| region.name);
    let zone = domain.zone.and_then(|zone| zone.name);
    Ok((region.unwrap_or_default(), zone.unwrap_or_default()))
}

fn name(of: &str, text: &str) -> Result<Arc<str>, String> {
    let good = |c: char| !c.is_control() && c != '/';
    match text {
        "" => Err(format!("the {of} name is missing")),
        text if text.len() > DOMAIN_NAME_BYTES => Err(format!(
            "the {of} name has {} bytes; the limit is {DOMAIN_NAME_BYTES}",
            text.len()
        )),
        text if !text.chars().all(good) => Err(format!(
            "'{}' is not a valid {of} name",
            text.escape_debug()
        )),
        text => Ok(Arc::from(text)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_say_the_same() {
        let short = parse("west/w1").unwrap();
        assert_eq!((&*short.region, &*short.zone), ("west", "w1"));
        assert_eq!(short.to_string(), "west/w1");
        let long = r#"{"fault_domain": {"region": {"name": "west"}, "zone": {"name": "w1"}}}"#;
        assert_eq!(parse(long).unwrap(), short);
    }

    #[test]
    fn invalid_domains_are_refused() {
        let long = format!("west/{}", "z".repeat(DOMAIN_NAME_BYTES + 1));
        for bad in [
            "",
            "west",
            "/w1",
            "west/",
            "a/b/c",
            "a/b\n",
            "{}",
            "{",
            r#"{"fault_domain": {"region": {"name": "west"}}}"#,
            &long,
        ] {
            assert!(parse(bad).is_err(), "{bad}");
        }
    }
}
