//! Reads the ports that an image exposes.

/// The lowest TCP port in an image's configuration.
pub(crate) fn lowest_port(config: &[u8]) -> Option<u16> {
    let config: serde_json::Value = serde_json::from_slice(config).ok()?;
    lowest_exposed(&config["config"])
}

/// The lowest TCP port in an image's execution parameters.
pub(crate) fn lowest_exposed(parameters: &serde_json::Value) -> Option<u16> {
    let all = parameters["ExposedPorts"].as_object()?.keys();
    let all = all.filter_map(|it| it.trim_end_matches("/tcp").parse().ok());
    all.filter(|it| *it != 0).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_port_is_a_tcp_port() {
        let config =
            br#"{"config":{"ExposedPorts":{"53/udp":{},"8080/tcp":{},"443":{},"0/tcp":{}}}}"#;
        assert_eq!(lowest_port(config), Some(443));
        assert_eq!(lowest_port(br#"{"config":null}"#), None);
    }
}
