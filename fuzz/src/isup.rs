#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    _ = fuzz_targets::isup(data);
});
