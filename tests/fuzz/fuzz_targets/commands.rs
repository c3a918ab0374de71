//! `cargo fuzz run commands`: see `weir_fuzz::commands`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| weir_fuzz::commands::run(input));
