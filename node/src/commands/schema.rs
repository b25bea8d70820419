//! `tollgate schema`: prints the JSON Schema of manifest files.

use std::process::ExitCode;

use super::print;

pub(crate) fn run() -> ExitCode {
    print(&format!("{:#}\n", tollgate_crds::json_schema()))
}
