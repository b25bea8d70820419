//! Corrects the offsets of citations after text in a response was replaced, for example by a guardrail.
//!
//! A citation refers to a passage of the response's text by a start and an end offset. If `Alexander` is replaced by
//! `[NAME]`, every later offset must shrink by 3. `Moves` records such shifts for one text, and `moved` finds and
//! corrects the citations in a JSON body or event. OpenAI counts offsets in characters, and Google in bytes.

use std::ops::Range;

use super::Replacement;
use crate::scan::{self, unescape};

/// The members that lead from the root of a body or an event to an object with text and citations.
const PATH_MEMBERS: [&str; 10] = [
    "response",
    "output",
    "item",
    "part",
    "content",
    "choices",
    "message",
    "candidates",
    "interaction",
    "steps",
];
/// The levels of nesting in the longest path to such an object: `response.output[].content[]`.
const MAX_DEPTH: usize = 5;

/// What an offset counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// Bytes of UTF-8.
    Bytes,
    /// Unicode code points.
    Chars,
}

/// A length in both units.
#[derive(Clone, Copy, Debug, Default)]
struct Length {
    bytes: usize,
    chars: usize,
}

/// How replacements have moved the offsets of one text.
#[derive(Debug, Default)]
pub struct Moves {
    /// The length of the text so far, before and after the replacements.
    old: Length,
    new: Length,
    /// Where each replacement ends, in order.
    ends: Vec<ReplacementEnd>,
}

/// The offset after a replaced passage in the old text, and after its replacement in the new text.
#[derive(Debug)]
struct ReplacementEnd {
    old: Length,
    new: Length,
}

impl Length {
    fn add(&mut self, text: &str) {
        self.bytes += text.len();
        self.chars += text.chars().count();
    }

    const fn count(self, unit: Unit) -> usize {
        match unit {
            Unit::Bytes => self.bytes,
            Unit::Chars => self.chars,
        }
    }
}

impl Moves {
    /// Appends a piece of the text, with the replacements in it.
    pub fn push(&mut self, text: &str, replacements: &[Replacement]) {
        self.push_with(text, 0, replacements, |piece| piece.into());
    }

    /// Like `push`, for a `text` that starts at offset `start` of the document to which the replacements' ranges refer.
    /// `decode` turns a piece of `text` or of a replacement into plain text, in which citations count their offsets.
    fn push_with(
        &mut self,
        text: &str,
        start: usize,
        replacements: &[Replacement],
        decode: fn(&str) -> String,
    ) {
        let mut at = 0;
        for Replacement { range, text: new } in replacements {
            let range = range.start - start..range.end - start;
            self.keep(&decode(&text[at..range.start]));
            self.old.add(&decode(&text[range.clone()]));
            self.new.add(&decode(new));
            self.ends.push(ReplacementEnd { old: self.old, new: self.new });
            at = range.end;
        }
        self.keep(&decode(&text[at..]));
    }

    fn keep(&mut self, text: &str) {
        self.old.add(text);
        self.new.add(text);
    }

    /// Reads a citation offset, the number at `range` of `json`. Returns a replacement for it if it has moved.
    pub fn apply(&self, json: &[u8], range: Range<usize>, unit: Unit) -> Option<Replacement> {
        let offset: usize = std::str::from_utf8(&json[range.clone()]).ok()?.parse().ok()?;
        // The offset keeps its distance from the end of the last replacement before it.
        let earlier_count = self.ends.partition_point(|end| end.old.count(unit) <= offset);
        let ReplacementEnd { old, new } = self.ends[..earlier_count].last()?;
        let moved = (offset - old.count(unit)).saturating_add(new.count(unit));
        (moved != offset).then(|| Replacement { range, text: moved.to_string() })
    }
}

/// The raw JSON values of all start and end offsets in `citations`, which is one of OpenAI's or Google's annotations, a
/// list of them, or Gemini's `groundingMetadata`.
pub(super) fn offsets(citations: &[u8]) -> Vec<&[u8]> {
    let supports = scan::member(citations, "groundingSupports");
    // `elements` yields nothing for a single annotation, so `citations` itself is tried too.
    let all = scan::elements(supports.unwrap_or(citations)).chain([citations]);
    let mut found = Vec::new();
    for citation in all {
        let nested = ["url_citation", "segment"].iter().find_map(|name| scan::member(citation, name));
        let members = scan::members(nested.unwrap_or(citation));
        let names = ["start_index", "end_index", "startIndex", "endIndex"];
        found.extend(
            members.filter(|member| names.iter().any(|name| member.is(name))).map(|member| member.value),
        );
    }
    found
}

/// The replacements that move the citations of a whole body or event. `replacements` are those of its texts, in order.
pub(super) fn moved(json: &str, replacements: &[Replacement]) -> Vec<Replacement> {
    // Every offset's name ends in `_index` or `Index`, so a text search rules out most bodies.
    if replacements.is_empty() || memchr::memmem::find(json.as_bytes(), b"ndex\"").is_none() {
        return Vec::new();
    }
    let mut search = Search { json, replacements, moved: Vec::new() };
    search.visit(json.as_bytes(), Unit::Chars, MAX_DEPTH);
    search.moved
}

/// A walk through a body that collects, in `moved`, the replacements for its citation offsets.
struct Search<'a> {
    json: &'a str,
    replacements: &'a [Replacement],
    moved: Vec<Replacement>,
}

impl Search<'_> {
    /// Corrects the citations in `value` and up to `depth` levels below it. Their annotations count in `unit`.
    fn visit(&mut self, value: &[u8], unit: Unit, depth: usize) {
        self.correct_object(value, unit);
        let Some(depth) = depth.checked_sub(1) else { return };
        for element in scan::elements(value) {
            self.visit(element, unit, depth);
        }
        for member in scan::members(value).filter(|member| PATH_MEMBERS.iter().any(|name| member.is(name))) {
            // Only Google's Interactions API has `steps`, and it counts in bytes.
            self.visit(member.value, if member.is("steps") { Unit::Bytes } else { unit }, depth);
        }
    }

    /// Corrects the citations of `object`, if it has OpenAI-style `annotations` or Gemini's `groundingMetadata`.
    fn correct_object(&mut self, object: &[u8], unit: Unit) {
        let member = |name| scan::member(object, name);
        if let Some(annotations) = member("annotations") {
            self.correct_offsets(member("text").or_else(|| member("content")).into_iter(), annotations, unit);
        } else if let Some(grounding) = member("groundingMetadata") {
            let parts =
                member("content").and_then(|content| scan::member(content, "parts")).unwrap_or_default();
            let answer = scan::elements(parts).filter(|part| scan::member(part, "thought") != Some(b"true"));
            self.correct_offsets(
                answer.filter_map(|part| scan::member(part, "text")),
                grounding,
                Unit::Bytes,
            );
        }
    }

    /// Corrects the offsets in `citations`. They refer to the concatenation of the JSON strings `texts`.
    fn correct_offsets<'t>(&mut self, texts: impl Iterator<Item = &'t [u8]>, citations: &[u8], unit: Unit) {
        let json = self.json.as_bytes();
        let mut moves = Moves::default();
        for text in texts.filter(|text| text.starts_with(b"\"")) {
            let quoted = scan::range(json, text);
            // `first..end` selects the replacements inside this string.
            let first = self.replacements.partition_point(|one| one.range.start < quoted.start);
            let end = self.replacements.partition_point(|one| one.range.start < quoted.end);
            let decode = |piece: &str| unescape::char_indices(piece).map(|(_, char)| char).collect();
            let content = &self.json[quoted.start + 1..quoted.end - 1];
            moves.push_with(content, quoted.start + 1, &self.replacements[first..end], decode);
        }
        let offsets = offsets(citations).into_iter();
        self.moved.extend(offsets.filter_map(|offset| moves.apply(json, scan::range(json, offset), unit)));
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use crate::spans::{Format, Replacement, Span, visit};

    /// A body of each API with `text`, in which the last five characters are cited.
    fn bodies(text: &str) -> [Value; 4] {
        let chars = json!({"start_index": text.chars().count() - 5, "end_index": text.chars().count()});
        let bytes = json!({"start_index": text.len() - 5, "end_index": text.len()});
        let segment = json!({"startIndex": text.len() - 5, "endIndex": text.len()});
        let grounding = json!({"groundingSupports": [{"segment": segment}, {"segment": {"endIndex": 1}}]});
        [
            json!({"response": {"output": [{"content": [{"annotations": [chars], "text": text}]}]}}),
            json!({"choices": [{"message": {"content": text, "annotations": [{"url_citation": chars}]}}]}),
            json!({"candidates": [{"content": {"parts": [{"text": text}]}, "groundingMetadata": grounding}]}),
            json!({"steps": [{"content": [{"text": text, "annotations": [bytes]}]}]}),
        ]
    }

    #[test]
    fn a_citation_stays_on_its_passage() {
        let replace = &mut |span: Span<'_>| {
            let found = span.text.match_indices("[NAME]");
            found
                .map(|(at, old)| Replacement {
                    range: at..at + old.len(),
                    text: "\"Åsa Ødegård\"".to_owned(),
                })
                .collect()
        };
        let after = bodies("To \"Åsa Ødegård\"\nand é \"Åsa Ødegård\": CITED");
        for (before, after) in bodies("To [NAME]\nand é [NAME]: CITED").iter().zip(after) {
            let changed = visit(before.to_string().as_bytes(), Format::API, replace).unwrap();
            assert_eq!(serde_json::from_slice::<Value>(&changed).unwrap(), after);
        }
    }
}
