//! Tests the bounds of images, audio and documents in each dialect.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use miniz_oxide::deflate::compress_to_vec_zlib;

use crate::bound::{Bound, ImageRule, bound, count, may_have_attachments, pdf};
use crate::endpoint::Endpoint::{
    self, ChatCompletions as Chat, CohereChat as Cohere, GenerateContent as Gemini, Messages, Responses,
};

/// OpenAI's rule for gpt-4o: 85 tokens, and 170 for each of up to 8 tiles of 512 pixels.
const GPT_4O: ImageRule =
    ImageRule { base: 85, tile_pixels: 512, per_hundred_tiles: 17_000, max: 1_445, low_detail: Some(85) };
/// Anthropic bills a page as up to 3,000 tokens of text and an image of up to 4,784.
const PAGE: u64 = 7_784;
const TWO_PAGES: &[u8] = b"<</Type/Pages/Count 2>> <</Type/Page>> <</Type /Page>>";

/// The parts that carry an inline image. `DATA` stands for its base64 text.
#[rustfmt::skip]
const IMAGE_PARTS: [(Endpoint, &str, &str); 13] = [
    (Chat,      r#"{"type":"image_url","image_url":{"url":"data:image/png;base64,DATA"}}"#,                 "chat"),
    (Chat,      r#"{"image_url":{"url":"data:image/png;base64,DATA"},"type":"image_url"}"#,                 "the type comes last"),
    (Cohere,    r#"{"type":"image_url","image_url":{"url":"data:image/png;base64,DATA"}}"#,                 "Cohere"),
    (Responses, r#"{"role":"user","content":[{"type":"input_image","image_url":"data:image/png;base64,DATA"}]}"#, "Responses"),
    (Responses, r#"{"role":"user","content":[{"type":"input_file","file_data":"data:image/png;base64,DATA"}]}"#,  "sent as a file"),
    (Responses, r#"{"type":"image_generation_call","id":"ig_1","result":"DATA"}"#,                          "generated earlier"),
    (Responses, r#"{"type":"computer_call_output","output":{"type":"computer_screenshot","image_url":"data:image/png;base64,DATA"}}"#, "a screenshot"),
    (Responses, r#"{"type":"function_call_output","output":[{"type":"input_image","image_url":"data:image/png;base64,DATA"}]}"#, "in function output"),
    (Messages,  r#"{"type":"image","source":{"type":"base64","media_type":"image/png","data":"DATA"}}"#,    "Messages"),
    (Messages,  r#"{"type":"tool_result","content":[{"type":"image","source":{"type":"base64","data":"DATA"}}]}"#, "a screenshot in a tool result"),
    (Messages,  r#"{"type":"document","source":{"type":"content","content":[{"type":"image","source":{"data":"DATA"}}]}}"#, "in a document"),
    (Gemini,    r#"{"inline_data":{"mime_type":"image/png","data":"DATA"}}"#,                               "Gemini"),
    (Gemini,    r#"{"functionResponse":{"name":"f","parts":[{"inlineData":{"mimeType":"image/png","data":"DATA"}}]}}"#, "in a function response"),
];

#[rustfmt::skip]
const PDF_PARTS: [(Endpoint, &str, &str); 4] = [
    (Chat,      r#"{"type":"file","file":{"filename":"a.pdf","file_data":"data:application/pdf;base64,DATA"}}"#, "chat"),
    (Responses, r#"{"role":"user","content":[{"type":"input_file","file_data":"data:application/pdf;base64,DATA"}]}"#, "Responses"),
    (Messages,  r#"{"type":"document","source":{"type":"base64","media_type":"application/pdf","data":"DATA"}}"#, "Messages"),
    (Gemini,    r#"{"inlineData":{"mimeType":"application/pdf","data":"DATA"}}"#,                                "Gemini"),
];

const CHAT_AUDIO: &str = r#"{"type":"input_audio","input_audio":{"data":"DATA","format":"wav"}}"#;

/// A request with one part, or with one input item for the Responses API.
fn request(endpoint: Endpoint, part: &str, base64: &str) -> String {
    let part = part.replace("DATA", base64);
    if endpoint == Gemini {
        format!(r#"{{"contents":[{{"role":"user","parts":[{part}]}}]}}"#)
    } else if endpoint == Responses {
        format!(r#"{{"input":[{part}]}}"#)
    } else {
        format!(r#"{{"messages":[{{"role":"user","content":[{part}]}}]}}"#)
    }
}

fn bounded(endpoint: Endpoint, part: &str, file: &[u8]) -> Bound {
    bound(endpoint, request(endpoint, part, &STANDARD.encode(file)).as_bytes(), GPT_4O)
}

fn counted(endpoint: Endpoint, part: &str, file: &[u8]) -> Bound {
    count(endpoint, request(endpoint, part, &STANDARD.encode(file)).as_bytes(), "gpt-4o", GPT_4O)
}

/// Appends bytes whose base64 text has the two characters that differ between the alphabets.
fn padded(parts: &[&[u8]], padding_bytes: usize) -> Vec<u8> {
    let mut file = parts.concat();
    file.resize(file.len() + padding_bytes, 0xfb);
    file
}

fn png(width: u32, height: u32, padding_bytes: usize) -> Vec<u8> {
    padded(&[b"\x89PNG\r\n\x1a\n\0\0\0\rIHDR", &width.to_be_bytes(), &height.to_be_bytes()], padding_bytes)
}

/// A JPEG of 1,024 by 512 pixels, whose dimensions follow its metadata.
fn jpeg(metadata_bytes: u16) -> Vec<u8> {
    let start =
        padded(&[b"\xff\xd8\xff\xe1", &(metadata_bytes + 2).to_be_bytes()], usize::from(metadata_bytes));
    padded(&[&start, b"\xff\xc0\0\x11\x08\x02\0\x04\0"], 16)
}

/// A mono WAV file with 16-bit samples.
fn wav(samples_per_second: u32, data_bytes: usize) -> Vec<u8> {
    let samples = samples_per_second.to_le_bytes();
    let bytes = (samples_per_second * 2).to_le_bytes();
    padded(
        &[b"RIFF\0\0\0\0WAVEfmt \x10\0\0\0\x01\0\x01\0", &samples, &bytes, b"\x02\0\x10\0data\0\0\0\0"],
        data_bytes,
    )
}

fn document(objects: &[u8]) -> Vec<u8> {
    padded(&[b"%PDF-1.7\n", objects, b"\n%%EOF\n"], 0)
}

fn object_stream(objects: &[u8]) -> Vec<u8> {
    let compressed = compress_to_vec_zlib(objects, 6);
    padded(&[b"5 0 obj<</Type/ObjStm/Filter/FlateDecode>>stream\n", &compressed, b"\nendstream"], 0)
}

#[test]
fn images_cost_their_pixels_and_never_their_base64() {
    let base64 = STANDARD.encode(png(1_024, 1_024, 100_000));
    for (endpoint, part, why) in IMAGE_PARTS {
        let body = request(endpoint, part, &base64);
        assert!(may_have_attachments(body.as_bytes()), "{why}");
        for found in
            [bound(endpoint, body.as_bytes(), GPT_4O), count(endpoint, body.as_bytes(), "gpt-4o", GPT_4O)]
        {
            assert_eq!((found.attachments.tokens, found.has_references), (85 + 4 * 170, false), "{why}");
            assert!(found.input < 50, "{why}: {} tokens of text", found.input);
            assert!((765..850).contains(&found.typical_input(body.len())), "{why}: {found:?}");
        }
    }
}

#[test]
fn image_tokens_follow_from_the_dimensions() {
    let claude = ImageRule { base: 0, tile_pixels: 28, per_hundred_tiles: 100, max: 4_784, low_detail: None };
    let gif = padded(&[b"GIF89a\0\x04\0\x02"], 16);
    let webp = padded(&[b"RIFF\0\0\0\0WEBPVP8X\x0a\0\0\0\0\0\0\0\xff\x03\0\xff\x01\0"], 16);
    #[rustfmt::skip]
    let rows = [
        (png(512, 512, 16),           GPT_4O, "auto", 255,   "one tile"),
        (png(513, 512, 16),           GPT_4O, "high", 425,   "a partial tile counts in full"),
        (png(4_000, 3_000, 16),       GPT_4O, "high", 1_445, "large images are scaled down"),
        (png(u32::MAX, u32::MAX, 16), claude, "high", 4_784, "no overflow"),
        (png(4_000, 3_000, 16),       GPT_4O, "low",  85,    "low detail has a fixed cost"),
        (png(1_000, 1_000, 16),       claude, "low",  1_296, "but not at Anthropic: 36 by 36 patches"),
        (jpeg(10),                    GPT_4O, "auto", 425,   "JPEG"),
        (jpeg(60_000),                GPT_4O, "auto", 425,   "a photo with large metadata"),
        (gif,                         GPT_4O, "auto", 425,   "GIF"),
        (webp,                        GPT_4O, "auto", 425,   "WebP"),
        (padded(&[], 300),            GPT_4O, "auto", 1_445, "an unknown format may have any size"),
    ];
    for (file, rule, detail, tokens, why) in rows {
        let part =
            r#"{"type":"image_url","image_url":{"url":"data:image/png;base64,DATA","detail":"LEVEL"}}"#;
        let body = request(Chat, &part.replace("LEVEL", detail), &STANDARD.encode(file));
        assert_eq!(bound(Chat, body.as_bytes(), rule).attachments.tokens, tokens, "{why}");
    }
}

#[test]
fn every_spelling_of_base64_is_decoded() {
    let file = png(512, 512, 2_000);
    let standard = STANDARD.encode(&file);
    #[rustfmt::skip]
    let rows = [
        (URL_SAFE.encode(&file),                                "Google's SDK uses the URL-safe alphabet"),
        (standard.replace('/', r"\/"),                          "PHP escapes slashes"),
        (format!(r"{}\n{}", &standard[..76], &standard[76..]),  "the base64 command wraps lines"),
        (standard.trim_end_matches('=').to_owned(),             "no padding"),
    ];
    for (base64, why) in rows {
        let body = request(Gemini, r#"{"inlineData":{"mimeType":"image/png","data":"DATA"}}"#, &base64);
        assert_eq!(bound(Gemini, body.as_bytes(), GPT_4O).attachments.tokens, 255, "{why}");
    }
}

#[test]
fn an_image_that_is_not_inline_costs_the_max() {
    #[rustfmt::skip]
    let rows = [
        (Chat,      r#"{"type":"image_url","image_url":{"url":"https://a/b.png"}}"#,                1_445, "a URL"),
        (Chat,      r#"{"type":"image_url","image_url":{"url":"https://a/b.png","detail":"low"}}"#, 85,    "in low detail"),
        (Responses, r#"{"role":"user","content":[{"type":"input_image","file_id":"file-1"}]}"#,     1_445, "an uploaded file"),
        (Responses, r#"{"role":"user","content":[{"type":"input_image","file_id":"file-1","detail":"low"}]}"#, 85, "in low detail"),
        (Responses, r#"{"type":"image_generation_call","id":"ig_1"}"#,                              1_445, "a stored result"),
        (Messages,  r#"{"type":"image","source":{"type":"file","file_id":"file_1"}}"#,              1_445, "Anthropic's Files API"),
        (Gemini,    r#"{"fileData":{"mimeType":"image/png","fileUri":"gs://a/b"}}"#,                1_445, "Cloud Storage"),
    ];
    for (endpoint, part, tokens, why) in rows {
        let found = bounded(endpoint, part, b"");
        assert_eq!((found.attachments.tokens, found.has_references), (tokens, false), "{why}");
    }
}

#[test]
fn audio_costs_32_tokens_per_second() {
    let gemini = r#"{"inlineData":{"mimeType":"audio/wav","data":"DATA"}}"#;
    #[rustfmt::skip]
    let rows = [
        // endpoint part     file                        seconds: max, typical
        (Chat,   CHAT_AUDIO, wav(16_000, 304_000),       10, 10, "9.5 s at 32,000 bytes per second"),
        (Gemini, gemini,     wav(8_000, 304_000),        20, 20, "half the sample rate"),
        (Chat,   CHAT_AUDIO, padded(&[b"ID3"], 29_997),  30, 8,  "compressed: 8 kbit/s at worst, usually 32"),
        (Chat,   CHAT_AUDIO, wav(0, 29_956),             30, 8,  "an invalid sample rate is not trusted"),
    ];
    for (endpoint, part, file, max, typical, why) in rows {
        let Bound { input, attachments, has_references, .. } = bounded(endpoint, part, &file);
        assert_eq!((attachments.tokens, attachments.typical_tokens), (max * 32, typical * 32), "{why}");
        assert!(input < 50 && !has_references, "{why}: {input} tokens of text");
    }
}

#[test]
fn documents_cost_their_pages_once_they_are_counted() {
    let with_photo = padded(&[TWO_PAGES], 50_000);
    let mixed = padded(&[TWO_PAGES, &object_stream(TWO_PAGES)], 0);
    let encrypted = padded(&[TWO_PAGES, b"<</Type/ObjStm>>stream\n"], 64);
    #[rustfmt::skip]
    let files = [
        (document(&with_photo),               Some(2), "the file size is irrelevant"),
        (document(&object_stream(TWO_PAGES)), Some(2), "compressed objects"),
        (document(&mixed),                    Some(4), "both kinds"),
        (document(&encrypted),                None,    "an unreadable stream may hide pages"),
        (document(b""),                       None,    "no pages found"),
    ];
    for (endpoint, part, dialect) in PDF_PARTS {
        for (file, pages, why) in &files {
            let Bound { input, attachments, has_references, .. } = counted(endpoint, part, file);
            let expected = (pages.unwrap_or(0) * PAGE, pages.is_none());
            assert_eq!((attachments.tokens, has_references), expected, "{dialect}: {why}");
            assert!(attachments.has_documents && input < 50, "{dialect}: {why}: {input} tokens of text");

            let unopened = bounded(endpoint, part, file);
            assert!(unopened.has_references && unopened.input < 50, "{dialect}: {why}: {unopened:?}");
        }
    }
}

#[test]
fn other_files_are_text_or_of_unknown_size() {
    #[rustfmt::skip]
    let rows = [
        ("text/csv",         3_000, false, "at most one token per decoded byte"),
        ("application/json", 3_000, false, "also text"),
        ("video/mp4",        0,     true,  "the duration is unknown"),
        ("application/zip",  0,     true,  "it may expand to any size"),
        ("application/pdf",  0,     true,  "not the PDF that it claims to be"),
    ];
    for (media_type, tokens, is_unknown, why) in rows {
        let part = format!(r#"{{"inlineData":{{"mimeType":"{media_type}","data":"DATA"}}}}"#);
        let found = counted(Gemini, &part, &padded(&[], 3_000));
        assert_eq!((found.attachments.tokens, found.has_references), (tokens, is_unknown), "{why}");
        assert!(found.input < 50, "{why}: {} tokens of text", found.input);
    }
}

#[test]
fn encrypted_reasoning_is_bounded_but_is_not_text() {
    #[rustfmt::skip]
    let rows = [
        (Responses, r#"{"type":"reasoning","id":"rs_1","encrypted_content":"DATA"}"#, "OpenAI"),
        (Messages,  r#"{"type":"thinking","thinking":"","signature":"DATA"}"#,        "Anthropic"),
        (Gemini,    r#"{"text":"","thoughtSignature":"DATA"}"#,                       "Google"),
    ];
    for (endpoint, part, why) in rows {
        let found = bounded(endpoint, part, &padded(&[], 3_000));
        assert!(
            found.attachments.tokens >= 3_000 && found.input < 50 && !found.has_references,
            "{why}: {found:?}"
        );
    }
}

/// A linear congruential generator.
struct Rng(u64);

impl Rng {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(self.0 >> 33).unwrap() % limit
    }

    /// Truncates, overwrites, removes or inserts bytes, up to three times.
    fn mutate(&mut self, original: &[u8]) -> Vec<u8> {
        let words =
            ["/ObjStm", "stream", "/Type", "/Page", "\"", "\\", "{", "[", "]", ",", "null", "é", "\0\0\0\0"];
        let mut bytes = original.to_vec();
        for _ in 0..=self.below(3) {
            let at = self.below(bytes.len() + 1);
            let end = (at + self.below(8)).min(bytes.len());
            match self.below(4) {
                0 => bytes.truncate(at),
                1 => bytes[at..end].fill(u8::try_from(self.below(256)).unwrap()),
                2 => drop(bytes.drain(at..end)),
                _ => bytes.splice(at..at, words[self.below(words.len())].bytes()).for_each(drop),
            }
        }
        bytes
    }
}

#[test]
fn damaged_files_and_bodies_are_bounded_without_a_panic() {
    let files =
        [png(9, 9, 16), jpeg(10), wav(8_000, 64), document(TWO_PAGES), document(&object_stream(TWO_PAGES))];
    let parts: Vec<_> =
        IMAGE_PARTS.into_iter().chain(PDF_PARTS).chain([(Chat, CHAT_AUDIO, "audio")]).collect();
    for seed in 0..3_000 {
        let mut rng = Rng(seed);
        let original = &files[rng.below(files.len())];
        let file = rng.mutate(original);
        assert_ne!(pdf::pages(&file), Some(0), "seed {seed}: no pages would cost nothing");

        let (endpoint, part, _) = parts[rng.below(parts.len())];
        let valid = request(endpoint, part, &STANDARD.encode(file)).into_bytes();
        for body in [rng.mutate(&valid), valid] {
            for found in [bound(endpoint, &body, GPT_4O), count(endpoint, &body, "gpt-4o", GPT_4O)] {
                let attachments = found.attachments;
                assert!(attachments.bytes <= body.len() as u64, "seed {seed}: {found:?}");
                assert!(
                    attachments.typical_tokens <= attachments.tokens || found.has_references,
                    "seed {seed}: {found:?}"
                );
            }
        }
    }
}
