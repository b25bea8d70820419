//! Samples the nodes' memory and disk usage.

use std::fs;
use std::path::Path;

use super::Run;
use crate::real::fleet::Fleet;
use crate::real::history::Footprint;

const MINUTE_MS: u64 = 60_000;

/// Records the highest usage of any node at the end of each minute.
pub(in crate::real) async fn watch(run: Run, fleet: &Fleet) -> Vec<Footprint> {
    let mut samples = Vec::new();
    for minute in 1..=run.end_ms / MINUTE_MS {
        run.clock.wait_until(minute * MINUTE_MS).await;
        let memory_kib = (0..run.nodes).filter_map(|index| resident_kib(fleet.pid(index)?)).max();
        let data_kib = (0..run.nodes).map(|index| size_bytes(&fleet.testbed.data(index)) / 1_024).max();
        samples.push(Footprint { memory_kib: memory_kib.unwrap_or(0), data_kib: data_kib.unwrap_or(0) });
    }
    samples
}

/// A process's resident memory, from a line such as `VmRSS: 51200 kB` in its status file.
fn resident_kib(pid: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    status.split_once("VmRSS:")?.1.split_whitespace().next()?.parse().ok()
}

/// The size of a file, or of all files below a directory.
fn size_bytes(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| size_bytes(&entry.path())).sum(),
        Err(_not_a_directory) => fs::metadata(path).map_or(0, |file| file.len()),
    }
}
