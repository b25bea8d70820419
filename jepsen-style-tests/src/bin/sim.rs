//! Runs the quota simulator: `sim --seeds A..B [--events N] [--fault NAME]` for a range of seeds, `sim --seed S
//! --trace` to trace one seed.

use std::process::ExitCode;

use tollgate_jepsen::sim::campaign::{self, Options};

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match Options::parse(&args, std::env::var("SEED").ok().as_deref()) {
        Ok(options) => campaign::run_and_print(&options),
        Err(error) => {
            eprintln!("{error}\n{}", campaign::USAGE);
            ExitCode::from(2)
        }
    }
}
