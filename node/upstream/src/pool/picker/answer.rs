//! Assembles an endpoint picker's response messages: the selected endpoints and the changes to the request. Does no
//! I/O.

use bytes::{Bytes, BytesMut};
use http::{HeaderName, HeaderValue, StatusCode, header};

use super::DESTINATION;
use super::messages::{
    BodyMutation, CommonAnswer, CommonResponse, HeaderMutation, ImmediateResponse, Mutation,
    ProcessingResponse, Response, StreamedBody,
};

/// The metadata namespace that may carry the destination instead of the header.
const NAMESPACE: &str = "envoy.lb";
/// Headers that the gateway derives from the body and destination. The picker cannot change them.
const OURS: [HeaderName; 3] = [header::CONTENT_LENGTH, header::HOST, header::TRANSFER_ENCODING];

/// The reason a picker returned no endpoint.
#[derive(Debug, PartialEq)]
pub(crate) enum Unpicked {
    /// The picker rejected the request, for example because no endpoint is ready or the pool is overloaded.
    Refused { status: StatusCode, body: Bytes },
    /// The picker did not respond, or its response is invalid.
    Silent(String),
}

/// The endpoints that a picker selected and its changes to the request.
#[derive(Debug, Default)]
pub(super) struct Answer {
    /// In the picker's format: `ip:port,ip:port`.
    destination: Option<String>,
    pub(super) set: Vec<(HeaderName, HeaderValue)>,
    pub(super) remove: Vec<HeaderName>,
    has_headers: bool,
    body: BytesMut,
    is_changed: bool,
    has_body: bool,
    most_bytes: usize,
}

impl Answer {
    /// `max_bytes` limits the size of the rewritten body.
    pub(super) fn new(most_bytes: usize) -> Self {
        Self { most_bytes, ..Self::default() }
    }

    pub(super) fn is_whole(&self) -> bool {
        self.has_headers && self.has_body
    }

    /// The selected addresses, in order of preference.
    pub(super) fn addresses(&self) -> Result<Vec<String>, Unpicked> {
        let named = self.destination.iter().flat_map(|all| all.split(','));
        let all: Vec<String> =
            named.map(str::trim).filter(|one| !one.is_empty()).map(str::to_owned).collect();
        if all.is_empty() {
            return Err(Unpicked::Silent(format!("the picker's response has no {DESTINATION}")));
        }
        Ok(all)
    }

    /// Returns the rewritten body, or `None` if it is unchanged.
    pub(super) fn into_body(self) -> Option<Bytes> {
        self.is_changed.then(|| self.body.freeze())
    }

    pub(super) fn take(&mut self, message: ProcessingResponse) -> Result<(), Unpicked> {
        let ProcessingResponse { response, dynamic_metadata } = message;
        if let Some(named) = dynamic_metadata.as_ref().and_then(|all| all.text(NAMESPACE, DESTINATION)) {
            self.destination.get_or_insert_with(|| named.to_owned());
        }
        let (response, of_body) = match response {
            Some(Response::RequestHeaders(CommonAnswer { response })) => (response, false),
            Some(Response::RequestBody(CommonAnswer { response })) => (response, true),
            Some(Response::Immediate(ImmediateResponse { status, body, details: _ })) => {
                let code = status.map_or(0, |status| status.code);
                let status = u16::try_from(code).ok().and_then(|code| StatusCode::from_u16(code).ok());
                let status = status.filter(|status| status.is_client_error() || status.is_server_error());
                let status = status.ok_or_else(|| {
                    Unpicked::Silent(format!("the picker returned non-error status {code}"))
                })?;
                return Err(Unpicked::Refused { status, body });
            }
            // A timeout extension, or a message about trailers, which are never sent.
            None => return Ok(()),
        };
        let CommonResponse { header_mutation, body_mutation } = response.unwrap_or_default();
        self.take_headers(header_mutation.unwrap_or_default());
        if of_body {
            return self.take_body(body_mutation);
        }
        self.has_headers = true;
        Ok(())
    }

    fn take_headers(&mut self, HeaderMutation { set_headers, remove_headers }: HeaderMutation) {
        for header in set_headers.into_iter().filter_map(|one| one.header) {
            let value =
                if header.raw_value.is_empty() { header.value.into_bytes() } else { header.raw_value };
            if header.key.eq_ignore_ascii_case(DESTINATION) {
                self.destination = Some(String::from_utf8_lossy(&value).into_owned());
            }
            let name = HeaderName::from_bytes(header.key.as_bytes());
            if let (Ok(name), Ok(value)) = (name, HeaderValue::from_bytes(&value))
                && !OURS.contains(&name)
            {
                self.set.push((name, value));
            }
        }
        let names = remove_headers.iter().filter_map(|name| HeaderName::from_bytes(name.as_bytes()).ok());
        self.remove.extend(names.filter(|name| !OURS.contains(name)));
    }

    fn take_body(&mut self, mutation: Option<BodyMutation>) -> Result<(), Unpicked> {
        let (piece, is_last) = match mutation.and_then(|mutation| mutation.mutation) {
            Some(Mutation::Streamed(StreamedBody { body, end_of_stream })) => (body, end_of_stream),
            Some(Mutation::Body(body)) => (body, true),
            None => {
                self.has_body = true;
                return Ok(());
            }
        };
        if self.body.len() + piece.len() > self.most_bytes {
            return Err(Unpicked::Silent(format!("the rewritten body exceeds {} bytes", self.most_bytes)));
        }
        self.body.extend_from_slice(&piece);
        self.is_changed = true;
        self.has_body = is_last;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::messages::{HeaderValue as Sent, HeaderValueOption, HttpStatus, Kind, Struct, Value};
    use super::*;

    fn headers(set: &[(&str, &str)], metadata: Option<&str>) -> ProcessingResponse {
        let option = |(key, value): &(&str, &str)| HeaderValueOption {
            header: Some(Sent { key: (*key).into(), raw_value: value.as_bytes().into(), ..Sent::default() }),
        };
        let header_mutation = Some(HeaderMutation {
            set_headers: set.iter().map(option).collect(),
            ..HeaderMutation::default()
        });
        let response = Some(CommonResponse { header_mutation, body_mutation: None });
        let within = |named: &str| {
            let inner = Struct::of(DESTINATION, named.into());
            Struct::of(NAMESPACE, Value { kind: Some(Kind::Struct(inner)) })
        };
        ProcessingResponse {
            response: Some(Response::RequestHeaders(CommonAnswer { response })),
            dynamic_metadata: metadata.map(within),
        }
    }

    fn body(text: &str, end_of_stream: bool) -> ProcessingResponse {
        let streamed = StreamedBody { body: Bytes::copy_from_slice(text.as_bytes()), end_of_stream };
        let body_mutation = Some(BodyMutation { mutation: Some(Mutation::Streamed(streamed)) });
        let response = Some(CommonResponse { header_mutation: None, body_mutation });
        ProcessingResponse {
            response: Some(Response::RequestBody(CommonAnswer { response })),
            dynamic_metadata: None,
        }
    }

    fn refused(code: i32) -> ProcessingResponse {
        let status = Some(HttpStatus { code });
        let refused = ImmediateResponse { status, body: Bytes::from_static(b"no"), details: String::new() };
        ProcessingResponse { response: Some(Response::Immediate(refused)), dynamic_metadata: None }
    }

    /// Whom it picked and the body, or why not.
    fn said(messages: Vec<ProcessingResponse>) -> Result<(Vec<String>, Option<Bytes>), Unpicked> {
        let mut answer = Answer::new(8);
        for message in messages {
            assert!(!answer.is_whole(), "nobody would read on");
            answer.take(message)?;
        }
        assert!(answer.is_whole());
        Ok((answer.addresses()?, answer.into_body()))
    }

    #[test]
    fn answers_are_put_together() {
        let all = |addresses: &[&str], body: Option<&'static str>| {
            let addresses = addresses.iter().map(|one| (*one).to_owned()).collect();
            Ok((addresses, body.map(|body| Bytes::from_static(body.as_bytes()))))
        };
        let to = |addresses| headers(&[(DESTINATION, addresses), ("Content-Length", "3")], None);
        let no = |code| {
            Err(Unpicked::Refused {
                status: StatusCode::from_u16(code).unwrap(),
                body: Bytes::from_static(b"no"),
            })
        };
        let silent = |why: &str| Err(Unpicked::Silent(why.to_owned()));
        #[rustfmt::skip]
        let rows = [
            (vec![to("10.0.0.1:80"), body("ab", false), body("c", true)],          all(&["10.0.0.1:80"], Some("abc")),         "in a header, and a body in pieces"),
            (vec![headers(&[], Some("10.0.0.1:80")), body("", true)],              all(&["10.0.0.1:80"], Some("")),            "in metadata"),
            (vec![to("10.0.0.1:80, 10.0.0.2:80,"), body("", true)],                all(&["10.0.0.1:80", "10.0.0.2:80"], Some("")), "several"),
            (vec![body("abc", true), to("10.0.0.1:80")],                           all(&["10.0.0.1:80"], Some("abc")),         "in whatever order"),
            (vec![headers(&[], None), body("", true)], silent("the picker's response has no x-gateway-destination-endpoint"), "nobody"),
            (vec![refused(503)],                                                   no(503),                                    "nobody is ready"),
            (vec![to("10.0.0.1:80"), refused(429)],                                no(429),                                    "too much is asked"),
            (vec![refused(200)],                                                   silent("the picker returned non-error status 200"),      "it would answer itself"),
            (vec![to("10.0.0.1:80"), body("123456789", true)],                     silent("the rewritten body exceeds 8 bytes"), "without end"),
        ];
        for (messages, want, why) in rows {
            assert_eq!(said(messages), want, "{why}");
        }
    }
}
