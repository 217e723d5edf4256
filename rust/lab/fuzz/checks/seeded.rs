//! Seeded inputs for running a fuzz check under `cargo test`, without libFuzzer.

/// Return `count` inputs of up to 4 KiB. Most are short and most bytes are small, because such bytes make valid length fields.
pub(crate) fn inputs(count: usize) -> impl Iterator<Item = Vec<u8>> {
    let mut state: u64 = 1;
    let mut next = move || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) as usize
    };
    (0..count).map(move |_| {
        let length = next() % (2 << (next() % 12));
        (0..length).map(|_| (next() % [1, 1, 10, 256][next() % 4]) as u8).collect()
    })
}
