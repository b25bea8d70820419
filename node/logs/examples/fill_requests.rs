//! Fills the request log of a stopped node's data directory with a month of requests: `fill_requests DIRECTORY COUNT`.
//! It prints the IDs of the oldest and the newest.

use std::path::Path;

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tollgate_logs::requests::{Limits, Request, RequestLog, Tokens};
use tollgate_ratelimit::time::DAY_MS;
use tollgate_runtime::clock;

const SPAN_MS: u64 = 29 * DAY_MS;
const MODELS: [&str; 4] = ["gpt-5", "gpt-5-mini", "claude-sonnet-4-5", "gemini-2.5-pro"];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [directory, count] = &arguments[..] else { return Err("expected a directory and a count".into()) };
    let count = count.parse::<u64>()?;
    let start_ms = clock::unix_ms() - SPAN_MS;
    let mut rng = StdRng::seed_from_u64(1);
    let log =
        RequestLog::new(Path::new(directory), Limits { retention_ms: 30 * DAY_MS, max_bytes: u64::MAX });
    for number in 0..count {
        let request = request(start_ms + SPAN_MS * number / count, &mut rng);
        log.record(&request);
        if number % 1_000 == 0 || number + 1 == count {
            log.write(request.time_ms)?;
        }
        if number == 0 || number + 1 == count {
            println!("{}", request.request_id);
        }
    }
    Ok(())
}

/// One of 2,000 users in 40 teams, who each have a new session every day. One request in 200 fails.
fn request(time_ms: u64, rng: &mut StdRng) -> Request<'static> {
    let user = rng.random_range(0..2_000_u16);
    let model = MODELS[rng.random_range(0..MODELS.len())];
    let has_failed = rng.random_ratio(1, 200);
    let usage = Tokens {
        input: rng.random_range(10..90_000),
        output: rng.random_range(1..2_000),
        is_reported: true,
        ..Tokens::default()
    };
    let [high, low] = user.to_be_bytes();
    Request {
        time_ms,
        request_id: format!("req_{:032x}", rng.random::<u128>()).into(),
        upstream_request_id: format!("req_{:032x}", rng.random::<u128>()).into(),
        consumer: format!("default/user-{user}").into(),
        team: format!("team-{}", user % 40).into(),
        user: format!("user-{user}@example.com").into(),
        key: "laptop".into(),
        session: format!("session-{user}-{}", time_ms / DAY_MS).into(),
        model: model.into(),
        served_model: model.into(),
        route: "default/chat".into(),
        backend: "default/main".into(),
        reason: if has_failed { "upstream_error" } else { "whole" }.into(),
        kind: if has_failed { "refused" } else { "" }.into(),
        status: if has_failed { 503 } else { 200 },
        message: if has_failed {
            "the backend responded with status 503 Service Unavailable: Overloaded"
        } else {
            ""
        }
        .into(),
        method: "POST".into(),
        path: "/v1/chat/completions".into(),
        client: Some([10, 0, high, low].into()),
        streamed: true,
        duration_us: rng.random_range(900_000..20_000_000),
        first_token_us: Some(rng.random_range(200_000..900_000)),
        admission_us: Some(rng.random_range(5..50)),
        cost_nano_usd: Some(1_250 * usage.input + 10_000 * usage.output),
        usage: Some(usage),
        attempts: 1,
        ..Request::default()
    }
}
