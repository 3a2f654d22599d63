//! The signature of a binary, which a node parses before it trusts it.

use shoal_upgrade::verify::Claim;

use crate::target::{Memory, Target, Verdict};

const MEMORY: Memory = Memory {
    fixed: 1024 * 1024,
    per_byte: 1024,
};

const KEY: &str = "RWQUL19u1ktinA3wvV6WP86JGjC+CSRFMzmBAoGNiDO9f1JDxfCOxUUv";
const SAMPLE: &str = "untrusted comment: signature from minisign secret key
RUQUL19u1ktinNbo07td2Wt2piNbm3Fm2hG+/NI2jx2eS/KmTePKldMk4Jaqw5ofyGVKMAOK0tsxCuzjRNxJimGjbv+gxBvLIg8=
trusted comment: shoal 0.4.0
6Wia+rvtTbb7VMEShtmCk5qZwxE5DNfNi03Tj84W9rRhdc6I7v4YZI5U3qSBIuvmUPcOwvcc0x3QX9DBLZzGBw==
";

pub const SIGNATURE: Target = Target {
    name: "upgrade-signature",
    covers: "the minisign signature of a new binary",
    run: signature,
    seeds: || vec![SAMPLE.into()],
    memory: MEMORY,
};

fn signature(bytes: &[u8]) -> Verdict {
    let Ok(claim) = Claim::parse(&String::from_utf8_lossy(bytes), &[KEY.to_owned()]) else {
        return Verdict::Refused;
    };
    assert!(claim.version.chars().all(|it| it.is_ascii_graphic()));
    Verdict::Accepted
}
