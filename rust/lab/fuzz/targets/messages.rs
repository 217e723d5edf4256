//! Fuzzes the decoders of batches, acknowledgements and tags, and the logs behind them.
#![no_main]

#[path = "../checks/messages.rs"]
mod checks;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    checks::check(bytes);
});
