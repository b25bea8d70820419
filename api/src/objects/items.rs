//! Lets a Responses API client refer by ID to the output items of a translated response.
//!
//! An *item* is one element of `input` or `output`: a message, a piece of reasoning, a tool call or a tool result. A
//! client may send an earlier item back as a *reference*, which has only its ID (`ItemReference` in OpenAI's SDK). The
//! gateway created the IDs of a translated response, so no provider knows them. Each ID therefore names the node that
//! stores the item, and [`expand`] replaces references with the stored items.

use std::borrow::Cow;

use bytes::Bytes;
use memchr::memmem;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::edit::{Draft, Splice};
use crate::scan;

/// What follows the type prefix in an ID such as `msg_tgi1x5f…_0`.
const MARKER: &str = "_tgi";
/// The start of `encrypted_content` that wraps another vendor's signature: `tollgate:` in base64.
const ENVELOPE: &str = "dG9sbGdhdGU6";

/// The max number of references that are expanded in one request. Further ones stay as they are, and the provider
/// rejects them.
const MAX_REFERENCES: usize = 16_384;

/// The members that identify an item.
#[derive(Default)]
struct ItemIdentity<'a> {
    kind: Option<Cow<'a, str>>,
    id: Option<Cow<'a, str>>,
    has_role: bool,
    /// Whether `encrypted_content` starts with [`ENVELOPE`].
    is_wrapped: bool,
}

impl<'a> ItemIdentity<'a> {
    fn of(item: &'a [u8]) -> Self {
        let mut identity = Self::default();
        for member in scan::members(item).filter(|member| member.value != b"null") {
            match scan::text(member.key).as_deref() {
                Some("type") => identity.kind = scan::text(member.value),
                Some("id") => identity.id = scan::text(member.value),
                Some("role") => identity.has_role = true,
                Some("encrypted_content") => {
                    identity.is_wrapped =
                        scan::text(member.value).is_some_and(|text| text.starts_with(ENVELOPE));
                }
                Some(_) | None => {}
            }
        }
        identity
    }

    /// The ID, if the item is a reference to an item of the gateway. A reference may omit its type. So may a message,
    /// which is recognized by its role.
    fn reference(self) -> Option<Cow<'a, str>> {
        let is_reference = match self.kind {
            Some(kind) => kind == "item_reference",
            None => !self.has_role,
        };
        let id = self.id?;
        (is_reference && node_of(&id).is_some()).then_some(id)
    }
}

/// The common part of the item IDs of one response: `tgi`, the node ID in hex, `x`, and the request ID.
pub fn id_stem(node: u64, request_id: &str) -> String {
    format!("{}{node:x}x{}", &MARKER[1..], request_id.trim_start_matches("req_"))
}

/// The node that issued an item ID. `None` for a provider's ID.
pub fn node_of(id: &str) -> Option<u64> {
    let (_, after_marker) = id.split_once(MARKER)?;
    let (node_hex, _) = after_marker.split_once('x')?;
    u64::from_str_radix(node_hex, 16).ok()
}

/// Whether a request lets its output be stored, which is the API's default.
pub fn may_store(body: &Bytes) -> bool {
    Draft::read(body.clone()).value("store").is_none_or(|store| store != "false")
}

/// The ID and JSON of each finished item in a response or in one stream event. Of a stream's events, only
/// `response.output_item.done` is read.
pub fn finished(text: &[u8]) -> Vec<(String, &str)> {
    // A response has `output`, and an event has `item`.
    #[derive(Deserialize)]
    struct Holder<'a> {
        #[serde(borrow, default)]
        output: Vec<&'a RawValue>,
        item: Option<&'a RawValue>,
    }
    let json = text.strip_prefix(b"event: response.output_item.done\ndata: ").unwrap_or(text);
    if !json.starts_with(b"{") {
        return Vec::new();
    }
    let Ok(holder) = serde_json::from_slice::<Holder<'_>>(json) else { return Vec::new() };

    let mut finished = Vec::new();
    for item in holder.output.into_iter().chain(holder.item) {
        if let Some(id) = ItemIdentity::of(item.get().as_bytes()).id {
            finished.push((id.into_owned(), item.get()));
        }
    }
    finished
}

/// The IDs of the gateway's items that a request refers to, in order.
pub fn references(body: &Bytes) -> Vec<String> {
    if memmem::find(body, MARKER.as_bytes()).is_none() {
        return Vec::new();
    }
    let input = Draft::read(body.clone()).value("input").unwrap_or_default();
    scan::elements(&input)
        .filter_map(|item| ItemIdentity::of(item).reference())
        .take(MAX_REFERENCES)
        .map(Cow::into_owned)
        .collect()
}

/// Replaces the references in a request with the items that `find` returns.
pub fn expand(body: &Bytes, find: impl Fn(&str) -> Option<Bytes>) -> Bytes {
    let mut draft = Draft::read(body.clone());
    let mut references = 0;
    // The closure always returns true, because no item is removed.
    edit_input(&mut draft, |splice, item| {
        let Some(id) = ItemIdentity::of(item).reference() else { return true };
        references += 1;
        if references <= MAX_REFERENCES
            && let Some(stored) = find(&id)
        {
            splice.replace(item, stored);
        }
        true
    });
    draft.finish().concat()
}

/// Prepares a passthrough request for OpenAI, which rejects IDs that it did not issue and reasoning that it did not
/// encrypt.
pub(crate) fn remove_foreign(draft: &mut Draft, body: &[u8]) {
    // Most requests have nothing from the gateway, which two substring searches show.
    if [MARKER, ENVELOPE].iter().all(|word| memmem::find(body, word.as_bytes()).is_none()) {
        return;
    }
    edit_input(draft, |splice, item| {
        let ItemIdentity { kind, id, is_wrapped, .. } = ItemIdentity::of(item);
        // An item with neither the gateway's ID nor its envelope is kept as it is.
        if !is_wrapped && id.as_deref().and_then(node_of).is_none() {
            return true;
        }
        // Reasoning and searches are removed entirely. Any other item only loses its ID.
        if kind.is_some_and(|kind| kind == "reasoning" || kind == "web_search_call") {
            return false;
        }
        splice.retain(scan::members(item), |_, member| !member.is("id"));
        true
    });
}

/// Lets `keep` edit each input item, and removes those for which it returns false. `keep` makes its edits through the
/// `Splice`, which records changes to the text of `input`.
fn edit_input(draft: &mut Draft, keep: impl FnMut(&mut Splice<'_>, &[u8]) -> bool) {
    let input = draft.value("input").unwrap_or_default();
    let mut splice = Splice::new(&input);
    splice.retain(scan::elements(&input), keep);
    if let Some(input) = splice.changed() {
        draft.set("input", input);
    }
}
