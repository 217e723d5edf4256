//! Fuzzes the datagrams and messages of pipes between media nodes.
#![no_main]
#![allow(dead_code)]

#[path = "../checks/pipe.rs"]
mod checks;
#[path = "../../../sfu/src/pipe_format.rs"]
mod pipe_format;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| checks::check(bytes));
