//! A consumer cannot use up the label values of the metrics.

use std::collections::BTreeSet;

use tollgate_harness::{TestRequest, until};

use super::start;
use crate::every_route::signed;

const MAX_UNKNOWN_MODELS: usize = 100;

/// The upstream serves any model name, and responds with a name of its own.
#[tokio::test]
async fn invented_model_names_behind_a_wildcard_get_few_series() {
    let (_upstream, gateway) = start(&[]).await;
    for run in 0..MAX_UNKNOWN_MODELS + 20 {
        gateway.send(&signed("ann", TestRequest::chat(&format!("gpt-run-{run}")))).await.expect(200);
    }
    gateway.send(&signed("bob", TestRequest::chat("claude-test"))).await.expect(200);
    let metrics = until("a series for Bob's model, which its provider has confirmed", async || {
        let text = gateway.metrics().await;
        text.contains("gen_ai_original_model=\"claude-test\"").then_some(text)
    })
    .await;
    let labels = metrics.split("gen_ai_original_model=\"gpt-run-").skip(1);
    let names: BTreeSet<_> = labels.filter_map(|rest| rest.split('"').next()).collect();
    assert!(names.len() <= MAX_UNKNOWN_MODELS, "{} invented names have series", names.len());
}
