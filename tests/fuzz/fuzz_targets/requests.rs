//! `cargo fuzz run requests`: see `weir_fuzz::requests`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| weir_fuzz::requests::run(input));
