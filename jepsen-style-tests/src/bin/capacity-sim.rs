//! Prints how provider capacity is shared: `cargo run -p tollgate-jepsen --release --bin capacity-sim [BATCH.csv
//! CHAT.csv]`.

use std::process::ExitCode;

use tollgate_jepsen::capacity_sim::table;

fn main() -> ExitCode {
    match table::read_traces(&std::env::args().skip(1).collect::<Vec<_>>()) {
        Ok(traces) => table::print(traces.as_ref()),
        Err(message) => {
            eprintln!("{message}");
            return ExitCode::from(2);
        }
    }
    ExitCode::SUCCESS
}
