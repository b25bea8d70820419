//! `tollgate simulate-provider`: runs the provider simulator standalone.

use std::process::ExitCode;

use super::fail;

pub(crate) fn run(options: tollgate_simulator::Options) -> ExitCode {
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => return fail(&format!("cannot start the async runtime: {error}")),
    };
    match runtime.block_on(tollgate_simulator::run(options)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&error.to_string()),
    }
}
