//! Fuzzes the STUN and TURN server.
#![no_main]

#[path = "../checks/turn.rs"]
mod checks;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    checks::check(bytes);
});
