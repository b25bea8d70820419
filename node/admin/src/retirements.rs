//! Announces the routes to models that shut down soon, with the teams that have used them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tollgate_crds::{ModelUse, Retirement};
use tollgate_ledger::query::{Field, Query};
use tollgate_ledger::webhook::Webhook;
use tollgate_ratelimit::quota_state::rows::Column;
use tollgate_routing::stable_hash;
use tollgate_runtime::clock;

use super::Admin;

/// A team counts as a user of a model for this long.
const USE_HOURS: u32 = 30 * 24;
/// How long the console's page may show the same warnings, unless the configuration changes.
const CACHE_LIFETIME: Duration = Duration::from_mins(1);
/// The pause between two checks for the webhook is this many times as long as a check takes, within the range.
const PAUSE_FACTOR: u32 = 200;
const MIN_PAUSE: Duration = Duration::from_secs(15);
const MAX_PAUSE: Duration = Duration::from_hours(1);
/// The webhook is told again when this many days are left.
const REMINDER_DAYS: [i64; 2] = [7, 0];

/// The last warnings, with their time and the revision of the configuration.
#[derive(Default)]
pub(super) struct Cache(Mutex<Option<(Instant, u64, Vec<String>)>>);

/// One sentence for each retirement.
pub(super) async fn warnings(admin: &Admin) -> Vec<String> {
    find(admin).await.iter().map(ToString::to_string).collect()
}

/// Like [`warnings`], but without reading the ledger each time.
pub(super) async fn recent_warnings(admin: &Admin) -> Vec<String> {
    let cache = &admin.caches.retirements.0;
    let revision = admin.gateway.config.latest().view.revision;
    let cached = cache.lock().clone();
    if let Some((.., warnings)) =
        cached.filter(|(at, of, _)| at.elapsed() < CACHE_LIFETIME && *of == revision)
    {
        return warnings;
    }
    let warnings = warnings(admin).await;
    *cache.lock() = Some((Instant::now(), revision, warnings.clone()));
    warnings
}

/// While this node is the leader, tells the webhook of each retirement. A new leader repeats them with the same IDs.
pub(super) async fn announce(admin: Arc<Admin>, webhook: Arc<Webhook>) {
    // The announced pairs of subject and team. A team that stops using a model is no news.
    let mut sent = BTreeSet::new();
    let mut pause = MIN_PAUSE;
    loop {
        sleep(pause).await;
        if !admin.gateway.member.node.is_leader() {
            continue;
        }
        let started = Instant::now();
        let retirements = find(&admin).await;
        pause = (started.elapsed() * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE);
        for retirement in retirements {
            let subject = subject(&retirement);
            let teams = retirement.teams.iter().cloned().chain([String::new()]);
            let news: Vec<_> =
                teams.map(|team| (subject.clone(), team)).filter(|one| !sent.contains(one)).collect();
            if news.is_empty() {
                continue;
            }
            let webhook = Arc::clone(&webhook);
            let delivered = spawn_blocking(move || webhook.deliver(&body(&retirement))).await;
            match delivered.unwrap_or_else(|error| Err(error.to_string())) {
                Ok(()) => sent.extend(news),
                Err(reason) => {
                    tracing::warn!("cannot announce a model's retirement, which is tried again: {reason}");
                    break;
                }
            }
        }
    }
}

async fn find(admin: &Admin) -> Vec<Retirement> {
    let config = admin.gateway.config.latest();
    let archiver = Arc::clone(&admin.gateway.history.archiver);
    let find = move || {
        let hour = clock::unix_hour(clock::unix_ms());
        let snapshot = &config.snapshot;
        let has_wildcard = snapshot.routes.rules().iter().any(|rule| rule.any_model);
        if !has_wildcard && snapshot.retirements(hour / 24, &[]).is_empty() {
            return Vec::new();
        }
        let query = Query {
            hours: (hour.saturating_sub(USE_HOURS), hour + 1),
            group_by: [Column::Route, Column::Backend, Column::Model, Column::Team].map(Field::Column).into(),
            allow_partial: true,
            ..Query::default()
        };
        // Without the ledger, a warning names no teams.
        let lines = query.run(&archiver).map_or_default(|result| result.lines);
        let uses = lines.iter().map(|line| {
            let mut values = line.values().map(str::to_owned);
            let [route, backend, model, team] = std::array::from_fn(|_| values.next().unwrap_or_default());
            ModelUse { route, backend, model, team }
        });
        snapshot.retirements(hour / 24, &uses.collect::<Vec<_>>())
    };
    spawn_blocking(find).await.unwrap_or_default()
}

/// Identifies a retirement, and how many of its reminders are due.
fn subject(Retirement { route, backend, model, date, days_left, .. }: &Retirement) -> String {
    let reminders = REMINDER_DAYS.iter().filter(|days| days_left <= days).count();
    format!("{route} {backend} {model} {date} {reminders}")
}

fn body(retirement: &Retirement) -> Value {
    let Retirement { route, backend, model, date, days_left, teams } = retirement;
    let subject_hash = stable_hash(subject(retirement).bytes());
    let teams_hash = stable_hash(teams.iter().flat_map(|team| team.bytes().chain([0])));
    json!({
        "id": format!("retirement-{subject_hash:08x}-{teams_hash:08x}"),
        "type": "model_retirement",
        "text": Webhook::plain_text(&format!("Model retirement: {retirement}")),
        "at_ms": clock::unix_ms(),
        "route": route,
        "backend": backend,
        "model": model,
        "shutdown_date": date,
        "days_left": days_left,
        "teams": teams,
    })
}
