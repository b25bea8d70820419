//! The mock provider, run as a role of the benchmark binary. It serves chat completions from memory, selected by model
//! name. It uses raw sockets to keep its CPU usage low.

use std::sync::Arc;

use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep_until};

use crate::chat::{self, Model};
use crate::wire::{Wire, find};

/// The model name is at the start of the body. This leaves room for anything that a proxy inserts before it.
const OPENING_BYTES: usize = 512;

/// Prebuilt responses.
struct Answers {
    small: Vec<u8>,
    large: Vec<u8>,
}

/// Serves until the process exits.
pub(crate) async fn serve(listener: TcpListener) -> Result<(), String> {
    let answers = Arc::new(Answers { small: chat::answer(Model::Small), large: chat::answer(Model::Large) });
    loop {
        let (stream, _peer) = listener.accept().await.map_err(|error| format!("accepting: {error}"))?;
        let answers = Arc::clone(&answers);
        tokio::spawn(async move {
            // Clients disconnect mid-response when a measurement ends, so errors are expected.
            let _ended = converse(stream, &answers).await;
        });
    }
}

async fn converse(stream: TcpStream, answers: &Answers) -> Result<(), String> {
    let mut wire = Wire::new(stream).map_err(|error| error.to_string())?;
    while let Some(mut head) = wire.head().await? {
        let mut opening = Vec::with_capacity(OPENING_BYTES);
        while let Some(piece) = wire.piece(&mut head.body).await? {
            let missing = OPENING_BYTES - opening.len();
            opening.extend_from_slice(&piece[..piece.len().min(missing)]);
        }
        match model(&opening) {
            Some(Model::Small) => wire.send(&answers.small).await?,
            Some(Model::Large) => wire.send(&answers.large).await?,
            Some(model @ (Model::Stream | Model::Paced10 | Model::Paced50)) => {
                stream_chunks(&mut wire, model).await?;
            }
            Some(Model::Idle) => return stay_silent(&mut wire).await,
            None => wire.send(NO_SUCH_MODEL).await?,
        }
    }
    Ok(())
}

const NO_SUCH_MODEL: &[u8] =
    b"HTTP/1.1 404 Not Found\r\ncontent-type: text/plain\r\ncontent-length: 13\r\n\r\nno such model";

fn model(body: &[u8]) -> Option<Model> {
    const MARK: &[u8] = b"\"model\":";
    let rest = &body[find(body, MARK)? + MARK.len()..];
    Model::named(rest.split(|byte| *byte == b'"').nth(1)?)
}

async fn stream_chunks(wire: &mut Wire, model: Model) -> Result<(), String> {
    let start = Instant::now();
    let mut out = chat::STREAM_HEAD.to_vec();
    for number in 0..chat::CHUNKS {
        if number > 0 && !model.gap().is_zero() {
            let number = u32::try_from(number).expect("a stream has few chunks");
            sleep_until(start + model.gap() * number).await;
        }
        chat::push_event(&mut out);
        wire.send(&out).await?;
        out.clear();
    }
    chat::push_end(&mut out);
    wire.send(&out).await
}

async fn stay_silent(wire: &mut Wire) -> Result<(), String> {
    let mut out = chat::STREAM_HEAD.to_vec();
    chat::push_event(&mut out);
    wire.send(&out).await?;
    wire.stirred().await;
    Ok(())
}
