//! `cargo fuzz run rows`: see `weir_fuzz::rows`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| weir_fuzz::rows::run(input));
