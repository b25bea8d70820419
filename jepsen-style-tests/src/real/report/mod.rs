//! The HTML report of a run: the result of each property, and a timeline (`chart`). It is a single file without scripts
//! or external resources.

mod chart;

use std::collections::BTreeSet;
use std::fmt::Write as _;

use super::history::{Footprint, History, RequestOutcome};

const HEAD: &str = "<!doctype html>
<html lang=\"en\">
<head>
<meta charset=\"utf-8\">
<title>Tollgate under faults</title>
<style>
  :root { color-scheme: light dark; --text: #1c2330; --faint: #667085; --served: #2563eb; --refused: #d9a514; --failed: #dc2626; --fault: #8882; }
  @media (prefers-color-scheme: dark) { :root { --text: #e6e9ef; --faint: #98a2b3; } }
  body { margin: 20px; color: var(--text); font: 14px/1.45 system-ui, sans-serif; }
  text { fill: currentColor; font-size: 11px; }
  .served { fill: var(--served); color: var(--served); } .refused { fill: var(--refused); color: var(--refused); }
  .failed { fill: var(--failed); color: var(--failed); } .fault { fill: var(--fault); }
  .leader { fill: #16a34a; color: #16a34a; } polyline { fill: none; stroke-width: 2; } .limit { stroke: var(--faint); } .spent { stroke: var(--served); }
  div { overflow-x: auto; } pre { white-space: pre-wrap; } li { margin: 2px 0; }
</style>
</head>
<body>
";

/// Request counts: served, refused, failed.
type Counts = [u64; 3];

/// A text summary of request outcomes, limit changes, elections and resource usage.
pub(super) fn summary(history: &History) -> String {
    let [served, refused, failed] = count(history, |_, _| true);
    let acknowledged = history.changes.iter().filter(|change| change.revision.is_some()).count();
    let changes = history.changes.len();
    let terms: BTreeSet<u64> = history.leaders.iter().map(|leader| leader.term).collect();
    // Each Raft term after the first means that a new leader was elected.
    let elections = terms.len().saturating_sub(1);
    // Lists one measure of each minute's sample, in MiB.
    let by_minute = |kib: fn(&Footprint) -> u64| {
        history
            .footprints
            .iter()
            .map(|sample| (kib(sample) / 1_024).to_string())
            .collect::<Vec<_>>()
            .join(" ")
    };
    let memory = by_minute(|sample| sample.memory_kib);
    let data = by_minute(|sample| sample.data_kib);
    format!(
        "{served} requests served, {refused} refused, {failed} failed; {acknowledged} of {changes} settings acknowledged; \
         {elections} new leaders.\nMax MiB per node, by minute: memory [{memory}], data [{data}]"
    )
}

/// Renders the report. `verdicts` has each property's name and violations; `command` reproduces the run.
pub(super) fn page(
    history: &History,
    verdicts: &[(&'static str, Vec<String>)],
    seed: u64,
    command: &str,
) -> String {
    // Writing to a `String` cannot fail, so the results of `write!` are ignored.
    let mut page = HEAD.to_owned();
    let _ = write!(
        page,
        "<h1>Seed {seed}</h1>\n<pre>{}</pre>\n<p>{}</p>\n<ul>\n",
        escaped(command),
        summary(history)
    );
    for (name, violations) in verdicts {
        // Verdicts reuse the colors of served and failed requests.
        let (class, word) = if violations.is_empty() { ("served", "holds") } else { ("failed", "broken") };
        let _ = write!(page, "<li><b class=\"{class}\">{word}</b> {name}");
        for violation in violations {
            let _ = write!(page, "<br>{}", escaped(violation));
        }
        page.push_str("</li>\n");
    }
    page.push_str(
        "</ul>\n<p>Requests per second: <b class=\"served\">served</b>, <b class=\"refused\">refused</b> (exhausted budget or revoked key), \
         <b class=\"failed\">failed</b>. Grey: a fault. <b class=\"leader\">Green</b>: the leader. Bottom row: spend of the scarce \
         budget, and its limit.</p>\n",
    );
    chart::draw(&mut page, history);
    page.push_str("</body>\n</html>\n");
    page
}

/// Counts the requests whose node and end time match `filter`.
fn count(history: &History, filter: impl Fn(usize, u64) -> bool) -> Counts {
    let [mut served, mut refused, mut failed] = Counts::default();
    for request in history.requests.iter().filter(|request| filter(request.node, request.until_ms)) {
        match request.end {
            RequestOutcome::Served(_) => served += 1,
            // The test revokes a key on purpose, so 401 is a correct refusal.
            RequestOutcome::Refused | RequestOutcome::Failed(401) => refused += 1,
            RequestOutcome::Failed(_) | RequestOutcome::Lost => failed += 1,
            // The client disconnected on purpose.
            RequestOutcome::Left => {}
        }
    }
    [served, refused, failed]
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::real::history::{Budget, FaultRecord, LeaderSample, LimitChange, SpendSample};
    use crate::real::properties::examples::request;

    #[test]
    fn the_report_shows_the_history() {
        let what = "killed".to_owned();
        let faults = vec![FaultRecord {
            from_ms: 1_000,
            until_ms: 2_000,
            what,
            nodes: vec![0],
            ..FaultRecord::default()
        }];
        let requests = vec![
            request(0, Budget::Ample, RequestOutcome::Served(20)),
            request(1_500, Budget::Scarce, RequestOutcome::Lost),
        ];
        let leaders = vec![LeaderSample { at_ms: 500, term: 3, node: 0 }];
        let spendings = vec![SpendSample { at_ms: 2_000, tokens: 50 }];
        let changes = vec![LimitChange { limit: 100, ..LimitChange::default() }];
        let history = History {
            nodes: 1,
            lasted_ms: 3_000,
            faults,
            requests,
            leaders,
            spendings,
            changes,
            ..History::default()
        };
        let page = page(&history, &[("all is well", vec!["1 < 2".to_owned()])], 7, "real --seed 7");
        for part in [
            "Seed 7",
            "real --seed 7",
            ">killed<",
            "1 served",
            "1 failed",
            "broken</b> all is well",
            "1 &lt; 2",
            "leads in term 3",
            "50 tokens of 100",
        ] {
            assert!(page.contains(part), "{part} in {page}");
        }
        assert!(!page.contains("<script"));
    }
}
