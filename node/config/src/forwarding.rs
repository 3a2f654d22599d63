//! The `forward_*` keys, with which an agent sends task logs and metrics to other machines.

use shoal_api::size;
use shoal_host::failure::{Exit, Failure};
use shoal_host::roles::NodeRoles;
use shoal_telemetry::limits::BUFFER_MIN_BYTES;

use crate::key::FilePath;
use crate::settings::Settings;

/// The settings of an agent that has a destination. Other nodes ignore the keys, so all can share one file.
///
/// # Errors
/// [`Exit::Usage`]: the buffer is too small, or a file cannot be used.
pub fn read(settings: &Settings) -> Result<Option<shoal_telemetry::settings::Settings>, Failure> {
    let path = |file: &Option<FilePath>| file.clone().map(|it| it.0);
    let own = shoal_telemetry::settings::Settings {
        otlp: settings.forward_otlp.clone(),
        otlp_headers: path(&settings.forward_otlp_headers_file),
        syslog: settings.forward_syslog.clone(),
        metrics: settings.forward_metrics.clone(),
        metrics_headers: path(&settings.forward_metrics_headers_file),
        metrics_interval: settings.forward_metrics_interval.duration(),
        buffer_bytes: settings.forward_buffer_size.0,
        labels: settings.forward_labels.0.clone(),
        ca: path(&settings.forward_ca_file),
        client_certificate: path(&settings.forward_client_certificate_file),
    };
    if !own.is_enabled() || !NodeRoles::of(&settings.roles).agent {
        return Ok(None);
    }
    let checked = match own.buffer_bytes < BUFFER_MIN_BYTES {
        true => Err(format!(
            "forward_buffer_size must be at least {}",
            size::write(BUFFER_MIN_BYTES)
        )),
        false => own.check_files(),
    };
    let hint = "correct the forward_* key or its file; see docs/how-to/forwarding.md";
    checked
        .map(|()| Some(own))
        .map_err(|why| Failure::new(Exit::Usage, why, hint))
}

/// The key at which an error of [`read`] is reported: that of the first destination.
pub fn key(settings: &Settings) -> &'static str {
    match (&settings.forward_otlp, &settings.forward_syslog) {
        (Some(_), _) => "forward_otlp",
        (None, Some(_)) => "forward_syslog",
        (None, None) => "forward_metrics",
    }
}
