//! Runs the region simulator: `region-sim --seeds A..B` for a range of seeds, `region-sim --seed S` for one.

use std::process::ExitCode;

use tollgate_jepsen::region_sim::campaign::{Campaign, USAGE};

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match Campaign::parse(&args) {
        Ok(campaign) => campaign.run_and_print(),
        Err(error) => {
            eprintln!("{error}\n{USAGE}");
            ExitCode::from(2)
        }
    }
}
