//! The legacy HTTP+SSE transport (MCP 2024-11-05): one event stream carries all of the server's messages, and its
//! first event names the endpoint for the client's.

use std::sync::Arc;

use http::Uri;
use tollgate_api::mcp::Message;
use tollgate_pipeline::CheckedMessage;

use super::{Broker, Closed, Connection};
use crate::session::BackendSession;
use crate::transport::{
    CALL_TIMEOUT, EventReader, Failure, Outgoing, SHORT_TIMEOUT, Target, is_event_stream,
};

/// Where the client's messages go.
pub(super) struct MessageEndpoint {
    address: String,
    path: String,
}

/// Opens the event stream.
pub(super) async fn connect(
    broker: &Broker,
    target: &Target,
) -> Result<(MessageEndpoint, EventReader), Failure> {
    let outgoing = Outgoing::get(&BackendSession::default(), None);
    // The empty address means that any replica will do. Later messages go to the one that responded.
    let (response, address) = target.send(broker.http(), "", &outgoing, SHORT_TIMEOUT).await?;
    if !response.status().is_success() {
        return Err(Failure::Status(response.status().as_u16()));
    }
    let invalid =
        || Failure::Invalid("expected an SSE stream that starts with an `endpoint` event".to_owned());
    if !is_event_stream(response.headers()) {
        return Err(invalid());
    }

    let mut events = EventReader::new(response.into_body());
    loop {
        let block = events.next().await?.ok_or_else(invalid)?;
        if !block.data.is_empty() {
            let path =
                resolve(&target.path, String::from_utf8_lossy(&block.data).trim()).ok_or_else(invalid)?;
            return Ok((MessageEndpoint { address, path }, events));
        }
    }
}

/// Resolves the endpoint's URL to a path. Its host is ignored, so that the credentials stay with this server.
fn resolve(base: &str, reference: &str) -> Option<String> {
    let base = base.split('?').next().unwrap_or_default();
    let absolute = match reference.as_bytes().first()? {
        b'/' => reference.to_owned(),
        b'?' => format!("{base}{reference}"),
        _ if reference.starts_with("http://") || reference.starts_with("https://") => reference.to_owned(),
        _ => {
            let (directory, _) = base.rsplit_once('/')?;
            format!("{directory}/{reference}")
        }
    };
    Some(absolute.parse::<Uri>().ok()?.path_and_query()?.to_string())
}

/// Dispatches the server's messages until the stream or the connection ends.
pub(super) async fn receive(connection: Arc<Connection>, mut events: EventReader) {
    let read = async {
        while let Ok(Some(block)) = events.next().await {
            if let Ok(message) = Message::read(&block.data) {
                connection.dispatch(message, None);
            }
            // Yield now and then, so that a server that sends without pause does not starve other tasks.
            tokio::task::coop::consume_budget().await;
        }
    };
    tokio::select! {
        () = read => connection.close(Closed::Failed("its event stream ended".to_owned())),
        _ = connection.closed() => {}
    }
}

/// Sends a message.
pub(super) async fn post(
    connection: &Connection,
    endpoint: &MessageEndpoint,
    message: &CheckedMessage,
) -> Result<(), Failure> {
    let outgoing =
        Outgoing { path: Some(endpoint.path.clone()), ..Outgoing::post(message, &BackendSession::default()) };
    let target = connection.target();
    let (response, _) =
        target.send(connection.broker.http(), &endpoint.address, &outgoing, CALL_TIMEOUT).await?;
    match response.status().as_u16() {
        200..300 => {
            EventReader::new(response.into_body()).drain();
            Ok(())
        }
        // The endpoint exists only as long as its session.
        404 | 405 | 410 => {
            connection.close(Closed::Failed("the server has forgotten the session".to_owned()));
            Err(Failure::SessionLost)
        }
        status => Err(Failure::Status(status)),
    }
}

#[cfg(test)]
mod tests {
    use super::resolve;

    #[test]
    fn the_endpoint_stays_on_the_server() {
        #[rustfmt::skip]
        let rows = [
            ("/messages?id=1",                     Some("/messages?id=1")),
            ("messages?id=1",                      Some("/v1/messages?id=1")),
            ("?id=1",                              Some("/v1/sse?id=1")),
            ("http://other.example/messages?id=1", Some("/messages?id=1")),
            ("not a URL",                          None),
        ];
        for (reference, want) in rows {
            assert_eq!(resolve("/v1/sse?key=k", reference).as_deref(), want, "{reference}");
        }
    }
}
