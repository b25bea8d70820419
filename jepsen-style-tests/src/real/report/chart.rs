//! Draws the timeline of a run as SVG: each node's faults, leadership and requests, and the spend of the scarce budget.
//!
//! Time runs from left to right. Each node has a row, with fault labels above a bar for each second's requests. Below
//! the nodes come the budget's row and the time axis. All sizes are in pixels, and `y` grows downwards.

use std::fmt::Write as _;

use super::{Counts, count, escaped};
use crate::real::history::{FaultRecord, History, LeaderSample};

/// The width of one second and the height of a node's bars, in pixels.
const SECOND_WIDTH: u64 = 12;
const BAR_HEIGHT: u64 = 60;
/// The number of lines for fault labels above a node's bars.
const LABEL_LINES: u64 = 3;
const LABEL_HEIGHT: u64 = 12;
/// The space for those labels, with a little padding.
const LABELS_HEIGHT: u64 = LABEL_LINES * LABEL_HEIGHT + 6;
const ROW_HEIGHT: u64 = BAR_HEIGHT + LABELS_HEIGHT;
/// The left margin, for row labels.
const LEFT_MARGIN: u64 = 60;
const RIGHT_MARGIN: u64 = 20;
/// The space between a label or a fault's rectangle and the edge of its row.
const PADDING: u64 = 4;
/// The space between two bars.
const BAR_GAP: u64 = 2;
/// The seconds between two labels of the time axis.
const AXIS_STEP_S: usize = 5;
/// The height of the budget's row.
const BUDGET_HEIGHT: u64 = 140;
/// The height of the time axis.
const AXIS_HEIGHT: u64 = 30;

/// Appends the chart to `page`. Writing to a `String` cannot fail, so the results of `write!` are ignored.
pub(super) fn draw(page: &mut String, history: &History) {
    let seconds = history.lasted_ms.div_ceil(1_000);
    let width = LEFT_MARGIN + seconds * SECOND_WIDTH + RIGHT_MARGIN;
    let budget_top = history.nodes as u64 * ROW_HEIGHT;
    let height = budget_top + BUDGET_HEIGHT + AXIS_HEIGHT;
    let _ = writeln!(page, "<div><svg width=\"{width}\" height=\"{height}\" role=\"img\">");
    for node in 0..history.nodes {
        let top = node as u64 * ROW_HEIGHT;
        let _ = writeln!(page, "<text x=\"0\" y=\"{}\">node-{node}</text>", top + ROW_HEIGHT - PADDING);
        draw_faults(page, history, node, top);
        draw_leadership(page, history, node, top + ROW_HEIGHT);
        draw_requests(page, history, node, top + ROW_HEIGHT);
    }
    draw_budget(page, history, budget_top + BUDGET_HEIGHT);
    for second in (0..=seconds).step_by(AXIS_STEP_S) {
        let _ = write!(
            page,
            "<text x=\"{}\" y=\"{}\">{second} s</text>",
            x_of(second * 1_000),
            height - 2 * PADDING
        );
    }
    page.push_str("\n</svg></div>\n");
}

/// The horizontal position of a time.
fn x_of(ms: u64) -> u64 {
    LEFT_MARGIN + ms * SECOND_WIDTH / 1_000
}

/// Draws a node's faults. Consecutive labels go on different lines so that they do not overlap.
fn draw_faults(page: &mut String, history: &History, node: usize, top: u64) {
    let of_node: Vec<&FaultRecord> =
        history.faults.iter().filter(|fault| fault.nodes.contains(&node)).collect();
    for (line, fault) in (0..LABEL_LINES).cycle().zip(of_node) {
        let x = x_of(fault.from_ms);
        let width = x_of(fault.until_ms) - x_of(fault.from_ms);
        let _ = writeln!(
            page,
            "<rect class=\"fault\" x=\"{x}\" y=\"{}\" width=\"{width}\" height=\"{}\"/><text x=\"{x}\" y=\"{}\">{}</text>",
            top + PADDING,
            ROW_HEIGHT - PADDING,
            top + LABEL_HEIGHT * (line + 1),
            escaped(&fault.what)
        );
    }
}

/// Draws a green line under the seconds in which this node was reported as the leader.
fn draw_leadership(page: &mut String, history: &History, node: usize, bottom: u64) {
    // Every node reports the leader, so several samples can have the same second and term.
    let mut samples: Vec<(u64, u64)> = history
        .leaders
        .iter()
        .filter(|leader| leader.node == node && is_latest(history, leader))
        .map(|leader| (leader.at_ms / 1_000, leader.term))
        .collect();
    samples.dedup();
    for (second, term) in samples {
        let _ = write!(
            page,
            "<rect class=\"leader\" x=\"{}\" y=\"{bottom}\" width=\"{SECOND_WIDTH}\" height=\"3\"><title>leads in term {term}</title></rect>",
            x_of(second * 1_000)
        );
    }
}

/// Whether no higher term had been reported by the time of this sample. A partitioned node may still report an old
/// leader, which is not drawn.
fn is_latest(history: &History, leader: &LeaderSample) -> bool {
    let mut earlier = history.leaders.iter().take_while(|other| other.at_ms <= leader.at_ms);
    earlier.all(|other| other.term <= leader.term)
}

/// Draws a stacked bar of served, refused and failed requests for each second. The busiest second has the full height.
fn draw_requests(page: &mut String, history: &History, node: usize, bottom: u64) {
    let by_second: Vec<Counts> = (0..history.lasted_ms.div_ceil(1_000))
        .map(|second| count(history, |index, at_ms| index == node && at_ms / 1_000 == second))
        .collect();
    let busiest = by_second.iter().map(|counts| counts.iter().sum::<u64>()).max().unwrap_or(0).max(1);
    for (second, counts) in (0_u64..).zip(&by_second) {
        let x = x_of(second * 1_000);
        let mut y = bottom;
        for (class, count) in ["served", "refused", "failed"].iter().zip(counts) {
            let height = (count * BAR_HEIGHT).div_ceil(busiest).min(y);
            y -= height;
            let _ = write!(
                page,
                "<rect class=\"{class}\" x=\"{x}\" y=\"{y}\" width=\"{}\" height=\"{height}\"><title>{count} {class}</title></rect>",
                SECOND_WIDTH - BAR_GAP
            );
        }
    }
    page.push('\n');
}

/// Draws two lines for the scarce budget, whose limit is raised throughout the run: its spend and its submitted limits.
fn draw_budget(page: &mut String, history: &History, bottom: u64) {
    let max_limit = history.changes.iter().map(|change| change.limit).max().unwrap_or(1).max(1);
    let y_of = |tokens: u64| bottom - (tokens * (BUDGET_HEIGHT - LABELS_HEIGHT) / max_limit).min(bottom);
    let line = |points: Vec<String>, class: &str, title: &str| {
        format!(
            "<polyline class=\"{class}\" points=\"{}\"><title>{title}</title></polyline>\n",
            points.join(" ")
        )
    };
    let limits =
        history.changes.iter().map(|change| format!("{},{}", x_of(change.from_ms), y_of(change.limit)));
    let spent =
        history.spendings.iter().map(|sample| format!("{},{}", x_of(sample.at_ms), y_of(sample.tokens)));
    let last_spend = history.spendings.last().map_or(0, |sample| sample.tokens);
    page.push_str(&line(limits.collect(), "limit", "the limit"));
    page.push_str(&line(spent.collect(), "spent", &format!("{last_spend} tokens of {max_limit}")));
    let _ = writeln!(page, "<text x=\"0\" y=\"{}\">budget</text>", bottom - PADDING);
}
