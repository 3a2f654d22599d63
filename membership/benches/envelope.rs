//! The cost of writing and reading an envelope, encrypted and in plaintext, at the size of a probe and of a
//! full datagram.
//!
//! `cargo bench -p shoal-membership --features fuzzing --bench envelope`

use std::hint::black_box;

use criterion::{Criterion, Throughput, criterion_group, criterion_main};
use shoal_membership::fuzzing::Envelope;

fn envelope(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("envelope");
    for bytes in [120_usize, 1_300] {
        group.throughput(Throughput::Bytes(bytes as u64));
        for (how, encrypted) in [("sealed", true), ("plain", false)] {
            let mut envelope = Envelope::new(encrypted, bytes);
            let datagram = envelope.write();
            group.bench_function(format!("write {bytes} bytes, {how}"), |bencher| {
                bencher.iter(|| black_box(envelope.write()));
            });
            group.bench_function(format!("read {bytes} bytes, {how}"), |bencher| {
                bencher.iter(|| assert!(envelope.read(black_box(&datagram))));
            });
        }
    }
    group.finish();
}

criterion_group!(benches, envelope);
criterion_main!(benches);
