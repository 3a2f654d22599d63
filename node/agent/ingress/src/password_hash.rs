//! The hashes of `htpasswd`: bcrypt, MD5 as in crypt(3) and Apache, and SHA-1.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use md5::{Digest as _, Md5};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};

use crate::limits;

const ALPHABET: &[u8; 64] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";

enum Hash<'a> {
    Bcrypt,
    Md5 {
        magic: &'a str,
        salt: &'a str,
        sum: &'a str,
    },
    Sha1(Vec<u8>),
}

fn parse(hash: &str) -> Option<Hash<'_>> {
    if let Some(encoded) = hash.strip_prefix("{SHA}") {
        let sum = BASE64_STANDARD.decode(encoded).ok();
        return sum.filter(|it| it.len() == 20).map(Hash::Sha1);
    }
    for magic in ["$apr1$", "$1$"] {
        if let Some((salt, sum)) = hash.strip_prefix(magic).and_then(|it| it.split_once('$')) {
            return (salt.len() <= 8 && sum.len() == 22).then_some(Hash::Md5 { magic, salt, sum });
        }
    }
    let cost = hash.parse::<bcrypt::HashParts>().ok()?.get_cost();
    (cost <= limits::BCRYPT_COST).then_some(Hash::Bcrypt)
}

pub(crate) fn is_supported(hash: &str) -> bool {
    parse(hash).is_some()
}

/// It blocks for as long as the hash demands.
pub(crate) fn verify(password: &[u8], hash: &str) -> bool {
    // The time of this comparison reveals nothing about the stored hash.
    let is_same = |a: &[u8], b: &[u8]| digest(&SHA256, a).as_ref() == digest(&SHA256, b).as_ref();
    match parse(hash) {
        Some(Hash::Bcrypt) => bcrypt::verify(password, hash).unwrap_or(false),
        Some(Hash::Md5 { magic, salt, sum }) => {
            password.len() <= limits::MD5_PASSWORD_BYTES
                && is_same(&md5_crypt(password, magic, salt), sum.as_bytes())
        }
        Some(Hash::Sha1(sum)) => {
            is_same(digest(&SHA1_FOR_LEGACY_USE_ONLY, password).as_ref(), &sum)
        }
        None => false,
    }
}

fn md5_crypt(password: &[u8], magic: &str, salt: &str) -> Vec<u8> {
    let md5 = |parts: &[&[u8]]| <[u8; 16]>::from(Md5::digest(parts.concat()));
    let (salt, mut tail) = (salt.as_bytes(), Vec::new());
    let alternate = md5(&[password, salt, password]);
    tail.extend(alternate.iter().cycle().take(password.len()));
    let bits = std::iter::successors(Some(password.len()), |it| Some(it >> 1));
    let bits = bits.take_while(|it| *it > 0);
    tail.extend(bits.map(|it| if it & 1 == 1 { 0 } else { password[0] }));
    let mut sum = md5(&[password, magic.as_bytes(), salt, &tail]);
    for round in 0..1000_u32 {
        let unless = |divisor, part| {
            if round.is_multiple_of(divisor) {
                &[][..]
            } else {
                part
            }
        };
        let (first, last) = match round.is_multiple_of(2) {
            true => (&sum[..], password),
            false => (password, &sum[..]),
        };
        sum = md5(&[first, unless(3, salt), unless(7, password), last]);
    }
    let order = [0, 6, 12, 1, 7, 13, 2, 8, 14, 3, 9, 15, 4, 10, 5, 11].map(|at| sum[at]);
    let groups = order.chunks(3).flat_map(|group| {
        let bits = group.iter().fold(0, |all, it| all << 8 | usize::from(*it));
        (0..=group.len()).map(move |at| ALPHABET[bits >> (6 * at) & 63])
    });
    groups.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hashes_of_openssl_are_verified() {
        let password = b"a password of over 16 bytes";
        for hash in [
            "$apr1$Shoal.12$ZwjAcAP5YRqeue1fvnufJ1",
            "$1$Shoal.12$P9bWZNg56C0JEAvWhqsyb/",
            "{SHA}xcC9xw0rW1/3SYzF93Y7FZQb2uI=",
        ] {
            assert!(verify(password, hash), "{hash}");
            assert!(!verify(b"", hash) && !verify(&password[1..], hash));
            assert!(!is_supported(&hash[..hash.len() - 4]));
        }
    }
}
