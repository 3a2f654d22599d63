//! Computes SHA-256 digests of streams and byte strings.

use std::io::{self, Read};

use ring::digest::{Context, SHA256};
use shoal_agent::image::Digest;

use crate::allowance::Allowance;

/// A reader that hashes and counts its bytes, and deducts them from an allowance.
pub struct HashingReader<'a, R> {
    inner: R,
    sum: Context,
    length: u64,
    allowance: &'a Allowance,
}

impl<'a, R: Read> HashingReader<'a, R> {
    /// Wraps `inner`, starting at its current position.
    pub fn new(inner: R, allowance: &'a Allowance) -> HashingReader<'a, R> {
        HashingReader {
            inner,
            sum: Context::new(&SHA256),
            length: 0,
            allowance,
        }
    }

    /// Reads to the end, and returns the digest and the length of the whole stream.
    ///
    /// # Errors
    /// A read fails, or the allowance is used up.
    pub fn finish(mut self) -> io::Result<(Digest, u64)> {
        io::copy(&mut self, &mut io::sink())?;
        Ok((digest(self.sum), self.length))
    }
}

impl<R: Read> Read for HashingReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.inner.read(buffer)?;
        self.sum.update(&buffer[..length]);
        self.length += length as u64;
        self.allowance.take(length as u64)?;
        Ok(length)
    }
}

/// Finishes a hash, and returns its digest.
pub fn digest(sum: Context) -> Digest {
    let digits = sum.finish();
    let digits = digits.as_ref().iter().map(|byte| format!("{byte:02x}"));
    Digest::of_hexadecimal(&digits.collect::<String>()).expect("SHA-256 has as many digits")
}

/// The digest of these bytes.
pub fn digest_of(bytes: &[u8]) -> Digest {
    let mut sum = Context::new(&SHA256);
    sum.update(bytes);
    digest(sum)
}
