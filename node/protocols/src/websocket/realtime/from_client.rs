//! Checks each event from the client of a Realtime session, and reserves budget for those that lead to a response.
//!
//! The *standby* is a reservation for the response that the provider may start by itself when speech ends. `EventPass`
//! is the proof that an event was authorized.

use bytes::Bytes;
use http::StatusCode;
use serde_json::Value;
use tokio_tungstenite::tungstenite::Utf8Bytes;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;

use super::Session;
use super::conversation::transcription_models;
use super::turn::Turn;
use crate::websocket::event::{Failure, Object, invalid};
use tollgate_pipeline::Checked;
use tollgate_pipeline::driver::{EventPass, TurnSize};
use tollgate_pipeline::refusal::Refusal;
use tollgate_runtime::compute::Effort;

/// The max number of requested and running responses in one session.
const MAX_TURNS: usize = 32;
/// A standby reservation covers this much input that has not arrived yet: one minute of audio.
const STANDBY_TOKENS: u64 = 600;

/// What to send to the provider.
pub(super) enum Forward {
    Event(EventPass, Checked<String>),
    /// Cancels a response, by its ID if the client gave one. A closing session forwards nothing else.
    Cancel(Option<String>),
}

impl Session<'_> {
    /// Checks and admits one event. Returns what to send to the provider.
    pub(super) async fn on_client_event(&mut self, text: &Utf8Bytes) -> Result<Forward, Failure> {
        let memory = self.client.handshake.memory_to_parse(text.as_bytes()).await;
        let memory = memory.map_err(|refusal| self.refuse(refusal))?;
        let checked = self.guard(text).await?;
        let parsed =
            memory.owner().run_sized(Effort::Parse, checked.len(), || Object::parse_event(&checked)).await;
        let (kind, mut event) = parsed.map_err(|refusal| self.refuse(refusal))?;
        let event_id: Value = event.get("event_id").unwrap_or_default();
        let text: Bytes = Utf8Bytes::clone(&checked).into();

        let pass = match &*kind {
            "response.cancel" if self.ending.is_some() => {
                return Ok(Forward::Cancel(event.get("response_id")));
            }
            // The error that ends the connection is already waiting, so the client does not get this one.
            _ if self.ending.is_some() => {
                Err(Failure::with_code(StatusCode::SERVICE_UNAVAILABLE, "closing", "")
                    .closing(CloseCode::Away))
            }
            "response.create" => self.on_create(&mut event, text, event_id.clone()).await,
            _ => self.on_other(&kind, &mut event, text).await,
        };
        match pass {
            Ok(pass) => Ok(Forward::Event(pass, checked.map(|_parsed| event.to_json()))),
            Err(mut failure) => {
                // An error names the client's event that caused it.
                failure.event["error"]["event_id"] = event_id;
                Err(failure)
            }
        }
    }

    /// Applies the input guardrails. Returns the event with any masked text replaced.
    async fn guard(&mut self, text: &Utf8Bytes) -> Result<Checked<Utf8Bytes>, Failure> {
        let mut context = self.context();
        let config = self.client.gateway.config.latest();
        let ingress = self.client.ingress(&config);
        match self.link.guard_input(ingress, &self.client.handshake, text.clone(), &mut context).await {
            Ok(masked) => {
                context.discard();
                Ok(masked)
            }
            Err(refusal) => {
                let mut failure = Failure::of_turn(refusal, context);
                let event = Object::parse_event(text).ok();
                failure.event["error"]["event_id"] =
                    event.and_then(|(_, event)| event.get("event_id")).unwrap_or_default();
                Err(failure)
            }
        }
    }

    /// Handles an event that requests no response.
    async fn on_other(&mut self, kind: &str, event: &mut Object, text: Bytes) -> Result<EventPass, Failure> {
        let mut context = self.context();
        let config = self.client.gateway.config.latest();
        let ingress = self.client.ingress(&config);
        // Only a refused event is logged, so the context is discarded otherwise.
        let pass = match self.link.authorize_event(ingress, &self.client.handshake, text, &mut context).await
        {
            Ok(pass) => pass,
            Err(refusal) => return Err(Failure::of_turn(refusal, context)),
        };
        context.discard();

        match kind {
            "input_audio_buffer.append" => {
                self.conversation.add_audio(event.raw("audio").map_or(0, str::len));
                self.reserve_standby().await?;
            }
            "input_audio_buffer.commit" => self.reserve_standby().await?,
            "session.update" | "transcription_session.update" => self.on_update(event)?,
            _ => self.conversation.add_content("", &event.get("item").unwrap_or_default()),
        }
        Ok(pass)
    }

    /// Handles `response.create`: reserves for the response, and limits its output to what was reserved.
    async fn on_create(
        &mut self,
        event: &mut Object,
        text: Bytes,
        event_id: Value,
    ) -> Result<EventPass, Failure> {
        if self.turns.len() >= MAX_TURNS {
            let message = format!("a session can have at most {MAX_TURNS} unfinished responses");
            return Err(Failure::with_code(StatusCode::TOO_MANY_REQUESTS, "too_many_responses", message));
        }

        let mut response = self.settings(event, "response")?;
        // `new_tokens` is the input that no response has read yet. The response's settings are added to it only to size
        // the reservation. The empty name means that they are not within a named JSON member.
        let earlier_tokens = self.conversation.new_tokens;
        self.conversation.add_content("", &event.get("response").unwrap_or_default());
        let demand = self.conversation.demand(response.get("max_output_tokens"));
        // The response's own instructions and input do not stay in the conversation.
        self.conversation.new_tokens = earlier_tokens;
        self.release_standby();

        let (mut turn, pass) = self.admit(demand, text).await?;
        // `start` marks the request as sent, and returns the output limit if a budget imposes one.
        if let Some(max_output) = turn.start() {
            response.set("max_output_tokens", &max_output);
        }
        // A response with its own `input` does not read the conversation.
        let reads_conversation = response.raw("input").is_none();
        turn.new_tokens = if reads_conversation { earlier_tokens } else { 0 };
        turn.client_event_id = event_id;
        // The provider's errors name the event's ID. The client's ID need not be unique, so the request ID replaces it.
        event.set("event_id", &turn.call.context().request_id());
        event.set("response", &response);
        self.turns.push(turn);
        Ok(pass)
    }

    /// Handles `session.update`, which may name models for transcription.
    fn on_update(&mut self, event: &mut Object) -> Result<(), Failure> {
        let session = self.settings(event, "session")?;
        event.set("session", &session);
        let session: Value = event
            .get("session")
            .ok_or_else(|| self.refuse(invalid("session", "`session` is nested too deeply")))?;
        let models: Vec<String> = transcription_models(&session).map(str::to_owned).collect();
        if !models.is_empty() {
            self.link.set_transcription_models(models).map_err(|refusal| self.refuse(refusal))?;
        }
        self.conversation.add_content("", &session);
        Ok(())
    }

    /// Returns the settings in the event's member `name`, ready for the provider. Their `model` is removed, and the
    /// event is refused if that is not the session's model.
    fn settings(&self, event: &Object, name: &str) -> Result<Object, Failure> {
        let settings = if event.raw(name).is_some() { event.get(name) } else { Some(Object::default()) };
        let mut settings =
            settings.ok_or_else(|| self.refuse(invalid(name, format!("`{name}` must be an object"))))?;

        let known =
            [Some(self.link.model()), Some(self.link.backend_model()), self.conversation.model.as_deref()];
        let is_known = settings.get::<String>("model").is_some_and(|model| known.contains(&Some(&*model)));
        if settings.raw("model").is_some() && !is_known {
            let message = format!(
                "this session's model is `{}`; open a new connection to change it",
                self.link.model()
            );
            return Err(self.refuse(invalid(&format!("{name}.model"), message)));
        }

        settings.remove("model");
        // A stored prompt's variables can name files, whose gateway IDs must be replaced with the provider's.
        if let Some(prompt) = settings.raw("prompt") {
            let resolved = self.link.resolve_ids(&format!(r#"{{"prompt":{prompt}}}"#).into());
            let resolved = resolved.map_err(|refusal| self.refuse(refusal))?;
            settings.extend(serde_json::from_slice(&resolved).unwrap_or_default());
        }
        Ok(settings)
    }

    /// Makes sure that a reservation covers the audio so far. A refusal ends the session, because audio cannot wait.
    async fn reserve_standby(&mut self) -> Result<(), Failure> {
        let demand = self.conversation.demand(None);
        let covers = |standby: &Turn| standby.demand.input_tokens >= demand.input_tokens;
        // A second reservation would count twice toward a concurrency limit.
        if !self.turns.is_empty() || self.standby.as_ref().is_some_and(covers) {
            return Ok(());
        }
        self.release_standby();

        let demand = TurnSize { input_tokens: demand.input_tokens.saturating_add(STANDBY_TOKENS), ..demand };
        // No client event requests this turn, so its body is empty, and the `EventPass` for sending it is not needed.
        let standby = self.admit(demand, Bytes::new()).await.map(|(turn, _)| turn);
        self.standby = Some(standby.map_err(|failure| failure.closing(CloseCode::Policy))?);
        Ok(())
    }

    fn refuse(&self, refusal: Refusal) -> Failure {
        Failure::of_turn(refusal, self.context())
    }
}
