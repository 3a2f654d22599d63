//! Checks a binary: its minisign signature, the version in the signed comment, and the architecture in its ELF header.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use minisign_verify::{PublicKey, Signature};
use ring::digest::{Context, SHA256};
use shoal_controllers::upgrades::record::Binary;

use crate::limits::{UPGRADE_CHUNK_BYTES, UPGRADE_MESSAGE_BYTES};

/// A signature that names a configured key.
pub struct Claim {
    /// The version in its trusted comment. It is authentic only after [`Claim::verify`].
    pub version: String,
    text: String,
    signature: Signature,
    key: PublicKey,
}

impl std::fmt::Debug for Claim {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.text)
    }
}

impl Claim {
    /// Parses the contents of a `.minisig` file.
    ///
    /// # Errors
    /// It is malformed, names no version, or was made by none of `keys`.
    pub fn parse(text: &str, keys: &[String]) -> Result<Claim, String> {
        let signature = Signature::decode(text)
            .ok()
            .filter(|_| text.len() <= UPGRADE_MESSAGE_BYTES);
        let signature = signature.ok_or("the signature is not in minisign's format")?;
        let version = signature
            .trusted_comment()
            .strip_prefix("shoal ")
            .filter(|it| is_version(it));
        let version = version.ok_or(
            "the signature names no version; sign with `minisign -S -m FILE -t 'shoal VERSION'`",
        )?;
        let mut keys = keys.iter().filter_map(|it| PublicKey::from_base64(it).ok());
        let key = keys.find(|it| it.verify_stream(&signature).is_ok());
        let key = key.ok_or(
            "the signature is not by a key in upgrade_keys, or is in minisign's legacy format",
        )?;
        Ok(Claim {
            version: version.to_owned(),
            text: text.to_owned(),
            signature,
            key,
        })
    }

    /// Verifies a file and describes it. It blocks.
    ///
    /// # Errors
    /// The file is unreadable, differs from what was signed, or is no executable.
    pub fn verify(self, file: &Path) -> Result<Binary, String> {
        let mut verifier = self
            .key
            .verify_stream(&self.signature)
            .map_err(|it| it.to_string())?;
        let mut found = None;
        let digest = scan(file, |chunk| {
            found.get_or_insert_with(|| architecture(chunk));
            verifier.update(chunk);
        });
        let digest = digest.map_err(|error| format!("cannot read the binary: {error}"))?;
        verifier
            .finalize()
            .map_err(|_| "the signature does not match the binary")?;
        let architecture = found
            .flatten()
            .ok_or("the file is not an ELF executable for x86_64 or aarch64")?;
        Ok(Binary {
            digest,
            version: self.version,
            architecture: architecture.to_owned(),
            signature: self.text,
        })
    }
}

fn is_version(text: &str) -> bool {
    let numbers = text.split(['-', '+']).next().unwrap_or_default().split('.');
    numbers.map(|it| it.parse::<u32>().is_ok()).eq([true; 3])
        && text.len() <= 64
        && text
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || ".-+".contains(it))
}

/// Source: elf(5), `e_ident` and `e_machine`.
fn architecture(header: &[u8]) -> Option<&'static str> {
    match header
        .get(18..20)
        .filter(|_| header.starts_with(b"\x7fELF\x02\x01"))?
    {
        [62, 0] => Some("x86_64"),
        [183, 0] => Some("aarch64"),
        _ => None,
    }
}

/// The SHA-256 of a file, in hexadecimal. It blocks.
pub(crate) fn digest(file: &Path) -> io::Result<String> {
    scan(file, |_| {})
}

fn scan(file: &Path, mut visit: impl FnMut(&[u8])) -> io::Result<String> {
    let (mut file, mut hash) = (File::open(file)?, Context::new(&SHA256));
    let mut chunk = vec![0; UPGRADE_CHUNK_BYTES];
    while let length @ 1.. = file.read(&mut chunk)? {
        hash.update(&chunk[..length]);
        visit(&chunk[..length]);
    }
    Ok(hash
        .finish()
        .as_ref()
        .iter()
        .map(|it| format!("{it:02x}"))
        .collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: &[u8] = b"\x7fELF\x02\x01............\xb7\0";
    const KEY: &str = "RWQUL19u1ktinA3wvV6WP86JGjC+CSRFMzmBAoGNiDO9f1JDxfCOxUUv";
    /// Written by minisign.
    const SIGNATURE: &str = "untrusted comment: signature from minisign secret key
RUQUL19u1ktinNbo07td2Wt2piNbm3Fm2hG+/NI2jx2eS/KmTePKldMk4Jaqw5ofyGVKMAOK0tsxCuzjRNxJimGjbv+gxBvLIg8=
trusted comment: shoal 0.4.0
6Wia+rvtTbb7VMEShtmCk5qZwxE5DNfNi03Tj84W9rRhdc6I7v4YZI5U3qSBIuvmUPcOwvcc0x3QX9DBLZzGBw==
";

    #[test]
    fn the_signature_covers_the_contents_and_the_version() {
        let (file, keys) = (tempfile::NamedTempFile::new().unwrap(), [KEY.to_owned()]);
        let verify = |contents: &[u8], signature: &str| {
            std::fs::write(&file, contents).unwrap();
            Claim::parse(signature, &keys)?.verify(file.path())
        };
        let binary = verify(HEADER, SIGNATURE).unwrap();
        assert_eq!([binary.version, binary.architecture], ["0.4.0", "aarch64"]);
        let mismatch = Err("the signature does not match the binary".to_owned());
        assert_eq!(verify(&[HEADER, b"x"].concat(), SIGNATURE), mismatch);
        assert_eq!(
            verify(HEADER, &SIGNATURE.replace("0.4.0", "0.5.0")),
            mismatch
        );
        assert!(Claim::parse(SIGNATURE, &[]).is_err());
    }
}
