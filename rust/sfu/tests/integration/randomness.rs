//! Seeded replacements for the randomness inside str0m, so that a simulation has the same result in every run.
//!
//! Set the environment variable `SIMULATION_SEED` to a number to run the tests with other sequence numbers, SSRCs and orders of reports.

use std::cell::RefCell;

use fastrand::Rng;

fn seed() -> u64 {
    std::env::var("SIMULATION_SEED").map_or(0, |text| text.parse().expect("SIMULATION_SEED is a number"))
}

/// Seed the calling thread's generator, from which str0m draws its SSRCs and first sequence numbers.
pub(crate) fn seed_thread() {
    fastrand::seed(seed());
}

/// Fill a buffer with seeded bytes, in place of the C library's function of the same name.
///
/// str0m writes its RTCP packets in the order of a `HashMap`. The standard library gets the hash keys of each thread from this symbol.
///
/// # Safety
///
/// `buffer` must be valid for writes of `length` bytes.
#[cfg(target_os = "linux")]
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, length: usize, _flags: u32) -> isize {
    thread_local!(static GENERATOR: RefCell<Rng> = RefCell::new(Rng::with_seed(seed())));
    for offset in 0..length {
        // SAFETY: The caller provides `length` writable bytes.
        unsafe { buffer.add(offset).write(GENERATOR.with_borrow_mut(|generator| generator.u8(..))) };
    }
    length.cast_signed()
}
