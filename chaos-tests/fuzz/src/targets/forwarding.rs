//! The output of tasks, on its way to a log receiver.

use crate::target::{Memory, Target, Verdict};

pub const OUTPUT: Target = Target {
    name: "forwarded-output",
    covers: "a task's output as syslog messages, and the response of an OTLP receiver",
    run: |bytes| match shoal_telemetry::fuzzing::output(bytes) {
        true => Verdict::Accepted,
        false => Verdict::Refused,
    },
    seeds: || {
        vec![
            b"a\xff\r\n9 <0>1 \"]\0".to_vec(),
            b"\x0a\x05\x08\x01\x12\x01a".to_vec(),
        ]
    },
    // Each of up to 1,000 lines gets a header.
    memory: Memory {
        fixed: 2 * 1024 * 1024,
        per_byte: 64,
    },
};
