//! What the admin API tells of money and tokens: who spent what. Any node answers.

mod asked;
mod lines;

use http::StatusCode;
use serde_json::json;
use tollgate_cluster::wallet::clock;
use tollgate_crds::Snapshot;
use tollgate_ledger::query::{Filter, Found, Query, Unanswered, time};
use tollgate_ratelimit::ledger::rows::Column;

use super::answers::{Denied, typed};
use super::nodes::caught_up;
use super::{Admin, Answer};

/// No answer is longer.
const MOST_BYTES: usize = 250 << 20;

/// Answers `/v1/ledger`.
pub(super) async fn ledger(admin: &Admin, query: Option<&str>) -> Result<Answer, Denied> {
    let asked = asked::read(query).map_err(Denied::bad)?;
    let (history, query) = (&admin.gateway.history, &asked.query);
    let freshness = if asked.is_of_replica {
        let at = history.cluster.look(|state| state.quota().now());
        json!({"replica_at_ms": at.0, "lag_ms": clock::stamp().since(at)})
    } else {
        let hint = "ask for freshness=replica to see what this node has";
        caught_up(&admin.gateway.member)
            .await
            .map_err(|why| Denied::unavailable(format!("no current answer: {why}; {hint}")))?;
        json!("current")
    };
    let found = query.run(&history.archiver).map_err(|why| match why {
        Unanswered::TooLarge(why) => Denied::bad(why),
        Unanswered::Unavailable(why) => Denied::unavailable(why),
    })?;
    let rows = found.lines.iter().map(|line| lines::described(query, line));
    if asked.is_csv {
        let columns = lines::csv_columns(query);
        let text = joined(lines::csv_head(&columns), rows.map(|row| lines::csv_line(&columns, &row)), "")?;
        return Ok(typed(StatusCode::OK, "text/csv; charset=utf-8", text.into()));
    }
    let fields = json!(query.group_by.iter().map(ToString::to_string).collect::<Vec<_>>());
    let suspects = query.filters.iter().filter(|_| found.lines.is_empty() && found.missing == 0);
    let unmatched = json!(suspects.filter_map(|filter| unmatched(admin, filter)).collect::<Vec<_>>());
    let notes = json!(notes(query, &found));
    let head = format!(
        r#"{{"freshness": {freshness}, "fields": {fields}, "notes": {notes}, "unmatched": {unmatched}, "rows": ["#
    );
    let text = joined(head, rows.map(|row| row.to_string()), ",")? + "]}\n";
    Ok(typed(StatusCode::OK, "application/json", text.into()))
}

/// Line by line, since a tree of all of them would take many times their size.
fn joined(mut text: String, lines: impl Iterator<Item = String>, between: &str) -> Result<String, Denied> {
    for (at, line) in lines.enumerate() {
        text.extend([if at == 0 { "" } else { between }, "\n", &line]);
        if text.len() > MOST_BYTES {
            return Err(Denied::bad(
                "the answer is over 250 MiB: ask for CSV, the top lines, or a shorter time".to_owned(),
            ));
        }
    }
    Ok(text + "\n")
}

/// What a reader has to know to read the figures right.
fn notes(query: &Query, found: &Found) -> Vec<String> {
    let is_shifted =
        found.lines.first().is_some_and(|line| time::local(line.last_hour, &query.zone).minute() != 0);
    let notes = [
        (found.missing > 0, &*format!("{} volumes are left out, since this node lacks them", found.missing)),
        (found.is_coarse, "some old rows are sums of whole days or months of UTC, and count in full"),
        (is_shifted, "rows are hours of UTC: the one around this zone's midnight counts for the day before"),
        (query.hours.1 <= query.hours.0, "no hour lies between since and until: until is not counted itself"),
    ];
    notes.into_iter().filter(|(is_so, _)| *is_so).map(|(_, note)| note.to_owned()).collect()
}

/// Says so if neither the configuration nor any row of any time has what a filter asks for: that is no "spent nothing".
pub(super) fn unmatched(admin: &Admin, filter: &Filter) -> Option<String> {
    let known = configured(&admin.gateway.config.latest().snapshot, filter.field.column());
    if known.iter().any(|name| filter.takes(name)) {
        return None;
    }
    let ever = Query { filters: vec![filter.clone()], ..Query::default() };
    if !ever.run(&admin.gateway.history.archiver).ok()?.lines.is_empty() {
        return None;
    }
    let typed = filter.pattern.trim().to_lowercase();
    let alike = known.iter().find(|name| name.to_lowercase().contains(&typed));
    let hint = alike.map(|name| format!("; did you mean `{name}`?")).unwrap_or_default();
    Some(format!(
        "no {} matches `{}`, in the ledger or the configuration{hint}",
        filter.field, filter.pattern
    ))
}

fn configured(snapshot: &Snapshot, column: Column) -> Vec<String> {
    let (consumers, rules) = (snapshot.quota.consumers.all().iter(), snapshot.routes.rules().iter());
    match column {
        Column::Consumer => consumers.map(|one| one.full_name.clone()).collect(),
        Column::Key => snapshot
            .quota
            .consumers
            .keys()
            .filter_map(|one| Some(one.key.rsplit_once('/')?.1.to_owned()))
            .collect(),
        Column::User => consumers.filter_map(|one| one.user.clone()).collect(),
        Column::Organization => consumers.filter_map(|one| one.organization.clone()).collect(),
        Column::Team => consumers.filter_map(|one| one.team.clone()).collect(),
        Column::Model => rules.flat_map(|rule| rule.models.clone()).collect(),
        Column::ServedModel => rules
            .flat_map(|rule| &rule.candidates)
            .filter_map(|one| one.fixed_model().map(str::to_owned))
            .collect(),
        Column::Route => rules.map(|rule| rule.route.to_string()).collect(),
        Column::Backend => snapshot.backends.iter().map(|one| one.name.to_string()).collect(),
        Column::Tags => rules.map(|rule| rule.tags.of(&http::HeaderMap::new())).collect(),
        Column::EndUser | Column::Region => Vec::new(),
    }
}
