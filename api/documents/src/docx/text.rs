//! Extracts the text of one XML part of a DOCX file (ECMA-376, part 1, section 17).
//!
//! Word splits a text into runs (`r`) at any character, so the runs of a paragraph (`p`) are joined without a separator.
//! A detector misses a value that touches other text. So whatever stands between two runs in the XML, but not on the
//! page, is moved to the end of the part: text boxes, the instructions of fields, and the texts in attributes.
//!
//! Tabs separate the cells (`tc`) of a row (`tr`), so breaks within a cell become spaces.

use quick_xml::events::{BytesStart, Event};

/// Real documents nest a few dozen elements. A deeper part counts as damaged, because each level takes memory.
const MAX_DEPTH: usize = 1_024;
/// The elements whose text is skipped, because it is a position, a date, a count or a version.
#[rustfmt::skip]
const NUMBERS: [&str; 9] = [
    "posOffset", "pctWidth", "pctHeight", "created", "modified", "lastPrinted", "revision", "Application",
    "AppVersion",
];
/// The elements that are shown beside the line that has them, or instead of another element.
const FLOATING: [&str; 5] = ["drawing", "pict", "object", "rt", "Fallback"];

/// Which text of a part with tracked changes (17.13.5) is read. Hidden text counts as deleted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum View {
    /// All changes are accepted.
    Final,
    /// All changes are rejected.
    Original,
    /// Each change stands apart. Only this view has a text that was inserted and then deleted.
    Markup,
}

/// What a part has in one view.
#[derive(Default)]
pub(super) struct PartText {
    pub(super) text: String,
    /// Whether the views differ.
    pub(super) has_changes: bool,
    /// Whether the text ends early, because the XML is malformed.
    pub(super) is_damaged: bool,
}

/// An element that has not ended yet. It inherits its parent's values.
#[derive(Clone, Copy, Default)]
struct Scope {
    change: Change,
    is_in_cell: bool,
    is_in_paragraph_format: bool,
    /// Whether the text is a number or a field's instruction. This is not inherited.
    content: Content,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Change {
    is_inserted: bool,
    is_deleted: bool,
}

/// What the text directly within an element is.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Content {
    /// A piece of a paragraph.
    Run,
    /// A piece of a field's instruction, such as a link's address.
    Instruction,
    Number,
    /// A value of its own, such as a property of the document or a point of a chart.
    #[default]
    Value,
}

struct Reader {
    view: View,
    part: PartText,
    /// The text that follows the part's paragraphs.
    aside: String,
    /// The texts that floating elements have interrupted, outermost first.
    interrupted: Vec<String>,
    scope: Scope,
    parents: Vec<Scope>,
    /// The change that the latest text belongs to.
    last_change: Change,
    /// The change that the end of the current paragraph belongs to.
    paragraph_end: Change,
    /// Whether a [`Content::Value`] has text that still needs its line break.
    has_open_value: bool,
    /// The size of all texts so far.
    bytes: usize,
}

/// Reads `xml` up to its end, its first error, or the event at which the text reaches `max_bytes`.
pub(super) fn read(xml: &str, view: View, max_bytes: usize) -> PartText {
    let mut reader = Reader {
        view,
        part: PartText::default(),
        aside: String::new(),
        interrupted: Vec::new(),
        scope: Scope::default(),
        parents: Vec::new(),
        last_change: Change::default(),
        paragraph_end: Change::default(),
        has_open_value: false,
        bytes: 0,
    };
    let is_damaged = reader.read_events(xml, max_bytes).is_none();
    while !reader.interrupted.is_empty() {
        reader.end_floating();
    }
    PartText { text: reader.part.text + &reader.aside, is_damaged, ..reader.part }
}

/// The value of the attribute with this local name.
pub(super) fn attribute(element: &BytesStart<'_>, name: &str) -> Option<String> {
    let mut attributes = element.attributes();
    // The check for duplicates takes quadratic time.
    attributes.with_checks(false);
    let found = attributes.map_while(Result::ok).find(|one| one.key.local_name().as_ref() == name)?;
    Some(quick_xml::escape::unescape(&found.value).ok()?.into_owned())
}

impl Reader {
    fn read_events(&mut self, xml: &str, max_bytes: usize) -> Option<()> {
        let mut events = quick_xml::Reader::from_str(xml);
        events.config_mut().expand_empty_elements = true;
        while self.bytes < max_bytes {
            match events.read_event().ok()? {
                Event::Start(_) if self.parents.len() == MAX_DEPTH => return None,
                Event::Start(element) => self.start(&element),
                Event::End(element) => self.end(element.local_name().as_ref()),
                Event::Text(text) => self.add_content(&text.into_inner()),
                Event::CData(text) => self.add_content(&text.into_inner()),
                Event::GeneralRef(name) => {
                    self.add_content(&quick_xml::escape::unescape(&format!("&{};", name.into_inner())).ok()?);
                }
                Event::Eof => break,
                Event::Empty(_) | Event::Comment(_) | Event::Decl(_) | Event::PI(_) | Event::DocType(_) => {}
            }
        }
        Some(())
    }

    fn start(&mut self, element: &BytesStart<'_>) {
        let name = element.local_name();
        let name = name.as_ref();
        self.end_value();
        self.parents.push(self.scope);
        self.scope.content = content_of(name);
        self.add_attributes(element);

        match name {
            "ins" | "moveTo" => self.start_change(Change { is_inserted: true, ..self.scope.change }),
            "del" | "moveFrom" => self.start_change(Change { is_deleted: true, ..self.scope.change }),
            "vanish" if is_on(element) => self.hide_run(),
            "pPr" => self.scope.is_in_paragraph_format = true,
            "tc" => self.scope.is_in_cell = true,
            // A tab in a paragraph's format is a tab stop.
            "tab" if self.scope.is_in_paragraph_format => {}
            "tab" | "ptab" | "br" | "cr" if self.scope.is_in_cell => self.add_run(" "),
            "tab" | "ptab" => self.add_run("\t"),
            "br" | "cr" => self.add_run("\n"),
            "noBreakHyphen" => self.add_run("-"),
            "fldChar" => self.add_aside("\n"),
            _ if FLOATING.contains(&name) => {
                self.interrupted.push(std::mem::take(&mut self.part.text));
                self.scope.is_in_cell = false;
            }
            _ => {}
        }
    }

    fn end(&mut self, name: &str) {
        self.end_value();
        self.scope = self.parents.pop().unwrap_or_default();
        match name {
            "p" => {
                // Without its end, a paragraph continues in the next one.
                let end = std::mem::take(&mut self.paragraph_end);
                if self.shows(end) {
                    self.add(if self.scope.is_in_cell { " " } else { "\n" });
                }
            }
            "tc" => self.add("\t"),
            "tr" => {
                if self.part.text.ends_with('\t') {
                    self.part.text.pop();
                    self.bytes -= 1;
                }
                self.add("\n");
            }
            "tbl" => self.add("\n"),
            _ if FLOATING.contains(&name) => self.end_floating(),
            _ => {}
        }
    }

    fn start_change(&mut self, change: Change) {
        self.part.has_changes = true;
        self.scope.change = change;
        if self.scope.is_in_paragraph_format {
            self.paragraph_end.is_inserted |= change.is_inserted;
            self.paragraph_end.is_deleted |= change.is_deleted;
        }
    }

    /// Marks the run as deleted whose format (`rPr`) has the current element.
    fn hide_run(&mut self) {
        if let [.., run, _format] = &mut self.parents[..]
            && !self.scope.is_in_paragraph_format
        {
            run.change.is_deleted = true;
            self.part.has_changes = true;
        }
    }

    fn end_floating(&mut self) {
        let outer = self.interrupted.pop().unwrap_or_default();
        let floating = std::mem::replace(&mut self.part.text, outer);
        if !floating.is_empty() {
            self.bytes -= floating.len();
            self.add_aside("\n");
            self.add_aside(&floating);
        }
    }

    fn end_value(&mut self) {
        if std::mem::take(&mut self.has_open_value) {
            self.add("\n");
        }
    }

    fn add_content(&mut self, text: &str) {
        match self.scope.content {
            Content::Run => self.add_run(text),
            Content::Instruction if self.shows(self.scope.change) => self.add_aside(text),
            // White space between elements only indents the XML. So does the byte order mark before them.
            Content::Value
                if self.has_open_value || !text.trim_start_matches('\u{feff}').trim().is_empty() =>
            {
                self.has_open_value = true;
                self.add(text);
            }
            Content::Instruction | Content::Number | Content::Value => {}
        }
    }

    fn add_run(&mut self, text: &str) {
        let change = self.scope.change;
        if !self.shows(change) {
            return;
        }
        if self.view == View::Markup && change != self.last_change {
            self.add("\n");
        }
        self.last_change = change;
        self.add(text);
    }

    fn add_attributes(&mut self, element: &BytesStart<'_>) {
        for name in text_attributes(element) {
            if let Some(text) = attribute(element, name).filter(|text| !text.is_empty()) {
                self.add_aside(&format!(" {text} "));
            }
        }
    }

    fn add(&mut self, text: &str) {
        self.part.text.push_str(text);
        self.bytes += text.len();
    }

    fn add_aside(&mut self, text: &str) {
        self.aside.push_str(text);
        self.bytes += text.len();
    }

    const fn shows(&self, change: Change) -> bool {
        match self.view {
            View::Final => !change.is_deleted,
            View::Original => !change.is_inserted,
            View::Markup => true,
        }
    }
}

fn content_of(element: &str) -> Content {
    match element {
        "t" | "delText" => Content::Run,
        "instrText" | "delInstrText" => Content::Instruction,
        _ if NUMBERS.contains(&element) => Content::Number,
        _ => Content::Value,
    }
}

/// The names of the element's attributes that a reader can see.
fn text_attributes(element: &BytesStart<'_>) -> &'static [&'static str] {
    match element.local_name().as_ref() {
        // Links
        "Relationship" if attribute(element, "TargetMode").is_some() => &["Target"],
        "hyperlink" | "hlinkClick" => &["tooltip"],
        "fldSimple" => &["instr"],
        // The descriptions of images, and watermarks
        "docPr" | "cNvPr" => &["title", "descr"],
        "shape" => &["alt"],
        "textpath" => &["string"],
        // Form fields, variables, the captions of tables, and the labels of lists
        "listItem" => &["displayText", "value"],
        "tblCaption" | "tblDescription" | "listEntry" | "default" | "alias" | "helpText" | "statusText"
        | "docVar" | "lvlText" => &["val"],
        "comment" | "ins" | "del" | "moveFrom" | "moveTo" => &["author"],
        _ => &[],
    }
}

/// Whether a property that can be switched off is on (17.17.4).
fn is_on(element: &BytesStart<'_>) -> bool {
    !matches!(attribute(element, "val").as_deref(), Some("0" | "false" | "off"))
}
