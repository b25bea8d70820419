//! Removes the secrets of a request from the errors in its response. Some backends quote the key that they reject.
//!
//! A response with a success status is changed only from its first error event on, because a placeholder API key, such
//! as `not-needed`, may also be ordinary text in a model's output. A mask has the length of its secret, so
//! `Content-Length` stays true.
//!
//! An error event is recognized by its *marker*: the JSON key `"error"`, or MCP's `"isError"`. Both a marker and a
//! secret can be split between two chunks of the body, so a few bytes are carried over from each chunk to the next.

use std::sync::LazyLock;
use std::task::{Poll, ready};

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response};
use hyper::body::{Body, Frame, SizeHint};
use memchr::memmem::{self, Finder};
use smallvec::SmallVec;

/// What replaces a secret, padded with `*`. Secrets that are shorter are not masked, because they would match ordinary
/// words.
const MASK: &[u8] = b"REDACTED";
/// The common end of both markers, so that one search finds either.
const MARKER_END: &[u8] = b"rror\"";
/// The most bytes of a marker that come before `MARKER_END`.
const MAX_MARKER_START_BYTES: usize = b"\"isE".len();
/// The most bytes of a split marker that can be in the earlier chunk: all of `"isError"` but its last byte.
const LOOKBEHIND_BYTES: usize = 8;
/// Enough of the later chunk for the rest of a split marker and the start of its value.
const LOOKAHEAD_BYTES: usize = 16;

static FINDER: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(MARKER_END));

/// Secrets of a request that are not in its headers. It is an extension of the request.
#[derive(Clone)]
pub struct UrlSecrets(Vec<HeaderValue>);

impl UrlSecrets {
    /// The possible keys in the part of a URL that the operator has configured. A parameter may be quoted as it was
    /// sent, or decoded.
    pub fn find(path: &str, query: &str) -> Option<Self> {
        let segments = path.split('/').filter(|segment| tollgate_crds::may_be_key(segment));
        let sent = query.split('&').filter_map(|pair| pair.split_once('=')).map(|(_, value)| value);
        let decoded = form_urlencoded::parse(query.as_bytes()).map(|(_, value)| value.into_owned());
        let all: Vec<_> = segments
            .chain(sent)
            .map(str::to_owned)
            .chain(decoded)
            .filter_map(|value| value.try_into().ok())
            .collect();
        (!all.is_empty()).then_some(Self(all))
    }

    /// Attaches the possible keys in a backend's path prefix to the request as an extension, so that they can be passed
    /// to [`Redactor::new`].
    pub fn mark<B>(backend: &tollgate_crds::Backend, request: &mut http::Request<B>) {
        if let Some(secrets) = backend.prefix.as_deref().and_then(|prefix| Self::find(prefix, "")) {
            request.extensions_mut().insert(secrets);
        }
    }
}

/// Masks the secrets of one request. The default has none.
#[derive(Default)]
pub struct Redactor(Option<Box<State>>);

#[derive(Default)]
struct State {
    /// The header values and URL parts that contain secrets.
    values: SmallVec<HeaderValue, 1>,
    /// Whether an error has begun, so that everything from there on is masked.
    has_error: bool,
    /// Before an error: a copy of the last bytes that were passed on, to find a marker that is split between chunks.
    lookbehind: [u8; LOOKBEHIND_BYTES],
    /// During an error: the bytes that were not passed on yet, because they may be the start of a secret.
    withheld: Bytes,
    is_finished: bool,
}

impl Redactor {
    /// Collects a request's secrets: the header values that are marked as sensitive, and those in its URL (`in_url`).
    pub fn new(headers: &HeaderMap, in_url: Option<UrlSecrets>) -> Self {
        let sensitive = headers.values().filter(|value| value.is_sensitive()).cloned();
        let values = sensitive.chain(in_url.into_iter().flat_map(|UrlSecrets(values)| values));
        let values: SmallVec<_, _> = values.filter(|value| secret(value).len() >= MASK.len()).collect();
        Self((!values.is_empty()).then(|| Box::new(State { values, ..State::default() })))
    }

    /// Call this before reading a response's body. If the status is 300 or above, masks the headers at once and treats
    /// the whole body as an error.
    pub fn begin<B>(&mut self, response: &mut Response<B>) {
        let Some(state) = &mut self.0 else { return };
        if response.status().as_u16() < 300 {
            return;
        }

        state.has_error = true;
        for value in response.headers_mut().values_mut() {
            if let Some(masked) =
                state.mask(value.as_bytes()).and_then(|bytes| HeaderValue::try_from(bytes).ok())
            {
                *value = masked;
            }
        }
    }

    /// Returns a complete message with its secrets masked, if it is an error and has any.
    pub fn mask_message(&self, message: &[u8]) -> Option<Vec<u8>> {
        let state = self.0.as_ref()?;
        if state.has_error || has_marker(message) { state.mask(message) } else { None }
    }

    /// Like `Body::is_end_stream`, with the bytes that are held back.
    pub fn is_end_stream(&self, body: &impl Body) -> bool {
        body.is_end_stream() && self.withheld_bytes() == 0
    }

    /// Like `Body::size_hint`, with the bytes that are held back.
    pub fn size_hint(&self, body: &impl Body) -> SizeHint {
        let exact = body.size_hint().exact();
        exact.map_or_else(SizeHint::default, |bytes| {
            SizeHint::with_exact(bytes + self.withheld_bytes() as u64)
        })
    }

    fn withheld_bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |state| state.withheld.len())
    }

    /// Returns the next frame of the body that `poll` reads, with secrets masked once an error has begun.
    pub fn poll_frame<E>(
        &mut self,
        mut poll: impl FnMut() -> Poll<Option<Result<Frame<Bytes>, E>>>,
    ) -> Poll<Option<Result<Frame<Bytes>, E>>> {
        let Some(state) = &mut self.0 else { return poll() };
        while !state.is_finished {
            let frame = match ready!(poll()) {
                Some(Ok(frame)) => frame,
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => return Poll::Ready(state.finish().map(Ok)),
            };
            let chunk = match frame.into_data() {
                Ok(chunk) => chunk,
                Err(trailers) if state.withheld.is_empty() => return Poll::Ready(Some(Ok(trailers))),
                // Trailers end the data. The withheld bytes are sent in their place.
                Err(_trailers) => return Poll::Ready(state.finish().map(Ok)),
            };
            let sendable = state.feed(chunk);
            if !sendable.is_empty() {
                return Poll::Ready(Some(Ok(Frame::data(sendable))));
            }
        }
        Poll::Ready(None)
    }
}

impl State {
    /// Takes a chunk of the body, and returns the bytes that can be sent now.
    fn feed(&mut self, chunk: Bytes) -> Bytes {
        self.has_error = self.has_error || has_marker(&chunk) || self.completes_split_marker(&chunk);
        if !self.has_error {
            self.update_lookbehind(&chunk);
            return chunk;
        }

        let mut text =
            if self.withheld.is_empty() { chunk } else { [&*self.withheld, &chunk].concat().into() };
        if let Some(masked) = self.mask(&text) {
            text = masked.into();
        }
        let sendable_bytes = text.len() - self.partial_secret_bytes(&text);
        self.withheld = text.split_off(sendable_bytes);
        text
    }

    /// Ends the body. Returns the withheld bytes, which have turned out not to be a secret.
    fn finish(&mut self) -> Option<Frame<Bytes>> {
        self.is_finished = true;
        let rest = std::mem::take(&mut self.withheld);
        if rest.is_empty() { None } else { Some(Frame::data(rest)) }
    }

    /// Whether a marker begins before `chunk` and ends in it, as in `{"err` followed by `or":{`.
    fn completes_split_marker(&self, chunk: &[u8]) -> bool {
        let lookahead = &chunk[..chunk.len().min(LOOKAHEAD_BYTES)];
        let joined_bytes = LOOKBEHIND_BYTES + lookahead.len();
        let mut buffer = [0; LOOKBEHIND_BYTES + LOOKAHEAD_BYTES];
        buffer[..LOOKBEHIND_BYTES].copy_from_slice(&self.lookbehind);
        buffer[LOOKBEHIND_BYTES..joined_bytes].copy_from_slice(lookahead);
        let joined = &buffer[..joined_bytes];

        // A match further on lies entirely in `chunk`, where `has_marker` can see all of its value.
        let may_begin_earlier = |at: usize| at < LOOKBEHIND_BYTES + MAX_MARKER_START_BYTES;
        FINDER.find_iter(joined).any(|at| may_begin_earlier(at) && is_marker(joined, at))
    }

    /// Shifts the end of `chunk` into `lookbehind`.
    fn update_lookbehind(&mut self, chunk: &[u8]) {
        let new_bytes = chunk.len().min(LOOKBEHIND_BYTES);
        self.lookbehind.copy_within(new_bytes.., 0);
        self.lookbehind[LOOKBEHIND_BYTES - new_bytes..].copy_from_slice(&chunk[chunk.len() - new_bytes..]);
    }

    /// The length of the longest end of `text` that is the start of a secret.
    fn partial_secret_bytes(&self, text: &[u8]) -> usize {
        let overlap =
            |secret: &[u8]| (1..secret.len()).rev().find(|length| text.ends_with(&secret[..*length]));
        self.values.iter().map(secret).filter_map(overlap).max().unwrap_or(0)
    }

    /// Returns `text` with its secrets masked, or `None` if it has none.
    fn mask(&self, text: &[u8]) -> Option<Vec<u8>> {
        let mut masked: Option<Vec<u8>> = None;
        for secret in self.values.iter().map(secret) {
            for at in memmem::find_iter(text, secret) {
                let place = &mut masked.get_or_insert_with(|| text.to_vec())[at..at + secret.len()];
                place.fill(b'*');
                place[..MASK.len()].copy_from_slice(MASK);
            }
        }
        masked
    }
}

/// A header's value without its scheme, such as `Bearer`.
fn secret(value: &HeaderValue) -> &[u8] {
    value.as_bytes().rsplit(|byte| *byte == b' ').next().unwrap_or_default()
}

fn has_marker(text: &[u8]) -> bool {
    FINDER.find_iter(text).any(|at| is_marker(text, at))
}

/// Whether the `MARKER_END` at `at` ends an `"error"` or `"isError"` member that is not null or false. Within a JSON
/// string the quotes would be escaped, so a model's output has no marker.
fn is_marker(text: &[u8], at: usize) -> bool {
    let before = &text[..at];
    let after = &text[at + MARKER_END.len()..];
    let value = after.strip_prefix(b":").unwrap_or(after).trim_ascii_start();
    (before.ends_with(b"\"e") || before.ends_with(b"\"isE"))
        && !value.starts_with(b"null")
        && !value.starts_with(b"false")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pass(status: u16, chunks: &[&[u8]]) -> String {
        let mut key = HeaderValue::from_static("Bearer sk-secret-1");
        key.set_sensitive(true);
        let mut redactor = Redactor::new(&[(http::header::AUTHORIZATION, key)].into_iter().collect(), None);
        redactor.begin(&mut Response::builder().status(status).body(()).unwrap());
        let mut frames = chunks.iter().map(|chunk| Ok::<_, ()>(Frame::data(Bytes::copy_from_slice(chunk))));
        let mut text = Vec::new();
        while let Poll::Ready(Some(frame)) = redactor.poll_frame(|| Poll::Ready(frames.next())) {
            text.extend(frame.unwrap().into_data().unwrap());
        }
        String::from_utf8(text).unwrap()
    }

    #[test]
    fn an_error_loses_the_key_however_it_is_split() {
        for (status, text) in [
            (401, "bad key sk-secret-1, or sk-secret-1 sk-"),
            (200, r#"data: {"text":"hi"} data: {"error": {"message":"sk-secret-1"}}"#),
            (200, r#"{"isError":true,"content":"sk-secret-1"}"#),
        ] {
            let bytes = text.as_bytes();
            let want = text.replace("sk-secret-1", "REDACTED***");
            for first in 0..bytes.len() {
                for second in first..bytes.len() {
                    assert_eq!(
                        pass(status, &[&bytes[..first], &bytes[first..second], &bytes[second..]]),
                        want
                    );
                }
            }
        }
    }

    #[test]
    fn a_model_s_output_is_unchanged() {
        let text = r#"{"error": null, "text": "an \"error\" about sk-secret-1"}"#;
        assert_eq!(pass(200, &[text.as_bytes()]), text);
    }
}
