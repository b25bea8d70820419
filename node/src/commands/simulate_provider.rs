//! `tollgate simulate-provider`: runs the mock provider standalone.

use std::process::ExitCode;

use super::fail;

pub(crate) fn run(options: tollgate_mock_provider::Options) -> ExitCode {
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => return fail(&format!("cannot start the async runtime: {error}")),
    };
    match runtime.block_on(tollgate_mock_provider::run(options)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&error.to_string()),
    }
}
