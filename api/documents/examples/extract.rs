//! Prints the text that Guardrails see in the PDF and DOCX files that the arguments name.
#![expect(clippy::disallowed_methods, reason = "a tool that reads files")]

use tollgate_documents::{Budget, Extracted, extract};

fn main() -> std::io::Result<()> {
    for path in std::env::args().skip(1) {
        let Extracted { text, has_images, unread } = extract(&std::fs::read(&path)?, &mut Budget::default());
        println!("{path} (images: {has_images}, unread: {unread:?})\n{text}");
    }
    Ok(())
}
