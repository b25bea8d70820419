//! Says what the parts of a DOCX file are, by the Open Packaging Conventions (ECMA-376, part 2).
//!
//! A part's name means nothing. `_rels/.rels` names the main part, and `[Content_Types].xml` gives each part's type.
//! Word's usual names decide only where those two are silent.

use std::collections::HashMap;

use quick_xml::events::{BytesStart, Event};

use super::text::attribute;

pub(super) const CONTENT_TYPES: &str = "[content_types].xml";
pub(super) const RELATIONSHIPS: &str = "_rels/.rels";
const USUAL_MAIN_PART: &str = "word/document.xml";
/// A package has at most one type for each part. Further entries are ignored, so that they take no memory.
const MAX_ENTRIES: usize = 2 * super::MAX_PARTS;

/// How a part is read.
pub(super) enum PartKind {
    Xml,
    /// Text, HTML or RTF that Word shows within the document (`altChunk`).
    Imported,
    Image,
    /// An embedded file or a macro.
    Binary,
    /// A font, printer settings, a preview of the first page, or the package's own structure.
    WithoutContent,
}

/// The structure of a package. All names and types are in lowercase.
#[derive(Default)]
pub(super) struct Package {
    types_by_name: HashMap<String, String>,
    types_by_extension: HashMap<String, String>,
    main_part: Option<String>,
    thumbnail: Option<String>,
}

impl Package {
    /// Reads the parts [`CONTENT_TYPES`] and [`RELATIONSHIPS`]. A missing one is empty.
    pub(super) fn parse(content_types: &str, relationships: &str) -> Self {
        let mut package = Self::default();
        for element in elements(content_types).chain(elements(relationships)) {
            let value = |name: &str| normalized(attribute(&element, name).unwrap_or_default().as_bytes());
            match element.local_name().as_ref() {
                "Default" => {
                    package.types_by_extension.insert(value("Extension"), value("ContentType"));
                }
                "Override" => {
                    package.types_by_name.insert(value("PartName"), value("ContentType"));
                }
                // The transitional and the strict schema have different URIs with the same ending.
                "Relationship" if value("Type").ends_with("/officedocument") => {
                    package.main_part = Some(value("Target"));
                }
                "Relationship" if value("Type").ends_with("/thumbnail") => {
                    package.thumbnail = Some(value("Target"));
                }
                _ => {}
            }
        }
        package
    }

    /// The name of the part with the body. `None` for a package of another program, such as a spreadsheet.
    pub(super) fn main_part(&self) -> Option<&str> {
        let name = self.main_part.as_deref().unwrap_or(USUAL_MAIN_PART);
        let content_type = self.content_type(name);
        let has_words_type = content_type.contains("wordprocessingml") || content_type.contains("ms-word");
        (has_words_type || name == USUAL_MAIN_PART).then_some(name)
    }

    pub(super) fn kind(&self, name: &str) -> PartKind {
        // Folders, the list of types, and the gaps that Word leaves in an archive are not parts.
        if name.ends_with('/') || name == CONTENT_TYPES || name.starts_with("[trash]/") {
            return PartKind::WithoutContent;
        }
        let content_type = self.content_type(name);
        let has_type = |endings: &[&str]| endings.iter().any(|ending| content_type.ends_with(ending));
        if has_type(&["/plain", "/html", "/xhtml+xml", "/rtf", "/rfc822"]) {
            PartKind::Imported
        } else if content_type.starts_with("image/") {
            if self.thumbnail.as_deref() == Some(name) { PartKind::WithoutContent } else { PartKind::Image }
        } else if has_type(&["+xml", "/xml"]) || ["xml", "rels"].contains(&extension(name)) {
            PartKind::Xml
        } else if has_type(&[
            "obfuscatedfont",
            "x-font-ttf",
            "x-fontdata",
            "printersettings",
            "signature-origin",
        ]) {
            PartKind::WithoutContent
        } else if name.starts_with("word/media/") {
            PartKind::Image
        } else {
            PartKind::Binary
        }
    }

    /// Empty if the part has no type.
    fn content_type(&self, name: &str) -> &str {
        let by_name = self.types_by_name.get(name);
        by_name.or_else(|| self.types_by_extension.get(extension(name))).map_or("", String::as_str)
    }
}

/// The form in which names are compared: relative to the root, and without regard to ASCII case.
pub(super) fn normalized(name: &[u8]) -> String {
    let name = String::from_utf8_lossy(name).to_ascii_lowercase();
    name.trim_start_matches("./").trim_start_matches('/').to_owned()
}

fn extension(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or_default()
}

/// The elements of `xml`, up to the first error.
fn elements(xml: &str) -> impl Iterator<Item = BytesStart<'_>> {
    let mut reader = quick_xml::Reader::from_str(xml);
    let events = std::iter::from_fn(move || reader.read_event().ok().filter(|event| *event != Event::Eof));
    let element =
        |event| if let Event::Start(start) | Event::Empty(start) = event { Some(start) } else { None };
    events.filter_map(element).take(MAX_ENTRIES)
}
