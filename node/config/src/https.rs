//! The keys that modify the HTTP ports of a node with `tls`.

use shoal_host::failure::{Exit, Failure};
use shoal_http::server::CustomCertificate;

use crate::settings::Settings;

/// Reads the files of `https_certificate` and `https_key`, if they are set.
///
/// # Errors
/// [`Exit::Usage`]: they are not a usable pair.
pub fn read_certificate(settings: &Settings) -> Result<Option<CustomCertificate>, Failure> {
    let (Some(certificate), Some(key)) = (&settings.https_certificate, &settings.https_key) else {
        return Ok(None);
    };
    let loaded = CustomCertificate::load(&certificate.0, &key.0);
    loaded.map(Some).map_err(|why| {
        let hint = "https_certificate names the server's certificate followed by its intermediates, and https_key \
                    its RSA, ECDSA or Ed25519 key";
        Failure::new(Exit::Usage, format!("https_certificate: {why}"), hint)
    })
}

/// The keys that are set without a key that they need, each with its error and hint.
pub(crate) fn incomplete(settings: &Settings) -> Vec<(&'static str, String, String)> {
    let certificate = ("https_certificate", settings.https_certificate.is_some());
    let key = ("https_key", settings.https_key.is_some());
    let plain = ("plain_http", settings.plain_http.is_some());
    let tls = ("tls", settings.tls);
    let needs = [
        (certificate, key),
        (key, certificate),
        (certificate, tls),
        (plain, tls),
    ];
    let unmet = needs.into_iter().filter(|(one, needed)| one.1 && !needed.1);
    let found = unmet.map(|((name, _), (needed, _))| {
        let fix = match needed {
            "tls" => "run `shoal cluster init` or `shoal cluster join`".to_owned(),
            _ => format!("set {needed}"),
        };
        let error = format!("{name} is set, but {needed} is not");
        (name, error, format!("{fix}, or remove {name}"))
    });
    found.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::FilePath;

    #[test]
    fn a_key_without_its_prerequisite_is_reported() {
        let errors = |settings: &Settings| -> Vec<String> {
            incomplete(settings).into_iter().map(|it| it.1).collect()
        };
        let mut settings = Settings {
            https_certificate: Some(FilePath("/a.crt".into())),
            plain_http: Some(([127, 0, 0, 1], 8080).into()),
            ..Settings::default()
        };
        let expected = [
            "https_certificate is set, but https_key is not",
            "https_certificate is set, but tls is not",
            "plain_http is set, but tls is not",
        ];
        assert_eq!(errors(&settings), expected);
        (settings.tls, settings.https_key) = (true, Some(FilePath("/a.key".into())));
        assert!(errors(&settings).is_empty());
    }
}
