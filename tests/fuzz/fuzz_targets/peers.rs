//! `cargo fuzz run peers`: see `weir_fuzz::peers`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| weir_fuzz::peers::run(input));
