//! Counts the pages of a PDF without parsing its structure. A revised page counts twice, which only raises the bound.
//!
//! A page is a dictionary with `/Type /Page`. Since PDF 1.5 it may be inside a compressed object stream (ISO 32000-1,
//! sections 7.7.3.3 and 7.5.7).

use memchr::memmem;
use miniz_oxide::inflate::decompress_to_vec_zlib_with_limit;

/// Limits on the object streams of one file: their number, and their total size after decompression.
const MAX_OBJECT_STREAMS: usize = 2_000;
const MAX_INFLATED_BYTES: usize = 32 << 20;

/// Returns `None` if the pages cannot be counted, for example in an encrypted file.
pub(super) fn pages(file: &[u8]) -> Option<u64> {
    let mut pages = page_objects(file);
    let mut remaining_bytes = MAX_INFLATED_BYTES;
    for (index, at) in memmem::find_iter(file, b"/ObjStm").enumerate() {
        if index >= MAX_OBJECT_STREAMS {
            return None;
        }
        let rest = &file[at..];
        let keyword = memmem::find(&rest[..rest.len().min(1_024)], b"stream")?;
        let compressed = rest[keyword + "stream".len()..].trim_ascii_start();
        let objects = decompress_to_vec_zlib_with_limit(compressed, remaining_bytes).ok()?;
        remaining_bytes -= objects.len();
        pages += page_objects(&objects);
    }
    (pages > 0).then_some(pages)
}

/// Counts the occurrences of `/Type /Page`, but not those of `/Type /Pages`.
fn page_objects(objects: &[u8]) -> u64 {
    let is_page = |at: &usize| {
        let is_whole_name = !objects.get(at + "/Page".len()).is_some_and(u8::is_ascii_alphanumeric);
        is_whole_name && objects[..*at].trim_ascii_end().ends_with(b"/Type")
    };
    memmem::find_iter(objects, b"/Page").filter(is_page).count() as u64
}

#[cfg(test)]
mod tests {
    use miniz_oxide::deflate::compress_to_vec_zlib;

    use super::*;

    fn object_stream(objects: &[u8]) -> Vec<u8> {
        [
            &b"5 0 obj<</Type/ObjStm/Filter/FlateDecode>>stream\r\n"[..],
            &compress_to_vec_zlib(objects, 1),
            b"\nendstream",
        ]
        .concat()
    }

    #[test]
    fn counts_plain_and_compressed_pages() {
        let two = b"<</Type/Pages/Count 2>> <</Type/Page>> <</Type\n /Page /Parent 1 0 R>>";
        #[rustfmt::skip]
        let rows = [
            (two.to_vec(),                                          Some(2), "the tree's root is not a page"),
            ([&two[..], &object_stream(two)].concat(),              Some(4), "in an object stream"),
            (b"<</Type/Catalog/PageMode/Page>>".to_vec(),           None,    "no page found"),
            ([&two[..], b"<</Type/ObjStm>>stream\nxyz"].concat(),   None,    "an encrypted stream may hide pages"),
            (object_stream(&vec![b' '; MAX_INFLATED_BYTES + 1]),    None,    "a decompression bomb"),
        ];
        for (file, expected, why) in rows {
            assert_eq!(pages(&file), expected, "{why}");
        }
    }
}
