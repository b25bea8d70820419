//! Runs the Raft simulator: `raft-sim --seeds A..B [--fault NAME]` for a range of seeds, `raft-sim --seed S` for one.

use std::process::ExitCode;

use tollgate_jepsen::raft_sim::campaign::{Campaign, USAGE};

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    match Campaign::parse(&args, std::env::var("SEED").ok().as_deref()) {
        Ok(campaign) => campaign.run_and_print(),
        Err(error) => {
            eprintln!("{error}\n{USAGE}");
            ExitCode::from(2)
        }
    }
}
