//! Fuzzes the records of established TLS connections, and their exported state.
#![no_main]
#![allow(dead_code)]

#[path = "../checks/tls.rs"]
mod checks;
#[path = "../../../tls/src/record_layer.rs"]
mod record_layer;
#[path = "../../../tls/src/traffic_keys.rs"]
mod traffic_keys;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| checks::check(bytes));
