//! Reads the certificates for one registry from a directory with the layout of Docker's `certs.d`.
//!
//! In the subdirectory `HOST[:PORT]`, each `*.crt` is trusted, and `NAME.cert` with `NAME.key` is a client certificate.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use shoal_agent::image::is_docker_hub;
use shoal_http::client::Trust;

/// The certificates for a host. A missing directory adds none.
///
/// # Errors
/// A file cannot be read or is not PEM.
pub fn read(directory: &Path, host: &str) -> Result<Trust, String> {
    let directory = directory.join(if is_docker_hub(host) {
        "docker.io"
    } else {
        host
    });
    let mut trust = Trust::default();
    let entries = match fs::read_dir(&directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(trust),
        entries => {
            entries.map_err(|error| format!("cannot read {}: {error}", directory.display()))?
        }
    };
    let mut files: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
    files.sort();
    for file in files {
        match file.extension().and_then(|extension| extension.to_str()) {
            Some("crt") => trust.certificates.extend(certificates(&file)?),
            Some("cert") if trust.identity.is_none() => {
                let path = file.with_extension("key");
                let key = PrivateKeyDer::from_pem_file(&path);
                // The parser's errors can quote the key.
                let key = key.map_err(|_| format!("{} is missing or is not an unencrypted PEM key; name a CA certificate *.crt", path.display()))?;
                trust.identity = Some((certificates(&file)?, key));
            }
            Some(_) | None => {}
        }
    }
    Ok(trust)
}

fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    match CertificateDer::pem_file_iter(file).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
        Ok(all) if all.is_empty() => Err(format!("{} contains no PEM certificate", file.display())),
        all => all.map_err(|error| format!("cannot read {}: {error}", file.display())),
    }
}
