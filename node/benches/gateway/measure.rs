//! Process statistics from `/proc`, and percentiles and medians of samples.

use std::time::Duration;

/// `USER_HZ`, the time unit of `/proc/PID/stat` on all tier-1 Linux targets of Rust.
const TICK: Duration = Duration::from_millis(10);

/// The user and system CPU time of all threads of a process.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Cpu {
    /// Tick resolution, including threads that have exited.
    coarse: Duration,
    /// Nanosecond resolution, for live threads only. `None` if the kernel has no scheduler statistics.
    fine: Option<Duration>,
}

impl Cpu {
    pub(crate) fn of(pid: u32) -> Result<Self, String> {
        Ok(Self { coarse: coarse(pid)?, fine: fine(pid) })
    }

    /// The CPU time used since `before`. Prefers `fine`, unless a thread has exited and its time is missing from it.
    pub(crate) fn since(self, before: Self) -> Duration {
        let coarse = self.coarse.saturating_sub(before.coarse);
        let fine = self.fine.zip(before.fine).map(|(now, then)| now.saturating_sub(then));
        match fine {
            Some(fine) if fine.abs_diff(coarse) <= TICK * 2 + coarse / 50 => fine,
            Some(_) | None => coarse,
        }
    }
}

fn coarse(pid: u32) -> Result<Duration, String> {
    let path = format!("/proc/{pid}/stat");
    let text = std::fs::read_to_string(&path).map_err(|error| format!("{path}: {error}"))?;
    // The name in parentheses may contain anything. User and system ticks are the 12th and 13th fields after it.
    let fields = text.rsplit(')').next().unwrap_or_default();
    let ticks: Vec<u32> =
        fields.split_ascii_whitespace().skip(11).take(2).filter_map(|field| field.parse().ok()).collect();
    match ticks[..] {
        [user, system] => Ok(TICK * (user + system)),
        _ => Err(format!("{path}: expected user and system ticks, got `{}`", text.trim_end())),
    }
}

fn fine(pid: u32) -> Option<Duration> {
    let mut total = Duration::ZERO;
    for thread in std::fs::read_dir(format!("/proc/{pid}/task")).ok()? {
        let path = thread.ok()?.path().join("schedstat");
        // A thread may exit before its file is read. `since` detects the missing time.
        let Ok(text) = std::fs::read_to_string(path) else {
            continue;
        };
        total += Duration::from_nanos(text.split_ascii_whitespace().next()?.parse().ok()?);
    }
    (!total.is_zero()).then_some(total)
}

/// Resident memory, in KiB.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Memory {
    pub(crate) now_kib: f64,
    pub(crate) peak_kib: f64,
}

impl Memory {
    /// The sum for several processes, or `None` if there are none.
    pub(crate) fn total(pids: &[u32]) -> Result<Option<Self>, String> {
        let each = pids.iter().copied().map(Self::of).collect::<Result<Vec<_>, _>>()?;
        Ok(each
            .into_iter()
            .reduce(|a, b| Self { now_kib: a.now_kib + b.now_kib, peak_kib: a.peak_kib + b.peak_kib }))
    }

    pub(crate) fn of(pid: u32) -> Result<Self, String> {
        let path = format!("/proc/{pid}/status");
        let text = std::fs::read_to_string(&path).map_err(|error| format!("{path}: {error}"))?;
        let field = |name: &str| {
            let line = text.lines().find_map(|line| line.strip_prefix(name));
            line.and_then(|rest| rest.trim().trim_end_matches(" kB").parse().ok())
                .ok_or_else(|| format!("{path}: expected a line `{name} … kB`"))
        };
        Ok(Self { now_kib: field("VmRSS:")?, peak_kib: field("VmHWM:")? })
    }
}

/// The soft limit on open files, which child processes inherit.
pub(crate) fn open_files_limit() -> usize {
    let text = std::fs::read_to_string("/proc/self/limits").unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix("Max open files"));
    let soft = line.and_then(|rest| rest.split_ascii_whitespace().next()).unwrap_or("1024");
    soft.parse().unwrap_or(usize::MAX) // `unlimited`
}

/// The one-minute load average.
pub(crate) fn load_average() -> String {
    let text = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    text.split_ascii_whitespace().next().unwrap_or("unknown").to_owned()
}

/// Sorts `values` and returns the nearest-rank percentile, or `None` if there are no values.
pub(crate) fn percentile(values: &mut [f64], percent: usize) -> Option<f64> {
    values.sort_unstable_by(f64::total_cmp);
    let rank = (values.len() * percent).div_ceil(100);
    values.get(rank.saturating_sub(1)).copied()
}

/// The median, or `None` if there are no values.
pub(crate) fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_unstable_by(f64::total_cmp);
    let upper = *values.get(values.len() / 2)?;
    let lower = values[(values.len() - 1) / 2];
    Some(f64::midpoint(lower, upper))
}

/// Converts a count to `f64`.
#[expect(clippy::cast_precision_loss, reason = "counts stay far below 2^52")]
pub(crate) fn to_f64(value: usize) -> f64 {
    value as f64
}

/// Converts a duration to fractional microseconds.
pub(crate) fn micros(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e6
}
