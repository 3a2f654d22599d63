//! The arithmetic of CRAM-MD5. Source: RFC 2195, and RFC 2104 for HMAC.

use md5::{Digest as _, Md5};

const BLOCK_BYTES: usize = 64;

/// HMAC-MD5.
pub(crate) fn digest(secret: &[u8], challenge: &[u8]) -> [u8; 16] {
    let mut key = [0; BLOCK_BYTES];
    match key.get_mut(..secret.len()) {
        Some(start) => start.copy_from_slice(secret),
        None => key[..16].copy_from_slice(&Md5::digest(secret)),
    }
    let keyed = |pad: u8| Md5::new().chain_update(key.map(|byte| byte ^ pad));
    let inner = keyed(0x36).chain_update(challenge).finalize();
    keyed(0x5c).chain_update(inner).finalize().into()
}

/// The principal and the digest in a client's response.
pub(crate) fn response(data: &[u8]) -> Option<(&str, [u8; 16])> {
    let (principal, hex) = str::from_utf8(data).ok()?.rsplit_once(' ')?;
    let is_digest = hex.len() == 32 && hex.bytes().all(|byte| byte.is_ascii_hexdigit());
    let digest = u128::from_str_radix(hex, 16).ok().filter(|_| is_digest)?;
    Some((principal, digest.to_be_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_of_rfc_2195() {
        let challenge = b"<1896.697170952@postoffice.reston.mci.net>";
        let expected = ("tim", digest(b"tanstaaftanstaaf", challenge));
        assert_eq!(
            response(b"tim b913a602c7eda7a495b4e6e7334d3890"),
            Some(expected)
        );
    }

    /// Source: RFC 2202, test case 6.
    #[test]
    fn a_long_secret_is_hashed_first() {
        let text = b"Test Using Larger Than Block-Size Key - Hash Key First";
        let expected = 0x6b1a_b7fe_4bd7_bf8f_0b62_e6ce_61b9_d0cd_u128;
        assert_eq!(digest(&[0xaa; 80], text), expected.to_be_bytes());
    }

    #[test]
    fn a_response_has_32_hexadecimal_digits() {
        for data in [
            "",
            "tim",
            "tim b913",
            "tim +913a602c7eda7a495b4e6e7334d3890",
        ] {
            assert_eq!(response(data.as_bytes()), None, "{data}");
        }
    }
}
