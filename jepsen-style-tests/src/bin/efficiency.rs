//! What leases cost and what they leave unused, as tables: `cargo run -p tollgate-jepsen --release --bin efficiency`.

use std::process::ExitCode;

use tollgate_jepsen::efficiency::table;

fn main() -> ExitCode {
    match std::env::args().nth(1).as_deref() {
        None => table::print(),
        Some("regions") => table::print_regions(),
        Some("cut-off") => table::print_cut_off(),
        Some(other) => {
            eprintln!("expected nothing, `regions` or `cut-off`; `{other}` came");
            return ExitCode::from(2);
        }
    }
    ExitCode::SUCCESS
}
