//! Formats a request context as one JSON line. Fields are written directly into the log buffer, without intermediate
//! values. Fixed field names need no escaping.

use std::net::SocketAddr;
use std::time::Duration;

use serde::Serialize;
use tollgate_crds::{NO_SESSION, ResourceName};
use tollgate_identity::consumer::Consumer;
use tollgate_ratelimit::{Certainty, Usage};
use tollgate_runtime::clock;

use super::attributes::Signal;
use super::capacity::CapacityWait;
use super::context::RequestContext;

/// Appends the log line for `context`. Fields without a value are omitted.
pub(super) fn write(buffer: &mut Vec<u8>, context: &RequestContext) {
    let start = buffer.len();
    let mut line = Line { buffer };
    line.buffer.extend_from_slice(b"{\"time_ms\":");
    line.value(&clock::unix_ms());

    line.unescaped("request_id", &[context.request_id()]);
    line.address("peer", context.peer);
    // `peer` is the other end of the connection. The client differs from it behind a reverse proxy.
    if context.client != context.peer.ip() {
        line.field("client", &context.client);
    }
    line.field("method", context.method.as_str());
    line.field("path", context.path.as_str());
    line.field("status", &context.status.as_u16());
    line.unescaped("end", &[context.end.name()]);
    line.field("duration_ms", &milliseconds(context.started.elapsed()));
    line.field("request_bytes", &context.request_bytes);
    line.field("reply_bytes", &context.reply_bytes);
    write_routing(&mut line, context);
    line.optional("budget", context.budget.as_deref());
    // A session is stored as `consumer/id`. `NO_SESSION` is the placeholder for requests that name none.
    if let Some(session) = &context.session
        && let Some((_consumer, id)) = session.rsplit_once('/')
        && id != NO_SESSION
    {
        line.field("session", id);
    }
    if let Some(wait) = &context.capacity_wait {
        write_wait(&mut line, wait);
    }
    if !context.guardrails.all().is_empty() {
        line.field("guardrails", context.guardrails.all());
    }
    line.optional("upstream_request_id", context.upstream_request_id.as_deref());
    line.optional("client_retry", context.client_retry.as_deref());
    if let Some((usage, certainty)) = context.usage {
        write_usage(&mut line, usage, certainty);
    }
    line.optional("cost_nano_usd", context.cost_nano_usd.as_ref());
    if let Some(cache) = context.cache {
        line.field("cache", cache.name());
        line.optional("saved_nano_usd", cache.saved_nano_usd().as_ref());
    }
    line.optional("first_token_ms", context.timing.time_to_first(context.started).map(milliseconds).as_ref());
    for (key, cost) in &context.costs {
        match cost {
            Ok(cost) => line.custom("cost.", key, cost),
            Err(reason) => line.custom("cost_error.", key, &reason.to_string()),
        }
    }
    for (name, value) in context.attributes.of(Signal::Log) {
        // An attribute is skipped if the line already has a field of that name. Quotes inside values are escaped, so
        // the search cannot match a value.
        if memchr::memmem::find(&line.buffer[start..], format!("\"{name}\":").as_bytes()).is_none() {
            line.custom("", name, &value);
        }
    }
    line.buffer.extend_from_slice(b"}\n");
}

fn write_routing(line: &mut Line<'_>, context: &RequestContext) {
    if !context.operation.is_empty() {
        line.unescaped("operation", &[context.operation]);
    }
    line.optional("consumer", context.consumer.as_ref().map(Consumer::name));
    line.optional("api_key", context.api_key.as_deref());
    if let Some(info) = &context.mcp {
        line.field("mcp_method", info.method.as_str());
    }
    if !context.original_model.is_empty() {
        line.optional("client_model", context.client_model.as_deref());
        line.field("original_model", context.original_model.as_str());
        line.field("request_model", context.request_model());
        line.field("streamed", &context.streamed);
    }
    line.optional("response_model", context.response_model.as_deref());
    let Some(rule) = &context.rule else { return };
    line.resource("gateway", &rule.gateway);
    line.resource("route", &rule.route);
    line.optional("rule", rule.name.as_deref());
    if context.attempts > 0
        && let Some(candidate) = rule.candidates.get(context.candidate)
    {
        line.resource("backend", &candidate.backend.name);
        line.field("attempts", &context.attempts);
    }
}

fn write_wait(line: &mut Line<'_>, wait: &CapacityWait) {
    line.field("capacity", &*wait.capacity);
    line.field("capacity_class", &*wait.class);
    line.field("capacity_priority", &wait.priority);
    line.field("capacity_wait_ms", &milliseconds(wait.duration()));
    line.field("capacity_limit", wait.limit);
    // The class and owner of the requests that this one waited behind.
    if let Some((class, owner)) = &wait.behind {
        line.field("capacity_behind_class", &**class);
        if !owner.is_empty() {
            line.field("capacity_behind", &**owner);
        }
    }
}

fn write_usage(line: &mut Line<'_>, usage: Usage, certainty: Certainty) {
    let Usage { input, cached_input, cache_creation_input, output, reasoning, total } = usage;
    line.field("input_tokens", &input);
    line.field("cached_input_tokens", &cached_input);
    line.field("cache_creation_input_tokens", &cache_creation_input);
    line.field("output_tokens", &output);
    line.field("reasoning_tokens", &reasoning);
    line.field("total_tokens", &total);
    line.field("usage", &certainty);
}

/// Milliseconds, rounded to three decimal places.
fn milliseconds(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 1e6).round() / 1e3
}

struct Line<'a> {
    buffer: &'a mut Vec<u8>,
}

impl Line<'_> {
    fn field(&mut self, name: &'static str, value: &(impl Serialize + ?Sized)) {
        self.name(name);
        self.value(value);
    }

    fn optional(&mut self, name: &'static str, value: Option<&(impl Serialize + ?Sized)>) {
        if let Some(value) = value {
            self.field(name, value);
        }
    }

    /// Joins `parts` into a JSON string. They must not contain characters that need escaping.
    fn unescaped(&mut self, name: &'static str, parts: &[&str]) {
        self.name(name);
        self.buffer.push(b'"');
        for part in parts {
            self.buffer.extend_from_slice(part.as_bytes());
        }
        self.buffer.push(b'"');
    }

    /// Resource names are DNS names, which need no escaping.
    fn resource(&mut self, name: &'static str, resource: &ResourceName) {
        let slash = if resource.namespace.is_empty() { "" } else { "/" };
        self.unescaped(name, &[&resource.namespace, slash, &resource.name]);
    }

    /// Writes an IPv4 address octet by octet, because `Display` would take a third of the time for the whole line.
    fn address(&mut self, name: &'static str, address: SocketAddr) {
        let SocketAddr::V4(address) = address else { return self.field(name, &address) };
        self.name(name);
        // The first octet follows the opening quote, and each other one follows a dot.
        for (before, octet) in b"\"...".iter().zip(address.ip().octets()) {
            self.buffer.push(*before);
            self.value(&octet);
        }
        self.buffer.push(b':');
        self.value(&address.port());
        self.buffer.push(b'"');
    }

    /// Writes a field whose name comes from the configuration and must be escaped.
    fn custom(&mut self, prefix: &'static str, name: &str, value: &impl Serialize) {
        self.buffer.push(b',');
        self.value(&format_args!("{prefix}{name}"));
        self.buffer.push(b':');
        self.value(value);
    }

    fn name(&mut self, name: &'static str) {
        self.buffer.extend_from_slice(b",\"");
        self.buffer.extend_from_slice(name.as_bytes());
        self.buffer.extend_from_slice(b"\":");
    }

    fn value(&mut self, value: &(impl Serialize + ?Sized)) {
        serde_json::to_writer(&mut *self.buffer, value).expect("serializing to memory cannot fail");
    }
}
