//! `cargo fuzz run batches`: see `weir_fuzz::batches`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| weir_fuzz::batches::run(input));
