//! Passes a conversation's masked values from one turn to the next, when a client uses `previous_response_id`.
//!
//! For example, a password is detected because it follows `password=`, is masked, and is restored in a tool call. The
//! tool may print it without that name, and the next request has only the tool's output, in which no detector finds it.
//! So the masked values of each turn are stored under its response's ID, and the next request is searched for them.

use std::collections::BTreeSet;

use tollgate_api::spans;
use tollgate_guardrails::{Finding, Reach};

use super::Guard;

/// The max size of the values that one turn passes to the next.
const MAX_BYTES: usize = 16 << 10;
/// Values with these labels are detected wherever they appear, so they need not be passed on.
const ALWAYS_DETECTED: [&str; 3] = ["EMAIL", "IBAN", "IP"];

/// What a request has inherited from the turn before it.
#[derive(Default)]
pub(super) struct Chain {
    /// The label and the text of each value.
    inherited: Vec<(String, String)>,
    /// The ID of the last response for which the values were stored. Many events of a stream repeat that ID.
    kept_for: String,
}

impl Guard {
    /// Takes over the values of the turn that `request` continues. Returns whether there are any.
    pub(super) async fn inherit_values(&self, request: &[u8]) -> bool {
        let Some(vault) = &self.vault else { return false };
        let Some(previous) = spans::previous_response_id(request) else { return false };
        let inherited = Box::pin(vault.load_turn(&previous)).await;
        let has_values = !inherited.is_empty();
        self.chain.lock().inherited = inherited;
        has_values
    }

    /// Each inherited value, as a text with a finding that covers it.
    pub(super) fn inherited_findings(&self) -> Vec<(String, Finding)> {
        let chain = self.chain.lock();
        let with_finding = |(label, text): &(String, String)| {
            let rule = self.rules.iter().position(|rule| {
                rule.restores && (rule.service.is_some() || rule.labels.contains(&label.as_str()))
            })?;
            Some((
                text.clone(),
                Finding { rule, label: label.clone().into(), range: 0..text.len(), replacement: None },
            ))
        };
        chain.inherited.iter().filter_map(with_finding).collect()
    }

    /// Keeps this turn's values and the inherited ones for the next turn, if `body` has the ID of a response.
    pub(super) fn pass_on_values(&self, body: &[u8]) {
        let Some(vault) = &self.vault else { return };
        let mut chain = self.chain.lock();
        if chain.inherited.is_empty() && self.masks().is_empty() {
            return;
        }
        let Some(id) = spans::response_id(body).filter(|id| *id != chain.kept_for) else { return };

        let masks = self.masks();
        // `Reach::Client` selects the values that were masked in a request and are restored for the client.
        let own = masks.values().filter(|value| value.reach == Reach::Client);
        let own = own.map(|value| (value.label.as_str(), value.text.as_str()));
        let inherited = chain.inherited.iter().map(|(label, text)| (label.as_str(), text.as_str()));
        let mut values = BTreeSet::new();
        let mut bytes = 0;
        for (label, text) in own.chain(inherited).filter(|(label, _)| !ALWAYS_DETECTED.contains(label)) {
            if bytes + text.len() <= MAX_BYTES && values.insert((label, text)) {
                bytes += text.len();
            }
        }
        if !values.is_empty() {
            vault.store_turn(&id, serde_json::json!(values).to_string());
        }
        chain.kept_for = id;
    }
}
