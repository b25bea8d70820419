//! The mock provider's control API under `/simulate/`.

use bytes::Bytes;
use http::{Method, StatusCode, Uri};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};

use super::script::{Schedule, Script};
use super::server::Server;

/// Returns the response, or `None` if the path is not under `/simulate/`.
pub(crate) fn handle(server: &Server, method: &Method, uri: &Uri) -> Option<(StatusCode, Bytes)> {
    let name = uri.path().strip_prefix("/simulate/")?;
    // `reports` serves this path, because it needs the request's body.
    if name == "bill" && server.bill.is_some() {
        return None;
    }

    let (status, body) = match (method, name) {
        (&Method::GET, "stats") => (StatusCode::OK, stats(server)),
        (&Method::GET, "requests") => (StatusCode::OK, server.stats.requests_to_json()),
        (&Method::POST, "reset") => reset(server, uri.query().unwrap_or_default()),
        _ => {
            let expected =
                "expected GET /simulate/stats, GET /simulate/requests or POST /simulate/reset?fail=SCRIPT";
            (StatusCode::NOT_FOUND, json!({"error": expected}))
        }
    };
    Some((status, Bytes::from(body.to_string())))
}

fn stats(server: &Server) -> Value {
    let mut stats = server.stats.to_json();
    if let Some(limiter) = server.rate_limiter.as_ref().map(|limiter| limiter.lock()) {
        let [requests, tokens, output_tokens] = limiter.counted;
        stats["rate_limit"] = json!({
            "requests": requests,
            "tokens": tokens,
            "output_tokens": output_tokens,
            "refused": limiter.refused,
        });
    }
    stats
}

/// Clears the counters, recorded requests and prefix cache, and restarts the script. `?fail=` replaces the script.
fn reset(server: &Server, query: &str) -> (StatusCode, Value) {
    let given = query.split('&').find_map(|pair| pair.strip_prefix("fail="));
    let script = match given.map(|text| decode_query_value(text).parse::<Script>()) {
        None => server.schedule().script.clone(),
        Some(Ok(script)) => script,
        Some(Err(error)) => return (StatusCode::BAD_REQUEST, json!({"error": error.to_string()})),
    };
    server.restart(Schedule::new(script));
    (StatusCode::OK, json!({"reset": true}))
}

/// Percent-decodes a query value. Invalid escapes and `+` are left unchanged.
fn decode_query_value(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decodes_queries() {
        #[rustfmt::skip]
        let cases = [
            ("429*2,ok", "429*2,ok"), ("429%2A2%2cok", "429*2,ok"), ("%", "%"), ("%4", "%4"), ("%zz", "%zz"), ("é%41", "éA"),
        ];
        for (text, expected) in cases {
            assert_eq!(decode_query_value(text), expected, "{text}");
        }
    }
}
