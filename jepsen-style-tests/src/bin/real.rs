//! Injects faults into real nodes: `real --nodes 3 --seconds 60 --seed 7`. See `tollgate_jepsen::real`.

use std::process::ExitCode;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    tollgate_jepsen::real::campaign::main(&args)
}
