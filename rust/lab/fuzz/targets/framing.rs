//! Fuzzes the framing of media over TCP.
#![no_main]

#[path = "../checks/framing.rs"]
mod checks;
#[path = "../../../media/src/framing.rs"]
mod framing;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| checks::check(bytes));
