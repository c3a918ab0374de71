//! `cargo fuzz run frames`: see `weir_fuzz::frames`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| weir_fuzz::frames::run(input));
