//! Builds the upstream's request body when the client's body cannot be forwarded as it is.
//!
//! Embeddings and token counting requests have their own translators. A chat request is decoded into the canonical
//! model, adapted to the upstream's model, and encoded again. Each translation also returns [`Retained`], the data that
//! is needed later to translate the response. A [`Wire`] is the format of one endpoint's bodies.

use bytes::Bytes;

use super::adapt::adapt;
use super::estimate::rough_input_tokens;
use super::{Target, cache_markers, counting, dropped_hints, hints, stop_sequences};
use crate::canonical::{Request, Retained};
use crate::dialects::embeddings::{self, Encoding};
use crate::dialects::{self, ChatFields, EncodeTarget, extensions, web_search};
use crate::error::Untranslatable;
use crate::model_rules::{Hints, ModelRules};
use crate::peek::Peek;
use crate::providers;
use crate::wire::Wire;

/// Encodes the body in the upstream's format, with the data needed for the response. Returns `None` if the formats
/// cannot be translated.
pub(super) fn encode_body(
    client: Wire,
    wire: Wire,
    body: &Bytes,
    peek: &Peek,
    target: &Target<'_>,
) -> Option<Result<(Bytes, Retained, Encoding), Untranslatable>> {
    if let Some(codec) = dialects::embeddings_codec(wire) {
        let google = providers::gcp_vertex_ai::api(target.project, target.prefix);
        let embeddings_target = embeddings::Target { model: target.model, google };
        return Some(embeddings::openai::decode_request(body).and_then(|request| {
            let request =
                if wire == Wire::GoogleEmbeddings { request } else { request.without_google_fields()? };
            let body = (codec.encode_request)(&request, &embeddings_target)?;
            let encoding = if peek.keeps_vectors { Encoding::Unscaled } else { request.encoding };
            let retained = Retained { dropped: request.dropped, ..Retained::default() };
            Ok((Bytes::from(body), retained, encoding))
        }));
    }
    // Only token counting requests have an envelope.
    if counting::envelope(client).is_some() {
        let request = counting::translate_request(client, wire, body, peek, target)?;
        return Some(request.map(|(body, retained)| (body, retained, Encoding::default())));
    }
    let translated = translate(client, wire, body, peek, target)?;
    Some(translated.map(|(body, retained)| (body, retained, Encoding::default())))
}

/// Translates a chat request, and returns the data needed for the response. Returns `None` if either format has no
/// codec.
pub(super) fn translate(
    client: Wire,
    wire: Wire,
    body: &Bytes,
    peek: &Peek,
    target: &Target<'_>,
) -> Option<Result<(Bytes, Retained), Untranslatable>> {
    let from = dialects::codec(client)?;
    let to = dialects::codec(wire)?;
    // A Converse request is first converted for one of the gateway's own endpoints (see `adapter`), before a backend is
    // chosen. The gateway will decode the result again, so the fields are chosen to keep all thinking and signatures.
    let fields = if client == Wire::Converse {
        ChatFields::for_gateway(target.chat_fields())
    } else {
        target.chat_fields()
    };
    Some((from.decode_request)(body).and_then(|request| {
        // Some dialects have the model and the stream flag in the path instead of the body.
        let mut request = Request { model: peek.model.clone(), stream: peek.stream, ..request };
        // Note the optional settings now, to report those that are missing from the encoded body.
        let requested_hints = dropped_hints::requested(&request);
        let rules = target.rules();
        // The model of a Converse request is not chosen yet.
        if client != Wire::Converse {
            apply_rules(&mut request, wire, &rules, target.rejected_hints())?;
        }
        // `is_adapted` means that the client originally sent Converse, whose clients expect no automatic caching.
        let original_client = if peek.is_adapted { Wire::Converse } else { client };
        cache_markers::place(&mut request, original_client, wire, body, target);
        adapt(&mut request, wire, &rules, target.model)?;
        if client == Wire::Messages && peek.stream {
            // Anthropic's first event reports the input tokens, so an estimate is kept in case the upstream's does not.
            request.retained.input_tokens = rough_input_tokens(&request);
        }
        let extensions = extensions::supported(&request.extensions, wire, &mut request.retained.dropped)?;
        let encode_target = EncodeTarget {
            model: target.model,
            rules,
            output_cap: target.output_cap,
            model_max_output: target.model_max_output,
            fields,
            // A guess at the encoded size, to avoid reallocation: 6% more, 64 bytes per turn, and 512 for settings.
            capacity: body.len() + body.len() / 16 + 64 * request.turns.len() + 512,
        };
        let encoded = (to.encode_request)(&request, &encode_target)?;
        drop(request.turns); // Frees memory before `extensions::apply` copies the encoded body.
        let body = extensions::apply(encoded, &extensions);
        dropped_hints::record_missing(&requested_hints, &body, &mut request.retained.dropped);
        Ok((body, request.retained))
    }))
}

/// Removes what the model does not accept: the `rejected` optional fields, excess stop sequences, and web search.
pub(crate) fn apply_rules(
    request: &mut Request,
    wire: Wire,
    rules: &ModelRules,
    rejected: Hints,
) -> Result<(), Untranslatable> {
    hints::remove_from_request(request, rejected);
    request.retained.stop_sequences = stop_sequences::take(&mut request.stop, wire, rules, rejected)?;
    web_search::apply_rules(request, rules)
}
