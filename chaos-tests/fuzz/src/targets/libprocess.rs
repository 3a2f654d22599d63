//! What a v0 scheduler or executor driver posts.

use shoal_mesos::limits::MESSAGE_MEMORY;
use shoal_serve_mesos::libprocess::fuzzing;

use crate::target::{Memory, Target, Verdict};

pub(super) const MESSAGE: Target = Target {
    name: "libprocess-message",
    covers: "messages of v0 drivers until they are v1 calls, their pids and CRAM-MD5 responses",
    run: |input| Verdict::when(fuzzing::request(input)),
    seeds: fuzzing::seeds,
    memory: Memory {
        fixed: 4 * MESSAGE_MEMORY,
        per_byte: 64,
    },
};
