//! `tollgate crds`: prints the CRD YAML.

use std::process::ExitCode;

use super::print;

pub(crate) fn run() -> ExitCode {
    print(&tollgate_crds::crd_yaml())
}
