//! Fuzzes the encryption of RTP and RTCP, and the decryption of RTCP.
#![no_main]
#![allow(dead_code)]

#[path = "../checks/srtp.rs"]
mod checks;
#[path = "../../../sfu/src/keys.rs"]
mod keys;
#[path = "../../../sfu/src/srtp.rs"]
mod srtp;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| checks::check(bytes));
