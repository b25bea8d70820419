//! Prints tables of lease overhead and unused budget: `cargo run -p tollgate-jepsen --release --bin efficiency`.

use std::process::ExitCode;

use tollgate_jepsen::efficiency::table;
use tollgate_jepsen::region_sim::small_limits;

fn main() -> ExitCode {
    match std::env::args().nth(1).as_deref() {
        None => table::print(),
        Some("regions") => table::print_regions(),
        Some("cut-off") => table::print_cut_off(),
        Some("small-limits") => small_limits::print(),
        Some(other) => {
            eprintln!(
                "unknown argument `{other}`; expected `regions`, `cut-off`, `small-limits` or no argument"
            );
            return ExitCode::from(2);
        }
    }
    ExitCode::SUCCESS
}
