//! Enables planted faults: deliberate bugs that the tests must detect. Requesting a fault in a build without the
//! `planted-faults` feature panics, because the run would otherwise pass and prove nothing.

use tollgate_cluster::engine::memory::MemoryDisk;
use tollgate_ratelimit::fault::PlantedFault;

/// The error for a build without planted faults.
pub(crate) const NOT_BUILT: &str = "planted faults need a build with `--features planted-faults`";

/// Plants a fault of the quota core on this thread, or removes it.
pub(crate) fn plant(fault: Option<PlantedFault>) {
    assert!(fault.is_none() || cfg!(feature = "planted-faults"), "{NOT_BUILT}");
    tollgate_ratelimit::fault::plant(fault);
}

/// Makes `disk` acknowledge writes before they are durable.
pub(crate) fn acknowledge_before_durable(disk: &MemoryDisk) {
    assert_eq!(require(), Ok(()));
    disk.acknowledge_before_durable();
}

/// Rejects the `--fault` option in a build without planted faults.
pub(crate) fn require() -> Result<(), String> {
    if cfg!(feature = "planted-faults") { Ok(()) } else { Err(NOT_BUILT.to_owned()) }
}
