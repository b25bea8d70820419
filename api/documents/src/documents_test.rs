//! Files that are built here, whole and damaged.

use std::io::{Cursor, Write as _};

use lopdf::{Document, Object, Stream, dictionary};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use zip::write::{SimpleFileOptions, ZipWriter};

use super::*;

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

fn archive(parts: &[(&str, &str)]) -> Vec<u8> {
    let mut writer = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, content) in parts {
        writer.start_file(*name, SimpleFileOptions::default()).unwrap();
        writer.write_all(content.as_bytes()).unwrap();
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

fn extracted(file: &[u8]) -> Extracted {
    extract(file, &mut Budget::default())
}

#[test]
fn a_pdf_gives_words_lines_cells_forms_and_fields() {
    let text = "ann@example.org wrote\nName\tSSN\nin a form\nPhone: 5552671\n".to_owned();
    assert_eq!(extracted(&sample_pdf()), Extracted { text, has_images: true, is_incomplete: false });
    assert_eq!(extracted(&["\u{feff}\n".as_bytes(), &sample_pdf()].concat()), extracted(&sample_pdf()));
}

#[test]
fn a_docx_gives_joined_runs_cells_and_links() {
    let text = "ann@example.org & Bo\nName \tSSN \n\n\n\n mailto:cy@example.org \n\n".to_owned();
    assert_eq!(extracted(&sample_docx()), Extracted { text, has_images: true, is_incomplete: false });
}

#[test]
fn what_is_not_read_is_reported() {
    let files = [
        ("a truncated file", b"%PDF-1.7".to_vec()),
        ("an unknown font", pdf("BT /G 10 Tf (a) Tj ET", "")),
        ("a form that contains itself", pdf("/X Do", "/X Do /X Do /X Do")),
        ("a stream that expands too far", pdf(&" ".repeat(5 << 20), "")),
        ("a spreadsheet", archive(&[("xl/workbook.xml", "")])),
        ("an embedded file", archive(&[("word/document.xml", ""), ("word/embeddings/a.xlsx", "")])),
    ];
    for (what, file) in files {
        assert!(extracted(&file).is_incomplete, "{what}");
    }
}

#[test]
fn the_files_of_one_body_share_a_budget() {
    let file = archive(&[("word/document.xml", &" ".repeat(600))]);
    let mut budget = Budget(1_000);
    assert_eq!([0; 3].map(|_| extract(&file, &mut budget).is_incomplete), [false, true, true]);
    assert!(extract(&sample_pdf(), &mut Budget(50)).is_incomplete);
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
