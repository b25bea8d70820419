//! Assembles an endpoint picker's response messages: the selected endpoints and the changes to the request. Does no
//! I/O.

use bytes::{Bytes, BytesMut};
use http::{HeaderName, HeaderValue, StatusCode, header};

use super::DESTINATION;
use crate::ext_proc::messages::{
    BodyMutation, CommonResponse, HeaderMutation, ImmediateResponse, Mutation, PhaseResponse,
    ProcessingResponse, Response, StreamedBody,
};

/// The metadata namespace that may carry the destination instead of the header.
const NAMESPACE: &str = "envoy.lb";
/// Headers that the gateway derives from the body and destination. The picker cannot change them.
const PROTECTED_HEADERS: [HeaderName; 3] = [header::CONTENT_LENGTH, header::HOST, header::TRANSFER_ENCODING];

/// The reason a picker returned no endpoint.
#[derive(Debug, PartialEq)]
pub(crate) enum PickError {
    /// The picker rejected the request, for example because no endpoint is ready or the pool is overloaded.
    Refused { status: StatusCode, body: Bytes },
    /// The picker did not respond, or its response is invalid.
    Unavailable(String),
}

/// A picker's response so far. It arrives in several messages: one for the request's headers, and one or more for its
/// body.
#[derive(Debug, Default)]
pub(super) struct PickerResponse {
    /// In the picker's format: `ip:port,ip:port`.
    destination: Option<String>,
    pub(super) set: Vec<(HeaderName, HeaderValue)>,
    pub(super) remove: Vec<HeaderName>,
    /// Whether the picker has responded to the request's headers.
    is_done_with_headers: bool,
    /// The pieces of the rewritten body that have arrived.
    body: BytesMut,
    /// Whether the picker returned a body, which replaces the request's.
    is_body_replaced: bool,
    /// Whether the picker has finished with the request's body, whether or not it has changed it.
    is_done_with_body: bool,
    max_bytes: usize,
}

impl PickerResponse {
    /// `max_bytes` limits the size of the rewritten body.
    pub(super) fn new(max_bytes: usize) -> Self {
        Self { max_bytes, ..Self::default() }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.is_done_with_headers && self.is_done_with_body
    }

    /// The selected addresses, in order of preference.
    pub(super) fn addresses(&self) -> Result<Vec<String>, PickError> {
        let listed = self.destination.iter().flat_map(|all| all.split(','));
        let all: Vec<String> =
            listed.map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect();
        if all.is_empty() {
            return Err(PickError::Unavailable(format!("the picker's response has no {DESTINATION}")));
        }
        Ok(all)
    }

    /// Returns the rewritten body, or `None` if it is unchanged.
    pub(super) fn into_body(self) -> Option<Bytes> {
        self.is_body_replaced.then(|| self.body.freeze())
    }

    /// Adds one message from the picker. An immediate response, with which it rejects the request, is an error.
    pub(super) fn apply(&mut self, message: ProcessingResponse) -> Result<(), PickError> {
        let ProcessingResponse { response, dynamic_metadata, mode_override: _ } = message;
        // The destination in the metadata is a fallback. One in a header replaces it.
        if let Some(listed) = dynamic_metadata.as_ref().and_then(|all| all.nested_str(NAMESPACE, DESTINATION))
        {
            self.destination.get_or_insert_with(|| listed.to_owned());
        }
        match response {
            Some(Response::RequestHeaders(PhaseResponse { response })) => {
                self.apply_headers(response.unwrap_or_default().header_mutation.unwrap_or_default());
                self.is_done_with_headers = true;
                Ok(())
            }
            Some(Response::RequestBody(PhaseResponse { response })) => {
                let CommonResponse { header_mutation, body_mutation, .. } = response.unwrap_or_default();
                self.apply_headers(header_mutation.unwrap_or_default());
                self.apply_body(body_mutation)
            }
            Some(Response::Immediate(immediate)) => Err(rejection(immediate)),
            // A timeout extension, or a message about a part that has not been sent.
            Some(Response::ResponseHeaders(_) | Response::ResponseBody(_)) | None => Ok(()),
        }
    }

    /// Collects the header changes, except for invalid and protected headers. Also reads the destination from them.
    fn apply_headers(&mut self, HeaderMutation { set_headers, remove_headers }: HeaderMutation) {
        for header in set_headers.into_iter().filter_map(|item| item.header) {
            let value = header.bytes();
            if header.key.eq_ignore_ascii_case(DESTINATION) {
                self.destination = Some(String::from_utf8_lossy(value).into_owned());
            }
            let name = HeaderName::from_bytes(header.key.as_bytes());
            if let (Ok(name), Ok(value)) = (name, HeaderValue::from_bytes(value))
                && !PROTECTED_HEADERS.contains(&name)
            {
                self.set.push((name, value));
            }
        }
        let names = remove_headers.iter().filter_map(|name| HeaderName::from_bytes(name.as_bytes()).ok());
        self.remove.extend(names.filter(|name| !PROTECTED_HEADERS.contains(name)));
    }

    /// Adds a piece of the rewritten body. Without a mutation, the picker has finished with the body.
    fn apply_body(&mut self, mutation: Option<BodyMutation>) -> Result<(), PickError> {
        let (chunk, is_last) = match mutation.and_then(|mutation| mutation.mutation) {
            Some(Mutation::Streamed(StreamedBody { body, end_of_stream })) => (body, end_of_stream),
            Some(Mutation::Body(body)) => (body, true),
            Some(Mutation::Clear(_)) | None => {
                self.is_done_with_body = true;
                return Ok(());
            }
        };
        if self.body.len() + chunk.len() > self.max_bytes {
            return Err(PickError::Unavailable(format!(
                "the rewritten body exceeds {} bytes",
                self.max_bytes
            )));
        }
        self.body.extend_from_slice(&chunk);
        self.is_body_replaced = true;
        self.is_done_with_body = is_last;
        Ok(())
    }
}

/// Converts an immediate response into an error. It is a refusal only if it has a 4xx or 5xx status.
fn rejection(ImmediateResponse { status, body, .. }: ImmediateResponse) -> PickError {
    let code = status.map_or(0, |status| status.code);
    match u16::try_from(code).ok().and_then(|code| StatusCode::from_u16(code).ok()) {
        Some(status) if status.is_client_error() || status.is_server_error() => {
            PickError::Refused { status, body }
        }
        Some(_) | None => PickError::Unavailable(format!("the picker returned non-error status {code}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ext_proc::messages::{
        HeaderValue as ProtoHeader, HeaderValueOption, HttpStatus, Kind, Struct, Value,
    };

    fn headers(set: &[(&str, &str)], metadata: Option<&str>) -> ProcessingResponse {
        let option = |(key, value): &(&str, &str)| HeaderValueOption {
            header: Some(ProtoHeader {
                key: (*key).into(),
                raw_value: value.as_bytes().into(),
                ..ProtoHeader::default()
            }),
            append: None,
        };
        let header_mutation = Some(HeaderMutation {
            set_headers: set.iter().map(option).collect(),
            ..HeaderMutation::default()
        });
        let response = Some(CommonResponse { header_mutation, ..CommonResponse::default() });
        let within = |named: &str| {
            let inner = Struct::with_field(DESTINATION, named.into());
            Struct::with_field(NAMESPACE, Value { kind: Some(Kind::Struct(inner)) })
        };
        ProcessingResponse {
            response: Some(Response::RequestHeaders(PhaseResponse { response })),
            dynamic_metadata: metadata.map(within),
            mode_override: None,
        }
    }

    fn body(text: &str, end_of_stream: bool) -> ProcessingResponse {
        let streamed = StreamedBody { body: Bytes::copy_from_slice(text.as_bytes()), end_of_stream };
        let body_mutation = Some(BodyMutation { mutation: Some(Mutation::Streamed(streamed)) });
        let response = Some(CommonResponse { body_mutation, ..CommonResponse::default() });
        ProcessingResponse {
            response: Some(Response::RequestBody(PhaseResponse { response })),
            ..ProcessingResponse::default()
        }
    }

    fn refused(code: i32) -> ProcessingResponse {
        let status = Some(HttpStatus { code });
        let refused =
            ImmediateResponse { status, body: Bytes::from_static(b"no"), ..ImmediateResponse::default() };
        ProcessingResponse { response: Some(Response::Immediate(refused)), ..ProcessingResponse::default() }
    }

    /// Returns the picked addresses and the body, or the error.
    fn assemble(messages: Vec<ProcessingResponse>) -> Result<(Vec<String>, Option<Bytes>), PickError> {
        let mut response = PickerResponse::new(8);
        for message in messages {
            assert!(!response.is_complete(), "complete before the last message");
            response.apply(message)?;
        }
        assert!(response.is_complete());
        Ok((response.addresses()?, response.into_body()))
    }

    #[test]
    fn picker_responses_are_assembled() {
        let all = |addresses: &[&str], body: Option<&'static str>| {
            let addresses = addresses.iter().map(|one| (*one).to_owned()).collect();
            Ok((addresses, body.map(|body| Bytes::from_static(body.as_bytes()))))
        };
        let to = |addresses| headers(&[(DESTINATION, addresses), ("Content-Length", "3")], None);
        let no = |code| {
            Err(PickError::Refused {
                status: StatusCode::from_u16(code).unwrap(),
                body: Bytes::from_static(b"no"),
            })
        };
        let unavailable = |why: &str| Err(PickError::Unavailable(why.to_owned()));
        #[rustfmt::skip]
        let rows = [
            (vec![to("10.0.0.1:80"), body("ab", false), body("c", true)],          all(&["10.0.0.1:80"], Some("abc")),         "in a header, and a body in pieces"),
            (vec![headers(&[], Some("10.0.0.1:80")), body("", true)],              all(&["10.0.0.1:80"], Some("")),            "in metadata"),
            (vec![to("10.0.0.1:80, 10.0.0.2:80,"), body("", true)],                all(&["10.0.0.1:80", "10.0.0.2:80"], Some("")), "several"),
            (vec![body("abc", true), to("10.0.0.1:80")],                           all(&["10.0.0.1:80"], Some("abc")),         "in whatever order"),
            (vec![headers(&[], None), body("", true)], unavailable("the picker's response has no x-gateway-destination-endpoint"), "nobody"),
            (vec![refused(503)],                                                   no(503),                                    "nobody is ready"),
            (vec![to("10.0.0.1:80"), refused(429)],                                no(429),                                    "too much is asked"),
            (vec![refused(200)],                                                   unavailable("the picker returned non-error status 200"),      "it would answer itself"),
            (vec![to("10.0.0.1:80"), body("123456789", true)],                     unavailable("the rewritten body exceeds 8 bytes"), "without end"),
        ];
        for (messages, want, why) in rows {
            assert_eq!(assemble(messages), want, "{why}");
        }
    }
}
