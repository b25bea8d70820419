//! Extracts the text of a PDF page by interpreting its drawing operators (ISO 32000, 8 and 9), in drawing order.
//!
//! A page has neither words nor lines, only glyphs at positions. A glyph on another line gets a line break before it,
//! and one after a gap gets a space or a tab.

use std::collections::HashMap;
use std::io::Read as _;
use std::rc::Rc;

use flate2::read::ZlibDecoder;
use lopdf::content::{Content, Operation};
use lopdf::{Dictionary, Document, Object, ObjectId, Stream};

use super::font::{Font, number};
use super::wrapped::rejoined_words;
use super::{MAX_STREAM_BYTES, is_over_limit};
use crate::{Budget, Extracted, Unread};

/// How deeply forms may contain each other, and pages inherit their resources.
const MAX_DEPTH: usize = 16;
/// What drawing a stream costs besides its bytes, so that many empty ones use up the budget too.
const STREAM_BYTES: usize = 256;
/// The max depth of the stack of saved graphics states.
const MAX_SAVED_STATES: usize = 1_024;
/// The gaps above which a space, a tab and a line break are inserted, as multiples of the font's size.
const WORD_GAP: f32 = 0.17;
const COLUMN_GAP: f32 = 0.9;
const LINE_GAP: f32 = 0.5;

/// The transformation `[a b c d e f]` of ISO 32000, 8.3.3.
#[derive(Clone, Copy)]
struct Matrix([f32; 6]);

/// The part of the graphics state that places text.
#[derive(Clone)]
struct State<'d> {
    transformation: Matrix,
    font: Option<Rc<Font<'d>>>,
    size: f32,
    leading: f32,
    character_spacing: f32,
    /// The start of the current line, and the position of the next glyph.
    line: Matrix,
    position: Matrix,
    is_at_line_start: bool,
}

/// Reads the pages of one document.
pub(super) struct PageReader<'d, 'r> {
    document: &'d Document,
    budget: &'r mut Budget,
    extracted: &'r mut Extracted,
    /// The fonts by the address of their dictionary.
    fonts: HashMap<*const Dictionary, Rc<Font<'d>>>,
    /// Where the last glyph has ended.
    end: Option<Matrix>,
    /// Whether `end` rests on guessed widths of several glyphs, so that it may be wrong by more than a gap.
    is_end_vague: bool,
}

impl<'d, 'r> PageReader<'d, 'r> {
    pub(super) fn new(document: &'d Document, budget: &'r mut Budget, extracted: &'r mut Extracted) -> Self {
        Self { document, budget, extracted, fonts: HashMap::new(), end: None, is_end_vague: false }
    }

    /// Appends the text of `page`. Like the methods that it calls, it returns `None` if the budget is used up.
    pub(super) fn read_page(&mut self, page: ObjectId) -> Option<()> {
        let mut content = Vec::new();
        for id in self.document.get_page_contents(page) {
            match self.document.get_object(id).and_then(Object::as_stream) {
                Ok(stream) => content.extend(self.expand(stream)?),
                Err(_) => self.extracted.skip(Unread::Undecodable),
            }
            content.push(b'\n');
            if content.len() > MAX_STREAM_BYTES {
                self.extracted.skip(Unread::TooLarge);
                break;
            }
        }

        let parent = |node: &&'d Dictionary| self.dictionary(node, b"Parent");
        let nodes = std::iter::successors(self.document.get_dictionary(page).ok(), parent);
        let resources = nodes.take(MAX_DEPTH).find_map(|node| self.dictionary(node, b"Resources"));
        self.end = None;
        let start = self.extracted.text.len();
        self.draw(&content, resources, State::new(), 0)?;
        self.extracted.text.push('\n');
        let rejoined = rejoined_words(&self.extracted.text[start..]);
        self.extracted.append(&rejoined, self.budget)
    }

    /// Interprets a content stream. `depth` is the number of forms that enclose it.
    fn draw(
        &mut self,
        content: &[u8],
        resources: Option<&'d Dictionary>,
        mut state: State<'d>,
        depth: usize,
    ) -> Option<()> {
        let mut saved = Vec::new();
        for operation in Content::decode_iter(content) {
            let Ok(Operation { operator, operands }) = operation else {
                self.extracted.skip(Unread::Undecodable);
                break;
            };
            match (operator.as_str(), &operands[..]) {
                // Save and restore the graphics state.
                ("q", _) if saved.len() < MAX_SAVED_STATES => saved.push(state.clone()),
                ("Q", _) => state = saved.pop().unwrap_or(state),
                // Select a font.
                ("Tf", [name, size]) => {
                    state.size = number(size).unwrap_or(1.0);
                    let font = self.resource(resources, b"Font", name).and_then(|font| font.as_dict().ok());
                    state.font = match font {
                        Some(font) => Some(self.font(font)?),
                        None => None,
                    };
                }
                // Show a string, or a list of strings and gaps.
                ("Tj", [shown]) => self.show(shown, &mut state)?,
                ("TJ", [Object::Array(parts)]) => {
                    parts.iter().try_for_each(|part| self.show(part, &mut state))?;
                }
                // Show a string on the next line.
                ("'" | "\"", [.., shown]) => {
                    state.next_line(0.0, -state.leading);
                    self.show(shown, &mut state)?;
                }
                ("Do", [name]) => self.draw_object(name, resources, &state, depth)?,
                // An inline image.
                ("BI", _) => self.extracted.has_images = true,
                _ => state.apply(&operator, &operands),
            }
        }
        Some(())
    }

    /// Draws an image, or a form: content that has its own stream.
    fn draw_object(
        &mut self,
        name: &Object,
        resources: Option<&'d Dictionary>,
        state: &State<'d>,
        depth: usize,
    ) -> Option<()> {
        let stream = self.resource(resources, b"XObject", name).and_then(|object| object.as_stream().ok());
        let Some(stream) = stream.filter(|_| depth < MAX_DEPTH) else {
            self.extracted.skip(Unread::Undecodable);
            return Some(());
        };
        if stream.dict.get(b"Subtype").and_then(Object::as_name).is_ok_and(|kind| kind == b"Image") {
            self.extracted.has_images = true;
            return Some(());
        }

        let mut state = state.clone();
        if let Ok(Object::Array(matrix)) = stream.dict.get(b"Matrix") {
            state.apply("cm", matrix);
        }
        let content = self.expand(stream)?;
        self.draw(&content, self.dictionary(&stream.dict, b"Resources").or(resources), state, depth + 1)
    }

    /// Shows a string, or moves the position by a number.
    fn show(&mut self, shown: &Object, state: &mut State<'d>) -> Option<()> {
        let Ok(codes) = shown.as_str() else {
            state.position = state.position.moved(-number(shown).unwrap_or(0.0) / 1_000.0 * state.size, 0.0);
            return Some(());
        };
        let Some((font, text)) = state.font.as_ref().and_then(|font| Some((font, font.text(codes)?))) else {
            self.extracted.skip(Unread::Undecodable);
            return Some(());
        };
        if text.contains(char::REPLACEMENT_CHARACTER) {
            self.extracted.skip(Unread::Undecodable);
        }

        let start = state.position.then(state.transformation);
        if let Some(separator) = self.separator(start, state) {
            let is_second_space = separator == ' ' && self.extracted.text.ends_with(' ');
            if !is_second_space {
                self.extracted.text.push(separator);
            }
        }
        self.is_end_vague = font.lacks_widths() && codes.len() > 2;
        state.is_at_line_start = false;
        let letters: String = text.chars().flat_map(without_ligature).collect();
        self.extracted.append(&letters, self.budget)?;

        let spacing: f32 = text.chars().map(|_| state.character_spacing).sum();
        state.position = state.position.moved(font.width(codes) * state.size + spacing, 0.0);
        self.end = Some(state.position.then(state.transformation));
        Some(())
    }

    /// The whitespace between the previous text and a text that begins at `start`, if there is any.
    fn separator(&self, start: Matrix, state: &State<'d>) -> Option<char> {
        let measured = self.end?.separator_before(start, state.size);
        // If the gap cannot be measured, text that is placed anew on the same line is most likely the next table cell.
        let is_next_cell =
            self.is_end_vague && state.is_at_line_start && matches!(measured, None | Some(' '));
        if is_next_cell { Some('\t') } else { measured }
    }

    /// Decompresses a stream, or the start of one that is too large. A damaged stream is treated as empty.
    fn expand(&mut self, stream: &Stream) -> Option<Vec<u8>> {
        let content = stream.get_plain_content_with_limit(MAX_STREAM_BYTES);
        self.budget.spend(STREAM_BYTES + content.as_ref().map_or(MAX_STREAM_BYTES, Vec::len))?;
        Some(match content {
            Ok(content) => content,
            Err(error) if is_over_limit(&error) => {
                self.extracted.skip(Unread::TooLarge);
                start_of(stream)
            }
            Err(_) => {
                self.extracted.skip(Unread::Undecodable);
                Vec::new()
            }
        })
    }

    fn font(&mut self, dictionary: &'d Dictionary) -> Option<Rc<Font<'d>>> {
        let address = std::ptr::from_ref(dictionary);
        if !self.fonts.contains_key(&address) {
            self.fonts.insert(address, Rc::new(Font::read(self.document, dictionary, self.budget)?));
        }
        self.fonts.get(&address).cloned()
    }

    fn resource(&self, resources: Option<&'d Dictionary>, kind: &[u8], name: &Object) -> Option<&'d Object> {
        self.dictionary(resources?, kind)?.get_deref(name.as_name().ok()?, self.document).ok()
    }

    fn dictionary(&self, parent: &'d Dictionary, name: &[u8]) -> Option<&'d Dictionary> {
        parent.get_deref(name, self.document).and_then(Object::as_dict).ok()
    }
}

impl State<'_> {
    const fn new() -> Self {
        Self {
            transformation: Matrix::IDENTITY,
            font: None,
            size: 1.0,
            leading: 0.0,
            character_spacing: 0.0,
            line: Matrix::IDENTITY,
            position: Matrix::IDENTITY,
            is_at_line_start: true,
        }
    }

    /// Applies an operator that has only numbers as operands.
    fn apply(&mut self, operator: &str, operands: &[Object]) {
        let numbers: Vec<f32> = operands.iter().filter_map(number).collect();
        let matrix = numbers[..].try_into().ok().map(Matrix);
        match (operator, &numbers[..], matrix) {
            ("cm", _, Some(matrix)) => self.transformation = matrix.then(self.transformation),
            ("Tm", _, Some(matrix)) => self.start_line(matrix),
            ("BT", ..) => self.start_line(Matrix::IDENTITY),
            ("Td", &[right, up], _) => self.next_line(right, up),
            ("TD", &[right, up], _) => {
                self.leading = -up;
                self.next_line(right, up);
            }
            ("T*", ..) => self.next_line(0.0, -self.leading),
            ("TL", &[leading], _) => self.leading = leading,
            ("Tc", &[spacing], _) => self.character_spacing = spacing,
            _ => {}
        }
    }

    fn next_line(&mut self, right: f32, up: f32) {
        self.start_line(self.line.moved(right, up));
    }

    const fn start_line(&mut self, line: Matrix) {
        self.line = line;
        self.position = line;
        self.is_at_line_start = true;
    }
}

#[expect(clippy::many_single_char_names, reason = "the standard's names")]
impl Matrix {
    const IDENTITY: Self = Self([1.0, 0.0, 0.0, 1.0, 0.0, 0.0]);

    /// This transformation, followed by `outer`.
    fn then(self, Self(outer): Self) -> Self {
        let [a, b, c, d, e, f] = self.0;
        let turn = |x: f32, y: f32| [x * outer[0] + y * outer[2], x * outer[1] + y * outer[3]];
        let [[a, b], [c, d], [e, f]] = [turn(a, b), turn(c, d), turn(e, f)];
        Self([a, b, c, d, e + outer[4], f + outer[5]])
    }

    fn moved(self, right: f32, up: f32) -> Self {
        Self([1.0, 0.0, 0.0, 1.0, right, up]).then(self)
    }

    /// What separates a glyph that ends here from the one at `next`, whose font has this size.
    fn separator_before(self, Self(next): Self, size: f32) -> Option<char> {
        let [a, b, _, _, e, f] = next;
        let x = e - self.0[4];
        let y = f - self.0[5];
        // The distances along the line and across it, as multiples of the font's size.
        let scale = (a * a + b * b) * size;
        let along = (x * a + y * b) / scale;
        let across = (y * a - x * b) / scale;

        if across.abs() > LINE_GAP {
            Some('\n')
        } else if along > COLUMN_GAP {
            Some('\t')
        } else {
            (!(-COLUMN_GAP..=WORD_GAP).contains(&along)).then_some(' ')
        }
    }
}

/// The first [`MAX_STREAM_BYTES`] of a stream that has the usual compression or none. Otherwise nothing.
fn start_of(stream: &Stream) -> Vec<u8> {
    let mut start = Vec::new();
    match stream.filters().unwrap_or_default()[..] {
        [] => start.extend(stream.content.iter().take(MAX_STREAM_BYTES)),
        [b"FlateDecode"] => {
            let decoder = ZlibDecoder::new(&stream.content[..]);
            let _may_be_damaged = decoder.take(MAX_STREAM_BYTES as u64).read_to_end(&mut start);
        }
        _ => {}
    }
    start
}

/// Expands a ligature to its letters. Typesetting also uses ligatures within an e-mail address or a key.
fn without_ligature(glyph: char) -> impl Iterator<Item = char> {
    let letters = match glyph {
        'ﬀ' => "ff",
        'ﬁ' => "fi",
        'ﬂ' => "fl",
        'ﬃ' => "ffi",
        'ﬄ' => "ffl",
        _ => "",
    };
    letters.chars().chain(letters.is_empty().then_some(glyph))
}
