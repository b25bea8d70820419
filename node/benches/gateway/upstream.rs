//! The mock provider, run as a role of the benchmark binary. It serves chat completions from memory, selected by model
//! name. It uses raw sockets to keep its CPU usage low.

use std::sync::Arc;

use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep_until};

use crate::chat::{self, Model};
use crate::http1::{Connection, find};
use crate::messages;

/// The model name is in this many bytes at the start of a body.
const PREFIX_BYTES: usize = 512;
/// Or in this many at its end, if a proxy has put the messages first. The tool definitions may follow it.
const SUFFIX_BYTES: usize = 16 * 1024;

/// Prebuilt responses.
struct Responses {
    small: Vec<u8>,
    large: Vec<u8>,
    message: Vec<u8>,
}

/// Serves until the process exits.
pub(crate) async fn serve(listener: TcpListener) -> Result<(), String> {
    let [small, large, message] = [Model::Small, Model::Large, Model::Message].map(chat::response);
    let responses = Arc::new(Responses { small, large, message });
    loop {
        let (stream, _peer) = listener.accept().await.map_err(|error| format!("accepting: {error}"))?;
        let responses = Arc::clone(&responses);
        tokio::spawn(async move {
            // Clients disconnect mid-response when a measurement ends, so errors are expected.
            let _ended = serve_connection(stream, &responses).await;
        });
    }
}

async fn serve_connection(stream: TcpStream, responses: &Responses) -> Result<(), String> {
    let mut connection = Connection::new(stream).map_err(|error| error.to_string())?;
    while let Some(mut head) = connection.read_head().await? {
        let mut prefix = Vec::with_capacity(PREFIX_BYTES);
        let mut suffix = Vec::new();
        let mut found = None;
        while let Some(data) = connection.next_data(&mut head.body).await? {
            if found.is_none() {
                prefix.extend_from_slice(&data[..data.len().min(PREFIX_BYTES - prefix.len())]);
                found = model(&prefix);
            }
            if found.is_none() {
                suffix.extend_from_slice(data);
                suffix.drain(..suffix.len().saturating_sub(SUFFIX_BYTES));
            }
        }
        match found.or_else(|| model(&suffix)) {
            Some(Model::Small) => connection.send(&responses.small).await?,
            Some(Model::Large) => connection.send(&responses.large).await?,
            Some(model @ (Model::Stream | Model::Paced10 | Model::Paced50 | Model::Agent)) => {
                stream_chunks(&mut connection, model).await?;
            }
            Some(Model::Message) => connection.send(&responses.message).await?,
            Some(Model::MessageStream) => stream_message(&mut connection).await?,
            Some(Model::Idle) => return stall(&mut connection).await,
            None => connection.send(NO_SUCH_MODEL).await?,
        }
    }
    Ok(())
}

const NO_SUCH_MODEL: &[u8] =
    b"HTTP/1.1 404 Not Found\r\ncontent-type: text/plain\r\ncontent-length: 13\r\n\r\nno such model";

fn model(body: &[u8]) -> Option<Model> {
    const MARK: &[u8] = b"\"model\":";
    let rest = &body[find(body, MARK)? + MARK.len()..];
    Model::from_name(rest.split(|byte| *byte == b'"').nth(1)?)
}

async fn stream_chunks(connection: &mut Connection, model: Model) -> Result<(), String> {
    let start = Instant::now() + model.first_chunk_delay();
    let mut out = chat::STREAM_HEAD.to_vec();
    for number in 0..chat::CHUNKS {
        if !model.chunk_interval().is_zero() && (number > 0 || !model.first_chunk_delay().is_zero()) {
            let number = u32::try_from(number).expect("a stream has few chunks");
            sleep_until(start + model.chunk_interval() * number).await;
        }
        chat::push_event(&mut out);
        connection.send(&out).await?;
        out.clear();
    }
    chat::push_end(&mut out);
    connection.send(&out).await
}

async fn stream_message(connection: &mut Connection) -> Result<(), String> {
    let mut out = chat::STREAM_HEAD.to_vec();
    messages::push_start(&mut out);
    for _ in 0..chat::CHUNKS {
        messages::push_event(&mut out);
        connection.send(&out).await?;
        out.clear();
    }
    messages::push_end(&mut out);
    connection.send(&out).await
}

async fn stall(connection: &mut Connection) -> Result<(), String> {
    let mut out = chat::STREAM_HEAD.to_vec();
    chat::push_event(&mut out);
    connection.send(&out).await?;
    connection.readable().await;
    Ok(())
}
