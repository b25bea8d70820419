//! Files from LibreOffice and Chromium (see `testdata/make`), and files that are built here, whole and damaged.

use std::io::{Cursor, Read as _, Write as _};

use lopdf::{Document, Object, Stream, dictionary};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use zip::write::{SimpleFileOptions, ZipWriter};

use super::*;

const FORM_DOCX: &[u8] = include_bytes!("../testdata/form.docx");
const FORM_PDF: &[u8] = include_bytes!("../testdata/form.pdf");
const NARROW_PDF: &[u8] = include_bytes!("../testdata/narrow.pdf");
const REPORT_PDF_GZ: &[u8] = include_bytes!("../testdata/report.pdf.gz");
const TOO_LARGE: Option<Unread> = Some(Unread::TooLarge);

/// A file with one page. It can use the font `F`, the image `I`, and the form `X`, which has the content `form`.
fn pdf(page: &str, form: &str) -> Vec<u8> {
    let mut document = Document::with_version("1.5");
    let mut stream = |dictionary, content: &str| {
        let mut stream = Stream::new(dictionary, content.into());
        stream.compress().unwrap();
        document.add_object(stream)
    };
    let contents = stream(dictionary! {}, page);
    let objects = dictionary! {
        "X" => stream(dictionary! {"Subtype" => "Form"}, form),
        "I" => stream(dictionary! {"Subtype" => "Image"}, ""),
    };
    let font = dictionary! {"Type" => "Font", "Subtype" => "Type1", "BaseFont" => "Helvetica"};
    let field =
        dictionary! {"T" => Object::string_literal("Phone"), "V" => Object::string_literal("5552671")};
    let pages = document.new_object_id();
    let page = dictionary! {"Type" => "Page", "Parent" => pages, "Contents" => contents, "Annots" => vec![field.into()]};
    let kids = vec![document.add_object(page).into()];
    let resources = dictionary! {"Font" => dictionary! {"F" => font}, "XObject" => objects};
    let tree = dictionary! {"Type" => "Pages", "Kids" => kids, "Count" => 1, "Resources" => resources};
    document.objects.insert(pages, tree.into());
    let catalog = document.add_object(dictionary! {"Type" => "Catalog", "Pages" => pages});
    document.trailer.set("Root", catalog);

    let mut file = Vec::new();
    document.save_modern(&mut file).unwrap();
    file
}

fn archive(parts: &[(&str, impl AsRef<[u8]>)]) -> Vec<u8> {
    let mut writer = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in parts {
        writer.start_file(*name, SimpleFileOptions::default()).unwrap();
        writer.write_all(content.as_ref()).unwrap();
    }
    writer.finish().unwrap().into_inner()
}

fn sample_pdf() -> Vec<u8> {
    let page = "BT /F 10 Tf [(ann@exa) 15 (mple.org) -300 (wrote)] TJ 0 -12 Td (Name) Tj 21 0 Td (SSN) Tj ET /X Do /I Do";
    pdf(page, "BT /F 10 Tf 0 -50 Td (in a form) Tj ET")
}

fn sample_docx() -> Vec<u8> {
    let run = |text: &str| format!("<w:r><w:rPr><w:b/></w:rPr><w:t>{text}</w:t></w:r>");
    let cell = |text: &str| format!("<w:tc><w:p>{}</w:p></w:tc>", run(text));
    let body = format!(
        "<w:body><w:p>{}{}</w:p><w:tbl><w:tr>{}{}</w:tr></w:tbl></w:body>",
        run("ann@exa"),
        run("mple.org &amp; &#66;o"),
        cell("Name"),
        cell("SSN")
    );
    let links = r#"<Relationships><Relationship Target="mailto:cy@example.org" TargetMode="External"/></Relationships>"#;
    archive(&[
        ("word/_rels/document.xml.rels", links),
        ("word/document.xml", &body),
        ("word/media/a.png", ""),
    ])
}

/// A DOCX file with none of the usual names. Its main part is empty, and it has one more part.
fn package(name: &str, content_type: &str, content: &[u8]) -> Vec<u8> {
    let main_type = "application/vnd.openxmlformats-officedocument.wordprocessingml.document.main+xml";
    let types = format!(
        r#"<Types><Override PartName="/Main" ContentType="{main_type}"/>
        <Override PartName="{name}" ContentType="{content_type}"/></Types>"#
    );
    let main = r#"<Relationships><Relationship Target="/main"
        Type="http://purl.oclc.org/ooxml/officeDocument/relationships/officeDocument"/></Relationships>"#;
    archive(&[
        ("[Content_Types].xml", types.as_bytes()),
        ("_rels/.rels", main.as_bytes()),
        ("MAIN", b"<w:document/>"),
        (&name[1..], content),
    ])
}

fn expanding(expanded_bytes: usize) -> Budget {
    Budget { expanded_bytes, ..Budget::default() }
}

/// Whether `text` has `value` with no letter or digit next to it, as the detectors need.
fn has_value(text: &str, value: &str) -> bool {
    text.split(|c: char| !c.is_alphanumeric() && c != '-').any(|word| word == value)
}

/// Those of the test files' numbered SSNs that `text` lacks.
fn missing(text: &str, places: impl IntoIterator<Item = u32>) -> Vec<u32> {
    places.into_iter().filter(|place| !has_value(text, &format!("536-90-43{place:02}"))).collect()
}

fn extracted(file: &[u8]) -> Extracted {
    extract(file, &mut Budget::default())
}

#[test]
fn a_pdf_gives_words_lines_cells_forms_and_fields() {
    let text = "ann@example.org wrote\nName\tSSN\nin a form\nPhone: 5552671\n".to_owned();
    assert_eq!(extracted(&sample_pdf()), Extracted { text, has_images: true, unread: None });
    assert_eq!(extracted(&["\u{feff}\n".as_bytes(), &sample_pdf()].concat()), extracted(&sample_pdf()));
}

#[test]
fn a_docx_gives_joined_runs_cells_and_links() {
    let text = "ann@example.org & Bo\nName \tSSN \n\n\n\n mailto:cy@example.org \n\n".to_owned();
    assert_eq!(extracted(&sample_docx()), Extracted { text, has_images: true, unread: None });
}

#[test]
fn every_visible_place_of_a_form_is_read() {
    let Extracted { text, has_images, unread } = extracted(FORM_DOCX);
    assert_eq!((missing(&text, 1..=20), has_images, unread), (vec![], false, None), "{text}");

    // The printed form has no hidden text, comments or choices, and it shows a change next to what it replaces.
    let Extracted { text, unread, .. } = extracted(FORM_PDF);
    assert_eq!((missing(&text, [1, 3, 4, 5, 10, 13, 14, 15, 17, 18, 20]), unread), (vec![], None), "{text}");
}

#[test]
fn a_printed_report_with_tables_is_read_to_its_end() {
    let mut report = Vec::new();
    flate2::read::GzDecoder::new(REPORT_PDF_GZ).read_to_end(&mut report).unwrap();
    let Extracted { text, unread, .. } = extracted(&report);
    assert_eq!((missing(&text, 1..=2), unread), (vec![], None));
}

#[test]
fn a_value_that_wraps_in_a_narrow_column_is_whole() {
    let Extracted { text, unread, .. } = extracted(NARROW_PDF);
    assert!(text.contains("536-\n90-\n4302"), "{text}");
    assert_eq!((missing(&text, 1..=3), unread), (vec![], None), "{text}");
}

#[test]
fn a_part_is_found_by_its_type_and_read_in_any_encoding() {
    let header_type = "application/vnd.openxmlformats-officedocument.wordprocessingml.header+xml";
    let xml = "\u{feff}<w:hdr><w:p><w:r><w:t>536-90-4301</w:t></w:r></w:p></w:hdr>";
    let little: Vec<u8> = xml.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let big: Vec<u8> = xml.encode_utf16().flat_map(u16::to_be_bytes).collect();
    for name in ["/header", "/word/styles2.xml", "/word/media/a.png"] {
        for content in [xml.as_bytes(), &little, &big] {
            let Extracted { text, unread, .. } = extracted(&package(name, header_type, content));
            assert_eq!((text.trim(), unread), ("536-90-4301", None), "{name}");
        }
    }
    assert!(extracted(&package("/logo", "image/png", b"")).has_images);
}

/// A value is cut into runs at random, and other text is put between them and next to them.
#[test]
fn a_value_is_whole_whatever_stands_between_its_runs() {
    const VALUE: &str = "536-90-4399";
    let run = |text: &str| format!("<w:r><w:t>{text}</w:t></w:r>");
    let other = run("7");
    for seed in 0..300 {
        let mut rng = StdRng::seed_from_u64(seed);
        // The value is either in the final text or in the original one.
        let (own, opposite) = if rng.random() { ("ins", "del") } else { ("del", "ins") };
        let interruptions = [
            format!("<w:{opposite}>{other}</w:{opposite}>"),
            format!("<w:ins><w:del>{other}</w:del></w:ins>"),
            format!("<w:pPr><w:rPr><w:{opposite}/></w:rPr></w:pPr></w:p><w:p>"),
            format!("<w:r><w:drawing><w:txbxContent><w:p>{other}</w:p></w:txbxContent></w:drawing></w:r>"),
            "<w:r><w:fldChar/><w:instrText>7</w:instrText><w:fldChar/></w:r>".to_owned(),
            "\n  ".to_owned(),
        ];
        let mut xml = "<w:p>".to_owned();
        for character in VALUE.chars() {
            xml += &interruptions[rng.random_range(0..interruptions.len())];
            let piece = run(&character.to_string());
            let tracked = format!("<w:{own}>{piece}</w:{own}>");
            xml += if rng.random() { &tracked } else { &piece };
        }
        xml += "</w:p>";
        let text = extracted(&archive(&[("word/document.xml", &xml)])).text;
        assert!(has_value(&text, VALUE), "seed {seed}: {text}");
    }
}

#[test]
fn what_comes_before_a_limit_is_read() {
    let filler = "<w:p><w:r><w:t>more</w:t></w:r></w:p>".repeat(100);
    let docx = archive(&[("word/document.xml", format!("<w:p><w:r><w:t>first</w:t></w:r></w:p>{filler}"))]);
    let page = |rest: &str| pdf(&format!("BT /F 10 Tf (first) Tj 0 -12 Td {rest} ET"), "");
    let little_text = Budget { text_bytes: 100, ..Budget::default() };
    let rows = [
        ("a long part", docx.clone(), expanding(1_000)),
        ("much text in a part", docx, little_text),
        ("much text on a page", page(&"(more) Tj ".repeat(100)), little_text),
        ("a long stream", page(&" ".repeat(5 << 20)), Budget::default()),
    ];
    for (what, file, mut budget) in rows {
        let max_bytes = budget.text_bytes + 2;
        let Extracted { text, unread, .. } = extract(&file, &mut budget);
        assert!(text.starts_with("first") && text.len() <= max_bytes, "{what}: {text}");
        assert_eq!(unread, TOO_LARGE, "{what}");
    }
}

#[test]
fn a_damaged_part_does_not_hide_the_others() {
    let file = archive(&[("word/document.xml", "<w:t>one</w:p>"), ("word/header1.xml", "<w:t>two</w:t>")]);
    let Extracted { text, unread, .. } = extracted(&file);
    assert_eq!((text.as_str(), unread), ("one\n\ntwo\n\n", Some(Unread::Undecodable)));
}

#[test]
fn what_is_not_read_is_reported() {
    let files = [
        ("a truncated file", b"%PDF-1.7".to_vec()),
        ("an unknown font", pdf("BT /G 10 Tf (a) Tj ET", "")),
        ("a form that contains itself", pdf("/X Do", "/X Do /X Do /X Do")),
        ("a stream that expands too far", pdf(&" ".repeat(5 << 20), "")),
        ("an imported page", package("/page.htm", "text/html", b"<p>Hi</p>")),
        ("a spreadsheet", archive(&[("xl/workbook.xml", "")])),
        ("an embedded file", archive(&[("word/document.xml", ""), ("word/embeddings/a.xlsx", "")])),
    ];
    for (what, file) in files {
        assert!(extracted(&file).unread.is_some(), "{what}");
    }
}

#[test]
fn the_files_of_one_body_share_a_budget() {
    let file = archive(&[("word/document.xml", &" ".repeat(600))]);
    let mut budget = expanding(1_000);
    assert_eq!([0; 3].map(|_| extract(&file, &mut budget).unread), [None, TOO_LARGE, TOO_LARGE]);
    assert_eq!(extract(&sample_pdf(), &mut expanding(50)).unread, TOO_LARGE);
}

#[test]
fn a_damaged_file_gives_a_bounded_result() {
    for seed in 0..300 {
        let mut rng = StdRng::seed_from_u64(seed);
        for mut file in [sample_pdf(), sample_docx()] {
            for _ in 0..rng.random_range(1..4) {
                let at = rng.random_range(0..file.len());
                file[at] = rng.random();
            }
            assert!(extracted(&file).text.len() < 10_000, "seed {seed}");
        }
    }
}
