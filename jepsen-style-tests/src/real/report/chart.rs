//! Draws the timeline of a run as SVG: each node's faults, leadership and requests, and the spend of the scarce budget.

use std::fmt::Write as _;

use super::{Counts, count, escaped};
use crate::real::history::{History, Leader, Struck};

/// The width of one second and the height of a node's bars, in pixels.
const WIDE: u64 = 12;
const HIGH: u64 = 60;
/// The number of lines for fault labels above a node's bars.
const NAMES: u64 = 3;
const NAME: u64 = 12;
const GAP: u64 = NAMES * NAME + 6;
const ROW: u64 = HIGH + GAP;
/// The left margin, for row labels.
const LEFT: u64 = 60;
/// The height of the budget's row.
const BUDGET: u64 = 140;
/// The height of the time axis.
const FOOT: u64 = 30;

pub(super) fn draw(page: &mut String, history: &History) {
    let seconds = history.lasted_ms.div_ceil(1_000);
    let (width, budget) = (LEFT + seconds * WIDE + 20, history.nodes as u64 * ROW);
    let height = budget + BUDGET + FOOT;
    let _ = writeln!(page, "<div><svg width=\"{width}\" height=\"{height}\" role=\"img\">");
    for (node, top) in (0..history.nodes).zip((0..).step_by(usize::try_from(ROW).unwrap_or(1))) {
        let _ = writeln!(page, "<text x=\"0\" y=\"{}\">node-{node}</text>", top + ROW - 4);
        faults(page, history, node, top);
        leads(page, history, node, top + ROW);
        requests(page, history, node, top + ROW);
    }
    burning(page, history, budget + BUDGET);
    for second in (0..=seconds).step_by(5) {
        let _ = write!(page, "<text x=\"{}\" y=\"{}\">{second} s</text>", at(second * 1_000), height - 8);
    }
    page.push_str("\n</svg></div>\n");
}

fn at(ms: u64) -> u64 {
    LEFT + ms * WIDE / 1_000
}

/// Draws a node's faults. Consecutive labels go on different lines so that they do not overlap.
fn faults(page: &mut String, history: &History, node: usize, top: u64) {
    let of_node: Vec<&Struck> = history.faults.iter().filter(|fault| fault.nodes.contains(&node)).collect();
    for (line, fault) in (0..NAMES).cycle().zip(of_node) {
        let (x, wide) = (at(fault.from_ms), at(fault.until_ms) - at(fault.from_ms));
        let _ = writeln!(
            page,
            "<rect class=\"fault\" x=\"{x}\" y=\"{}\" width=\"{wide}\" height=\"{}\"/><text x=\"{x}\" y=\"{}\">{}</text>",
            top + 4,
            ROW - 4,
            top + NAME * (line + 1),
            escaped(&fault.what)
        );
    }
}

/// Draws a green line under the seconds in which this node was reported as the leader.
fn leads(page: &mut String, history: &History, node: usize, bottom: u64) {
    let mut told: Vec<(u64, u64)> = history
        .leaders
        .iter()
        .filter(|leader| leader.node == node && is_latest(history, leader))
        .map(|leader| (leader.at_ms / 1_000, leader.term))
        .collect();
    told.dedup();
    for (second, term) in told {
        let _ = write!(
            page,
            "<rect class=\"leader\" x=\"{}\" y=\"{bottom}\" width=\"{WIDE}\" height=\"3\"><title>leads in term {term}</title></rect>",
            at(second * 1_000)
        );
    }
}

/// Whether no higher term had been reported by the time of this sample.
fn is_latest(history: &History, leader: &Leader) -> bool {
    let before = history.leaders.iter().take_while(|other| other.at_ms <= leader.at_ms);
    before.map(|other| other.term).max() <= Some(leader.term)
}

fn requests(page: &mut String, history: &History, node: usize, bottom: u64) {
    let all: Vec<Counts> = (0..history.lasted_ms.div_ceil(1_000))
        .map(|second| count(history, |one, at_ms| one == node && at_ms / 1_000 == second))
        .collect();
    let most = all.iter().map(|counts| counts.iter().sum::<u64>()).max().unwrap_or(0).max(1);
    for (x, counts) in (LEFT..).step_by(usize::try_from(WIDE).unwrap_or(1)).zip(&all) {
        let mut y = bottom;
        for (class, count) in ["served", "refused", "failed"].iter().zip(counts) {
            let high = (count * HIGH).div_ceil(most).min(y);
            y -= high;
            let _ = write!(
                page,
                "<rect class=\"{class}\" x=\"{x}\" y=\"{y}\" width=\"{}\" height=\"{high}\"><title>{count} {class}</title></rect>",
                WIDE - 2
            );
        }
    }
    page.push('\n');
}

/// Draws the scarce budget's spend and its submitted limits.
fn burning(page: &mut String, history: &History, bottom: u64) {
    let most = history.changes.iter().map(|change| change.limit).max().unwrap_or(1).max(1);
    let high = |tokens: u64| bottom - (tokens * (BUDGET - GAP) / most).min(bottom);
    let line = |points: Vec<String>, class: &str, title: &str| {
        format!(
            "<polyline class=\"{class}\" points=\"{}\"><title>{title}</title></polyline>\n",
            points.join(" ")
        )
    };
    let limits =
        history.changes.iter().map(|change| format!("{},{}", at(change.from_ms), high(change.limit)));
    let spent = history.spendings.iter().map(|one| format!("{},{}", at(one.at_ms), high(one.tokens)));
    let last = history.spendings.last().map_or(0, |one| one.tokens);
    page.push_str(&line(limits.collect(), "limit", "the limit"));
    page.push_str(&line(spent.collect(), "spent", &format!("{last} tokens of {most}")));
    let _ = writeln!(page, "<text x=\"0\" y=\"{}\">budget</text>", bottom - 4);
}
