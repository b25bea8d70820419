//! Builds the upstream's request body when the client's body cannot be forwarded as it is.
//!
//! Embeddings and token counting requests have their own translators. A chat request is decoded into the canonical
//! model, adapted to the upstream's model, and encoded again. Each translation also returns [`Retained`], the data that
//! is needed later to translate the response. A [`Wire`] is the format of one endpoint's bodies.

use bytes::Bytes;

use super::adapt::adapt;
use super::estimate::rough_input_tokens;
use super::{Target, cache_markers, counting, dropped_hints, forced_call, hints, stop_sequences};
use crate::canonical::{Request, Retained};
use crate::dialects::embeddings::{self, Encoding};
use crate::dialects::{self, ChatFields, EncodeTarget, extensions, web_search};
use crate::error::Untranslatable;
use crate::model_rules::{Hints, ModelRules};
use crate::peek::Peek;
use crate::providers;
use crate::wire::Wire;

/// A body in the upstream's format, with what is needed to translate the response.
pub(super) struct Encoded {
    pub(super) body: Bytes,
    pub(super) retained: Retained,
    /// How the client wants the vectors of an embeddings response. Other requests have the default.
    pub(super) encoding: Encoding,
}

/// Translates `body` from the `client`'s format to the upstream's format, `wire`. Returns `None` if there is no
/// translator for these formats, and an error if this particular request cannot be translated.
pub(super) fn encode_body(
    client: Wire,
    wire: Wire,
    body: &Bytes,
    peek: &Peek,
    target: &Target<'_>,
) -> Option<Result<Encoded, Untranslatable>> {
    if let Some(result) = translate_embeddings(wire, body, peek, target) {
        return Some(result);
    }
    // An envelope is the wrapper that a token counting request puts around a chat request.
    let counts_tokens = counting::envelope(client).is_some();
    let result = if counts_tokens {
        counting::translate_request(client, wire, body, peek, target)?
    } else {
        translate(client, wire, body, peek, target)?
    };
    Some(result.map(|(body, retained)| Encoded { body, retained, encoding: Encoding::default() }))
}

/// Translates a request in OpenAI's embeddings format. Returns `None` if `wire` has no embeddings codec.
fn translate_embeddings(
    wire: Wire,
    body: &Bytes,
    peek: &Peek,
    target: &Target<'_>,
) -> Option<Result<Encoded, Untranslatable>> {
    let codec = dialects::embeddings_codec(wire)?;
    let google = providers::gcp_vertex_ai::api(target.project, target.prefix);
    let embeddings_target = embeddings::Target { model: target.model, google };
    Some(embeddings::openai::decode_request(body).and_then(|mut request| {
        if wire != Wire::GoogleEmbeddings {
            request = request.without_google_fields()?;
        }
        let body = Bytes::from((codec.encode_request)(&request, &embeddings_target)?);
        let encoding = if peek.keeps_vectors { Encoding::Unscaled } else { request.encoding };
        let retained = Retained { dropped: request.dropped, ..Retained::default() };
        Ok(Encoded { body, retained, encoding })
    }))
}

/// Translates a chat request, and returns the data needed for the response. Returns `None` if either format has no
/// codec.
///
/// A request to Bedrock's Converse API is translated twice. Before a backend is chosen, `adapter` converts it for one
/// of the gateway's own endpoints, with `client` set to Converse. It is later translated for the upstream like any
/// other request, with `peek.is_adapted` set.
pub(super) fn translate(
    client: Wire,
    wire: Wire,
    body: &Bytes,
    peek: &Peek,
    target: &Target<'_>,
) -> Option<Result<(Bytes, Retained), Untranslatable>> {
    let from = dialects::codec(client)?;
    let to = dialects::codec(wire)?;
    // The gateway decodes its own intermediate body again, so that must keep all thinking and signatures.
    let is_intermediate = client == Wire::Converse;
    let fields =
        if is_intermediate { ChatFields::for_gateway(target.chat_fields()) } else { target.chat_fields() };
    Some((from.decode_request)(body).and_then(|request| {
        // Some dialects have the model and the stream flag in the path instead of the body.
        let mut request = Request { model: peek.written_model.clone(), stream: peek.stream, ..request };
        // Hints are optional settings. Note them now, to report those that are missing from the encoded body.
        let requested_hints = dropped_hints::requested(&request);

        // Adjust the request to the upstream's model. An intermediate body has no such model yet, so no rules apply.
        let rules = target.rules();
        if !is_intermediate {
            apply_rules(&mut request, wire, &rules, target.rejected_hints())?;
        }
        // Whether prompt cache markers are added depends on the API that the client used. Converse's clients expect
        // none.
        let original_client = if peek.is_adapted { Wire::Converse } else { client };
        cache_markers::place(&mut request, original_client, wire, body, target);
        adapt(&mut request, wire, &rules, target.model)?;
        if !is_intermediate && rules.accepts_forced_tools == Some(false) {
            forced_call::relax(&mut request);
        }
        if client == Wire::Messages && peek.stream {
            // Anthropic's first event reports the input tokens, so an estimate is kept in case the upstream's does not.
            request.retained.input_tokens = rough_input_tokens(&request);
        }

        // Encode the request. Extensions are provider-specific fields, which are added to the encoded body.
        let extensions = extensions::supported(&request.extensions, wire, &mut request.retained.dropped)?;
        let encode_target = EncodeTarget {
            model: target.model,
            rules,
            output_cap: target.output_cap,
            model_max_output: target.model_max_output,
            fields,
            capacity: estimated_size(body.len(), request.turns.len()),
        };
        let encoded = (to.encode_request)(&request, &encode_target)?;
        drop(request.turns); // Frees memory before `extensions::apply` copies the encoded body.
        let body = extensions::apply(encoded, &extensions);
        dropped_hints::record_missing(&requested_hints, &body, &mut request.retained.dropped);
        Ok((body, request.retained))
    }))
}

/// A guess at the encoded size, to avoid reallocation: 6% more than the client's body, 64 bytes for each turn of the
/// conversation, and 512 for settings.
const fn estimated_size(client_bytes: usize, turns: usize) -> usize {
    client_bytes + client_bytes / 16 + 64 * turns + 512
}

/// Removes what the model does not accept: the `rejected` optional fields, excess stop sequences, and web search.
pub(crate) fn apply_rules(
    request: &mut Request,
    wire: Wire,
    rules: &ModelRules,
    rejected: Hints,
) -> Result<(), Untranslatable> {
    hints::remove_from_request(request, rejected);
    request.max_output = request.max_output.map(|cap| cap.max(rules.min_cap.map_or(0, u64::from)));
    request.retained.stop_sequences = stop_sequences::take(&mut request.stop, wire, rules, rejected)?;
    web_search::apply_rules(request, rules)
}
