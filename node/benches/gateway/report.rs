//! Prints the results as plain-text tables, with the same columns in every run.

use crate::comparison::{Comparison, Metric, TargetResults};
use crate::idle::IdleResult;
use crate::measure::Memory;
use crate::targets::TargetKind;

/// A table column: its title, metric and presentation.
pub(crate) struct Column {
    title: &'static str,
    metric: Metric,
    view: View,
}

#[derive(Clone, Copy)]
enum View {
    /// The raw value.
    Number,
    /// Microseconds shown as milliseconds.
    Millis,
    /// The ratio to the bare proxy.
    RatioToBare,
    /// Milliseconds more than a direct request.
    Added,
}

/// Columns for non-streamed requests.
pub(crate) const PLAIN: &[Column] = &[
    column("req/s", Metric::PerSecond, View::Number),
    column("vs bare", Metric::PerSecond, View::RatioToBare),
    column("CPU us", Metric::Cpu, View::Number),
    column("vs bare", Metric::Cpu, View::RatioToBare),
    column("p50 ms", Metric::TotalP50, View::Millis),
    column("added", Metric::TotalP50, View::Added),
    column("p99 ms", Metric::TotalP99, View::Millis),
    column("added", Metric::TotalP99, View::Added),
];

/// Columns for unpaced streams.
pub(crate) const BURSTS: &[Column] = &[
    column("streams/s", Metric::PerSecond, View::Number),
    column("vs bare", Metric::PerSecond, View::RatioToBare),
    column("CPU us", Metric::Cpu, View::Number),
    column("per chunk", Metric::ChunkCpu, View::Number),
    column("vs bare", Metric::ChunkCpu, View::RatioToBare),
    column("1st token", Metric::FirstTokenP50, View::Millis),
    column("p50 ms", Metric::TotalP50, View::Millis),
    column("added", Metric::TotalP50, View::Added),
    column("p99 ms", Metric::TotalP99, View::Millis),
    column("added", Metric::TotalP99, View::Added),
];

/// Columns for paced streams.
pub(crate) const PACED: &[Column] = &[
    column("1st p50", Metric::FirstTokenP50, View::Millis),
    column("1st p99", Metric::FirstTokenP99, View::Millis),
    column("delay p50", Metric::DelayP50, View::Millis),
    column("added", Metric::DelayP50, View::Added),
    column("delay p99", Metric::DelayP99, View::Millis),
    column("added", Metric::DelayP99, View::Added),
    column("total p50", Metric::TotalP50, View::Millis),
    column("added", Metric::TotalP50, View::Added),
    column("CPU us/ch", Metric::ChunkCpu, View::Number),
    column("vs bare", Metric::ChunkCpu, View::RatioToBare),
];

const fn column(title: &'static str, metric: Metric, view: View) -> Column {
    Column { title, metric, view }
}

/// Prints the table for one load setting.
pub(crate) fn print_comparison(comparison: &Comparison, columns: &[Column]) {
    println!("\n{}", comparison.title);
    print!("  {:<11}", "");
    for column in columns {
        print!(" {:>9}", column.title);
    }
    println!();
    for row in &comparison.rows {
        print!("  {:<11}", row.kind.name());
        for column in columns {
            print!(" {:>9}", format_value(comparison, row, column));
        }
        println!();
        if let Some(reason) = &row.failure {
            println!("  !!! {} FAILED after {} rounds: {reason}", row.kind.name(), row.samples.len());
        }
    }
}

/// Prints the resident memory of each proxy.
pub(crate) fn print_resident(rows: &[(TargetKind, Memory)]) {
    println!("\nresident memory, with up to 64 connections");
    println!("  {:<11} {:>9} {:>9}", "", "after MiB", "peak MiB");
    for (kind, memory) in rows {
        println!("  {:<11} {:>9.1} {:>9.1}", kind.name(), memory.now_kib / 1024.0, memory.peak_kib / 1024.0);
    }
}

/// Prints the memory of idle streams.
pub(crate) fn print_idle(rows: &[IdleResult]) {
    println!("\nmemory of idle streams, each after its first chunk");
    println!("  {:<11} {:>9} {:>10} {:>10} {:>12}", "", "streams", "before MiB", "after MiB", "KiB/stream");
    for row in rows {
        let name = row.kind.name();
        match &row.memory {
            Ok(memory) => println!(
                "  {name:<11} {:>9} {:>10.1} {:>10.1} {:>12.1}",
                memory.streams,
                memory.before_kib / 1024.0,
                memory.after_kib / 1024.0,
                memory.per_stream_kib()
            ),
            Err(reason) => println!("  !!! {name} FAILED: {reason}"),
        }
    }
}

fn format_value(comparison: &Comparison, row: &TargetResults, column: &Column) -> String {
    let text = match column.view {
        View::Number => comparison.value(row.kind, column.metric).map(number),
        View::Millis => comparison.value(row.kind, column.metric).map(|us| format!("{:.3}", us / 1000.0)),
        View::RatioToBare => {
            comparison.ratio_to_bare(row.kind, column.metric).map(|ratio| format!("{ratio:.2}x"))
        }
        View::Added => comparison.added(row.kind, column.metric).map(|us| format!("{:+.3}", us / 1000.0)),
    };
    text.unwrap_or_else(|| "-".to_owned())
}

fn number(value: f64) -> String {
    if value < 1000.0 { format!("{value:.1}") } else { format!("{value:.0}") }
}
