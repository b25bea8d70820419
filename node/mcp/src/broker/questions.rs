//! Passes a server's requests, such as elicitation, sampling and roots, to a client, and the responses back.
//!
//! Such a request is called a *question*. Its *recipient* is the call or listener (a client's standing stream) that
//! carries it to a client. The connection's `mux` tracks both.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::{sleep, timeout};
use tollgate_api::mcp::{Fields, Message, REFUSED, UNKNOWN_METHOD};
use tollgate_pipeline::CheckedMessage;

use super::mux::Recipient;
use super::{Connection, QuestionId, roots};

/// How long to wait for the client's input, which may come from a person.
pub(super) const INPUT_TIMEOUT: Duration = Duration::from_mins(10);
/// How many times a request without a recipient is tried again. Servers ask for roots right after `initialize`, just
/// before the client opens its stream.
const MAX_RETRIES: usize = 20;
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Handles a request from the server. `origin` is the call on whose stream it arrived.
pub(super) fn route(connection: &Arc<Connection>, request: Message, origin: Option<u64>) {
    let id = request.id_or_null();
    if request.method() == "ping" {
        return connection.write_later(CheckedMessage::result(id, &json!({})));
    } else if connection.is_shared() {
        let reason = "a shared server cannot send requests to clients";
        return connection.write_later(CheckedMessage::failure(id, UNKNOWN_METHOD, reason));
    }

    let Ok(permit) = Arc::clone(&connection.questions).try_acquire_owned() else {
        return connection.write_later(CheckedMessage::failure(
            id,
            REFUSED,
            "too many open requests to the client",
        ));
    };
    let recipient = connection.mux.lock().recipient(origin);
    if let Some(recipient) = recipient {
        return ask(connection, request, recipient, permit);
    }
    let connection = Arc::clone(connection);
    tokio::spawn(async move {
        for _ in 0..MAX_RETRIES {
            sleep(RETRY_INTERVAL).await;
            let recipient = connection.mux.lock().recipient(None);
            if let Some(recipient) = recipient {
                return ask(&connection, request, recipient, permit);
            }
        }
        connection.write_later(CheckedMessage::failure(
            request.id_or_null(),
            REFUSED,
            "no client is listening",
        ));
    });
}

/// Queues a server's request for a client. `permit` counts the request against the connection's limit.
fn ask(connection: &Arc<Connection>, request: Message, recipient: Recipient, permit: OwnedSemaphorePermit) {
    // Note whose roots the server is about to get, for `roots::refresh`.
    if request.method() == "roots/list" {
        connection.roots.send_modify(|state| {
            state.client = Some(recipient.client.id.clone());
            state.pending = Some(request.id_or_null().get().to_owned());
        });
    }
    if recipient.client.is_stateless {
        ask_stateless(connection, request, &recipient);
    } else {
        ask_in_session(connection, request, recipient, permit);
    }
}

/// A stateless client cannot receive requests. Its call turns the queued request into an `input_required` result.
fn ask_stateless(connection: &Arc<Connection>, request: Message, recipient: &Recipient) {
    let server_id = request.id_or_null().to_owned();
    let refuse =
        |code, reason| answer(connection, recipient.id, CheckedMessage::failure(&server_id, code, reason));
    // For example, `elicitation/create` needs the capability `elicitation`.
    let capability = request.method().split('/').next().unwrap_or_default();
    let declared = serde_json::from_str::<Fields>(&recipient.client.capabilities).unwrap_or_default();
    if declared.get(capability).is_none() {
        refuse(UNKNOWN_METHOD, "the client has not declared this capability");
    } else if recipient.inbox.try_send(request).is_err() {
        refuse(REFUSED, "the client is not reading");
    }
}

/// Queues the request under an ID that the gateway issues, and spawns a task that passes the client's response back.
fn ask_in_session(
    connection: &Arc<Connection>,
    mut request: Message,
    recipient: Recipient,
    permit: OwnedSemaphorePermit,
) {
    // The response must have the ID that the server gave its request.
    let server_id = request.id_or_null().to_owned();
    let recipient_id = recipient.id;
    let waiter =
        connection.broker.state.waiters.register(&connection.broker, recipient.client.principal.clone());
    request.set_id(&waiter.id.to_string());
    if recipient.inbox.try_send(request).is_err() {
        let failure = CheckedMessage::failure(&server_id, REFUSED, "the client is not reading");
        return answer(connection, recipient_id, failure);
    }
    connection.mux.lock().add_question(&server_id, recipient, waiter.id);

    // The wait is independent of the call, which may end first.
    let connection = Arc::clone(connection);
    tokio::spawn(async move {
        let reply = tokio::select! {
            reply = timeout(INPUT_TIMEOUT, waiter.reply()) => reply.ok().flatten(),
            _ = connection.closed() => return,
        };
        let expired = || CheckedMessage::failure(&server_id, REFUSED, "the client did not respond");
        let mut response = reply.map_or_else(expired, |reply| reply.message);
        response.set_id(&server_id);
        answer(&connection, recipient_id, response);
        drop(permit);
    });
}

/// Fails a request that was queued for a client, but never sent.
pub(super) fn decline(connection: &Arc<Connection>, request: &Message) {
    // If `ask_in_session` has given the request a gateway ID, its task sends the failure once the wait is withdrawn.
    match QuestionId::of_message(request) {
        Some(id) => connection.broker.state.waiters.withdraw(id),
        None => connection.write_later(CheckedMessage::failure(
            request.id_or_null(),
            REFUSED,
            "the client has disconnected",
        )),
    }
}

/// Sends the response of `recipient` to the server.
pub(super) fn answer(connection: &Arc<Connection>, recipient: u64, mut response: CheckedMessage) {
    connection.mux.lock().end_question(response.id_or_null(), recipient);
    // Remove the roots that a stdio server must not open.
    response.edit_result(|result| roots::restrict(connection, result));
    connection.write_later(response);
}
