//! Connects the target named by `TOLLGATE_FUZZ_TARGET` to libFuzzer. The script `run` builds and starts this binary.
#![no_main]

use std::path::PathBuf;
use std::sync::LazyLock;

use tollgate_fuzz::{TARGETS, Target};

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let name = std::env::var("TOLLGATE_FUZZ_TARGET").unwrap_or_default();
    let target = TARGETS.iter().find(|target| target.name == name);
    target.unwrap_or_else(|| panic!("there is no fuzz target named `{name}`"))
});

fn start() {
    // libFuzzer's hook aborts on every panic, even on one that the parser catches. The others still abort.
    drop(std::panic::take_hook());

    let Some(corpus) = std::env::var_os("TOLLGATE_FUZZ_CORPUS").map(PathBuf::from) else { return };
    for (number, seed) in TARGET.seeds().iter().enumerate() {
        std::fs::write(corpus.join(format!("seed-{number}")), seed).expect("the corpus is writable");
    }
}

libfuzzer_sys::fuzz_target!(init: start(), |input: &[u8]| {
    TARGET.run(input);
});
