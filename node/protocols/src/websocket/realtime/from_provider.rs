//! Meters the provider's events in a Realtime session, and settles each response when it ends.
//!
//! The *standby* is a reservation for the response that the provider may start by itself when speech ends.

use bytes::Bytes;
use serde_json::Value;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tollgate_api::canonical::Usage;
use tollgate_api::usage_details::CallUsage;
use tollgate_telemetry::context::EndReason;

use super::conversation::read_usage;
use super::turn::{Turn, response_stats};
use super::{End, Session};
use tollgate_pipeline::driver::{ProviderEvent, TurnSize};

/// The max length of unsettled input audio that is billed by duration. More is settled without waiting for a response.
const MAX_UNSETTLED_AUDIO_MS: u64 = 60_000;

impl Session<'_> {
    /// Updates the turns and the conversation from one event. Returns the event for the client.
    pub(super) async fn on_provider_event(&mut self, mut text: ProviderEvent) -> Result<ProviderEvent, End> {
        // An event that cannot be read might carry usage.
        let mut event: Value = serde_json::from_str(text.as_str()).map_err(|_| End::ProviderFailed)?;
        let response_id =
            event["response"]["id"].as_str().or(event["response_id"].as_str()).unwrap_or_default();
        match event["type"].as_str().unwrap_or_default() {
            "session.created" | "session.updated" | "transcription_session.updated" => {
                self.conversation.record_settings(&event["session"]);
            }
            "response.created" => {
                self.assign_turn(response_id).await?;
            }
            // The provider started this response and no budget admitted it, but its usage must still be charged.
            "response.done" if self.refused.iter().any(|id| id == response_id) => {
                self.refused.retain(|id| id != response_id);
                self.charge_unreserved(read_usage(&event["response"]["usage"]));
            }
            "response.done" => {
                let index = self.assign_turn(response_id).await?;
                self.settle_turn(index, read_usage(&event["response"]["usage"]));
            }
            "input_audio_buffer.committed" => self.conversation.record_commit(),
            "conversation.item.input_audio_transcription.completed"
            | "conversation.item.input_audio_transcription.failed" => {
                self.conversation.record_transcription(&event["usage"]);
            }
            "error" => self.on_provider_error(&mut event, &mut text),
            kind => {
                let turn =
                    self.turns.iter_mut().find(|turn| turn.response_id.as_deref() == Some(response_id));
                // `observe` counts the output, and returns true if the response has reached its limit and must be
                // cancelled.
                if let Some((turn, delta)) = turn.zip(event["delta"].as_str())
                    && turn.observe(kind, delta, &self.conversation)
                {
                    self.link.cancel(Some(response_id)).await?;
                }
            }
        }
        self.settle_transcriptions(MAX_UNSETTLED_AUDIO_MS).await?;
        Ok(text)
    }

    /// Removes the turn at `index`, whose response is done, and settles it with the usage that the provider `reported`.
    fn settle_turn(&mut self, index: usize, reported: Option<CallUsage>) {
        let mut turn = self.turns.remove(index);
        self.link.record_guardrails(turn.call.context_mut());
        if let Some(reported) = &reported {
            self.conversation.record_response(&reported.usage, turn.new_tokens);
        }
        let end = if turn.call.context().is_abandoned { EndReason::ClientGone } else { EndReason::Complete };
        turn.settle(reported, &mut self.conversation, end);
    }

    /// Ends the turn whose `response.create` caused the error `event`, if there is one. The gateway sent that request
    /// with the turn's request ID as its `event_id`, so `text` is rewritten to give the client its own ID back.
    fn on_provider_error(&mut self, event: &mut Value, text: &mut ProviderEvent) {
        let is_cause = |turn: &Turn| {
            turn.response_id.is_none() && event["error"]["event_id"] == turn.call.context().request_id()
        };
        let Some(index) = self.turns.iter().position(is_cause) else { return };
        let mut turn = self.turns.remove(index);
        event["error"]["event_id"] = turn.client_event_id.take();
        text.replace(event.to_string());
        turn.reject();
    }

    /// Settles finished transcriptions, and input audio that is billed by duration, as a request of their own. Audio
    /// alone is settled only if it exceeds `threshold_ms`. While a turn exists, its settlement covers both instead.
    pub(super) async fn settle_transcriptions(&mut self, threshold_ms: u64) -> Result<(), End> {
        let is_due =
            !self.conversation.transcriptions.is_empty() || self.conversation.timed_audio_ms() > threshold_ms;
        if is_due && self.turns.is_empty() {
            let mut turn = self.unrequested_turn(TurnSize::SMALLEST).await?;
            turn.call.context_mut().operation = "realtime_transcription";
            // The turn has no usage of its own. Settling adds the conversation's transcriptions and audio.
            turn.settle(Some(CallUsage::default()), &mut self.conversation, EndReason::Complete);
        }
        Ok(())
    }

    /// Charges a response or transcriptions that could not be admitted. Without `reported` usage, the input is
    /// estimated.
    pub(super) fn charge_unreserved(&mut self, reported: Option<CallUsage>) {
        let input = self.conversation.demand(None).input_tokens;
        let estimate =
            CallUsage { usage: Usage { input, total: input, ..Usage::default() }, ..CallUsage::default() };
        let stats = response_stats(reported, estimate, &mut self.conversation);
        if let Some(payer) = self.payer.clone() {
            self.link.charge_unreserved(payer, &stats, self.context());
        }
    }

    /// Returns the index of a response's turn. A new response is assigned to the oldest turn that has none, or else
    /// gets a new turn. If that is refused, the response is cancelled and the session ends.
    async fn assign_turn(&mut self, response_id: &str) -> Result<usize, End> {
        // A turn without a response ID has been requested, but the provider has not created its response yet.
        let find = |id| self.turns.iter().position(|turn| turn.response_id.as_deref() == id);
        let index = if let Some(index) = find(Some(response_id)).or_else(|| find(None)) {
            index
        } else {
            let turn = self.unrequested_turn(self.conversation.demand(None)).await;
            if turn.is_err() {
                self.refused.push(response_id.to_owned());
                let _the_session_ends_anyway = self.link.cancel(Some(response_id)).await;
            }
            let mut turn = turn?;
            turn.new_tokens = self.conversation.new_tokens;
            self.turns.push(turn);
            self.turns.len() - 1
        };
        self.turns[index].response_id = Some(response_id.to_owned());
        Ok(index)
    }

    /// Starts a turn for work that the provider has begun by itself. The session ends if it is refused.
    async fn unrequested_turn(&mut self, demand: TurnSize) -> Result<Turn, End> {
        let turn = match self.standby.take() {
            Some(standby) => Ok(standby),
            // No client event is sent, so the body is empty and the `EventPass` is not needed.
            None => self.admit(demand, Bytes::new()).await.map(|(turn, _)| turn),
        };
        let mut turn = turn.map_err(|failure| End::Local(Some(failure.closing(CloseCode::Policy))))?;
        // The provider does not know this turn's output limit, so the gateway cancels the response when it is reached.
        turn.cancel_at_tokens = turn.start();
        turn.demand.input_tokens = demand.input_tokens;
        Ok(turn)
    }
}
