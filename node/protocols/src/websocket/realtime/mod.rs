//! OpenAI's Realtime API. Events are relayed between the client and one backend, and each response is a *turn*
//! with its own reservation.
//!
//! ```text
//! response.create ─▶ reserve ─▶ requested ─┐
//! audio ──────────▶ reserve ─▶ standby ────┴▶ response.created ─▶ response.done ─▶ settle
//! ```
//!
//! The provider starts a response by itself when speech ends. Audio is therefore forwarded only while a reservation is
//! held for that response, which is called the *standby*. If the provider starts a response that cannot be admitted, it
//! is *refused*: the gateway cancels it, and charges its usage without a reservation.

mod conversation;
mod from_client;
mod from_provider;
mod link;
mod turn;

use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::protocol::CloseFrame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::CloseCode;
use tollgate_api::usage_details::CallUsage;
use tollgate_telemetry::context::{EndReason, RequestContext};

use super::client::Client;
use super::event::Failure;
use super::socket::{Input, Socket};
use conversation::Conversation;
use from_client::Forward;
pub(super) use link::open;
use tollgate_pipeline::driver::{
    EventPass, LinkLost, ProviderEvent, ProviderMessage, RealtimeLink, TurnSize,
};
use tollgate_pipeline::jobs::unreserved::Payer;
use tollgate_pipeline::refusal::Refusal;
use turn::Turn;

/// The max time for the provider's reaction to `response.create`.
const PROVIDER_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the provider has to report the usage of the responses that are cancelled when a session ends.
const USAGE_TIMEOUT: Duration = Duration::from_secs(5);

/// One client's Realtime session with one backend.
struct Session<'a> {
    client: &'a Client,
    link: RealtimeLink,
    /// Tracks the conversation that the provider keeps, which is the input of each response.
    conversation: Conversation,
    /// The responses that are requested or running, oldest first.
    turns: Vec<Turn>,
    /// The reservation for a response that the provider may start.
    standby: Option<Turn>,
    /// The IDs of the refused responses whose usage has not arrived yet.
    refused: Vec<String>,
    /// The budgets and the ledger row of the last turn, to which refused responses are charged.
    payer: Option<Payer>,
    /// The error that closes the connection when no turn runs any more.
    ending: Option<Failure>,
}

/// Why a session ends.
enum End {
    /// The client left, or the gateway closes the connection with this error.
    Local(Option<Failure>),
    ProviderClosed(Option<CloseFrame>),
    ProviderFailed,
}

impl From<LinkLost> for End {
    fn from(_: LinkLost) -> Self {
        Self::ProviderFailed
    }
}

/// Serves a session until either side closes it.
pub(super) async fn serve(client: &Client, mut socket: Socket, link: RealtimeLink) {
    let conversation = Conversation::new(link.is_timed);
    let mut session = Session {
        client,
        link,
        conversation,
        turns: Vec::new(),
        standby: None,
        refused: Vec::new(),
        payer: None,
        ending: None,
    };
    let end = loop {
        if let Err(end) = session.step(&mut socket).await {
            break end;
        }
    };

    let reason = if matches!(end, End::Local(_)) { EndReason::ClientGone } else { EndReason::UpstreamClosed };
    let close = async {
        match end {
            End::Local(failure) => socket.close(failure).await,
            End::ProviderClosed(frame) => socket.close_with(frame).await,
            End::ProviderFailed => {
                let message = "the connection to the backend was lost";
                let failure = Failure::with_code(StatusCode::BAD_GATEWAY, "upstream_error", message);
                socket.close(Some(failure.closing(CloseCode::Error))).await;
            }
        }
    };
    // The client's connection is closed while the turns are settled.
    tokio::join!(close, session.finish(reason));
}

impl Session<'_> {
    /// Handles one message or tick.
    async fn step(&mut self, socket: &mut Socket) -> Result<(), End> {
        if self.turns.is_empty() && self.ending.is_some() {
            return Err(End::Local(self.ending.take()));
        }
        tokio::select! {
            message = self.link.next() => match message? {
                ProviderMessage::Event(event) => self.relay(event, socket).await?,
                ProviderMessage::Control => {}
                ProviderMessage::Close(frame) => return Err(End::ProviderClosed(frame)),
                ProviderMessage::Binary => return Err(End::ProviderFailed),
            },
            input = socket.next() => match input {
                Input::Text(text) => match self.on_client_event(&text).await {
                    Ok(Forward::Event(pass, event)) => self.link.send(pass, event).await?,
                    Ok(Forward::Cancel(id)) => self.link.cancel(id.as_deref()).await?,
                    Err(failure) if failure.close.is_some() => self.end_after_turns(failure),
                    Err(failure) => socket.send(failure.event.to_string()).await,
                },
                Input::Tick => self.check(socket).await?,
                Input::Ending(failure) => self.end_after_turns(failure),
                Input::Gone(failure) => return Err(End::Local(failure)),
            },
        }
        Ok(())
    }

    /// Makes the session close with `failure` once its running turns have ended. An earlier failure takes precedence.
    fn end_after_turns(&mut self, failure: Failure) {
        if self.ending.is_none() {
            self.ending = Some(failure);
        }
    }

    /// Passes a provider's event on to the client. If a Guardrail blocks it, the session ends, because the provider
    /// would continue the response.
    async fn relay(&mut self, event: ProviderEvent, socket: &mut Socket) -> Result<(), End> {
        let event = self.on_provider_event(event).await?;
        let mut ready = Vec::new();
        let result = self.link.guard_output(event, &mut ready).await;
        for event in ready {
            socket.send(event).await;
        }
        result.map_err(|refusal| {
            let mut context = self.context();
            self.link.record_guardrails(&mut context);
            End::Local(Some(Failure::of_turn(refusal, context).closing(CloseCode::Policy)))
        })
    }

    /// Runs on each tick. Ends the session if it is idle, or if the client is no longer authorized.
    async fn check(&mut self, socket: &mut Socket) -> Result<(), End> {
        socket.keep_alive().await;
        if let Some(failure) = socket.idle_failure() {
            return Err(End::Local(Some(failure)));
        }

        // A turn ends if the provider has not reacted to its `response.create` in time.
        let is_ignored = |turn: &mut Turn| {
            turn.response_id.is_none() && turn.call.context().started.elapsed() > PROVIDER_TIMEOUT
        };
        self.turns.extract_if(.., is_ignored).for_each(Turn::reject);

        if self.ending.is_none() && socket.is_check_due() {
            let mut context = self.context();
            // The event is empty, because only the client's credentials and permissions are checked.
            match self.authorize(Bytes::new(), &mut context).await {
                // A temporary failure of the check itself does not end the session.
                Ok(_)
                | Err(
                    Refusal::JwksUnavailable { .. } | Refusal::ExternalAuthFailed { .. } | Refusal::Full(_),
                ) => context.discard(),
                Err(refusal) => {
                    self.ending = Some(Failure::of_turn(refusal, context).closing(CloseCode::Policy));
                }
            }
        }
        Ok(())
    }

    /// The context of one turn or event.
    fn context(&self) -> RequestContext {
        let mut context = self.client.context(link::OPERATION);
        self.link.routed_model().clone_into(&mut context.original_model);
        context
    }

    async fn authorize(&mut self, event: Bytes, context: &mut RequestContext) -> Result<EventPass, Refusal> {
        let config = self.client.gateway.config.latest();
        self.link.authorize(self.client.ingress(&config), &self.client.handshake, event, context).await
    }

    /// Reserves for one response. `event` is the client's request for it, and is empty for a standby.
    async fn admit(&mut self, demand: TurnSize, event: Bytes) -> Result<(Turn, EventPass), Failure> {
        let mut context = self.context();
        context.request_bytes = event.len();
        let admitted = async {
            let pass = self.authorize(event, &mut context).await?;
            Ok((self.link.admit(&pass, demand, &mut context).await?, pass))
        };
        let (call, pass) = admitted.await.map_err(|refusal| Failure::of_turn(refusal, context))?;
        self.payer = call.payer(&self.client.gateway);
        Ok((Turn::new(call, demand), pass))
    }

    /// Settles every turn: with the provider's usage if it still arrives, and otherwise with an estimate.
    async fn finish(mut self, reason: EndReason) {
        if reason == EndReason::ClientGone {
            // After a timeout or an error, the remaining turns are settled with estimates below.
            let _estimated_below = timeout(USAGE_TIMEOUT, self.read_final_usage()).await;
        }
        for turn in std::mem::take(&mut self.turns) {
            turn.settle(None, &mut self.conversation, reason);
        }
        // `None` means that no usage was reported.
        for _ in std::mem::take(&mut self.refused) {
            self.charge_unreserved(None);
        }
        // Transcriptions and audio that is billed by duration are settled as a request of their own. The 0 leaves no
        // audio for later. If that request cannot be admitted, they are charged without a reservation.
        if self.settle_transcriptions(0).await.is_err() {
            self.charge_unreserved(Some(CallUsage::default()));
        }
        self.release_standby();
        self.link.close().await;
    }

    fn release_standby(&mut self) {
        if let Some(standby) = self.standby.take() {
            standby.release();
        }
    }

    /// Cancels the running responses, and reads the provider's events until all usage has been reported.
    async fn read_final_usage(&mut self) -> Result<(), End> {
        // Audio that the provider is still processing can start a response, so the audio buffer is cleared. The
        // provider handles events in order, so its confirmation shows that no audio is left.
        let mut has_audio = self.conversation.has_audio;
        if has_audio {
            self.link.clear_audio().await?;
        }
        while has_audio
            || !self.turns.is_empty()
            || !self.refused.is_empty()
            || self.conversation.open_transcriptions > 0
        {
            // Cancel each response that has started. `is_abandoned` marks those that are already cancelled.
            while let Some(turn) = self
                .turns
                .iter_mut()
                .find(|turn| turn.response_id.is_some() && !turn.call.context().is_abandoned)
            {
                turn.call.context_mut().is_abandoned = true;
                let id = turn.response_id.clone().unwrap_or_default();
                self.link.cancel(Some(&id)).await?;
            }
            if let ProviderMessage::Event(event) = self.link.next().await? {
                if event.as_str().contains("\"input_audio_buffer.cleared\"") {
                    has_audio = false;
                }
                // A refusal does not stop the reading, because the session is already ending.
                if matches!(self.on_provider_event(event).await, Err(End::ProviderFailed)) {
                    return Err(End::ProviderFailed);
                }
            }
        }
        Ok(())
    }
}
