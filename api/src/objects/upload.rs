//! Reads the start of a file upload's form (RFC 7578), up to the file's content. The rest is forwarded as it arrives.
//!
//! That start is the *head*. The gateway reads it to learn the `model` field, which selects the backend, and to add a
//! prefix to the file's name, which marks the file's owner.

use std::ops::Range;

use memchr::memmem;
use percent_encoding::percent_encode_byte;

use crate::error::Malformed;
use crate::form::{MAX_BOUNDARY_BYTES, disposition};

/// The max size of the fields that precede the file.
pub const MAX_HEAD_BYTES: usize = 64 * 1024;
/// The header of a file whose type is unknown (RFC 7578, section 4.4).
pub const FILE_TYPE_HEADER: &str = "Content-Type: application/octet-stream";
const HEADERS_END: &[u8] = b"\r\n\r\n";

/// The start of a form, without its `model` field, which only the gateway reads.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Head {
    /// The model whose backend should store the file.
    pub model: Option<String>,
    /// The form as received so far, to be forwarded.
    bytes: Vec<u8>,
    /// The offset in `bytes` of the file name's first byte.
    name_at: usize,
    /// The offset in `bytes` at which the file's headers end. Set only if they have no content type.
    missing_type_at: Option<usize>,
}

/// Reads a [`Head`] from chunks. No byte is searched again, so small chunks cost no more than large ones.
pub struct HeadReader {
    /// The bytes that end a field's content: CRLF, `--` and the boundary.
    delimiter: String,
    received: Vec<u8>,
    /// The offset in `received` of the current field's boundary.
    field_start: usize,
    /// The end of the current field's headers, once they have arrived.
    headers_end: Option<usize>,
    /// The offset at which the current search continues.
    searched: usize,
    /// The result so far.
    head: Head,
}

impl HeadReader {
    /// Fails unless the content type is that of a form.
    pub fn new(content_type: &str) -> Result<Self, Malformed> {
        let delimiter = format!("\r\n--{}", boundary(content_type)?);
        Ok(Self {
            delimiter,
            received: Vec::new(),
            field_start: 0,
            headers_end: None,
            searched: 0,
            head: Head::default(),
        })
    }

    /// Adds a chunk. Returns the head, with all bytes so far, once the file's headers have arrived.
    pub fn push(&mut self, chunk: &[u8]) -> Result<Option<Head>, Malformed> {
        self.received.extend_from_slice(chunk);
        // Matches alternate between the end of a field's headers and the end of its content. `headers_end` is set in
        // between.
        while let Some(found) = self.search() {
            if let Some(headers_end) = self.headers_end.take() {
                self.end_text_field(headers_end, found.start);
                continue;
            }
            let (headers, rest) = self.received[self.field_start..].split_at(found.start - self.field_start);
            let is_file = self.head.push_file(headers, rest)?;
            if is_file {
                return Ok(Some(std::mem::take(&mut self.head)));
            }
            self.headers_end = Some(found.start);
            self.searched = found.end;
        }
        if self.received.len() > MAX_HEAD_BYTES {
            let message = format!("no file starts in the form's first {MAX_HEAD_BYTES} bytes");
            return Err(Malformed::at("file", message));
        }
        Ok(None)
    }

    /// Handles a complete field that precedes the file. The `model` field is taken out, and any other is forwarded.
    fn end_text_field(&mut self, headers_end: usize, content_end: usize) {
        let headers =
            String::from_utf8_lossy(&self.received[self.field_start..headers_end]).to_ascii_lowercase();
        let is_model = |parameter: &str| matches!(parameter.trim(), "name=\"model\"" | "name=model");
        // The next field starts at its boundary, after the delimiter's CRLF.
        let next_start = content_end + 2;
        if headers.split([';', '\n']).any(is_model) {
            let content = &self.received[headers_end + HEADERS_END.len()..content_end];
            self.head.model = Some(String::from_utf8_lossy(content).into_owned());
        } else {
            self.head.bytes.extend_from_slice(&self.received[self.field_start..next_start]);
        }
        self.field_start = next_start;
        self.searched = next_start;
    }

    /// Finds the end of the current field's headers, or else of its content.
    fn search(&mut self) -> Option<Range<usize>> {
        let needle = if self.headers_end.is_some() { self.delimiter.as_bytes() } else { HEADERS_END };
        let found = memmem::find(&self.received[self.searched..], needle).map(|at| self.searched + at);
        // The last bytes may be the start of a match that the next chunk completes. After a match, the caller sets
        // `searched` itself.
        self.searched = self.searched.max(self.received.len().saturating_sub(needle.len()));
        found.map(|start| start..start + needle.len())
    }
}

impl Head {
    /// Appends a field's headers and what follows them, if the field is a file. Returns whether it is one.
    fn push_file(&mut self, headers: &[u8], rest: &[u8]) -> Result<bool, Malformed> {
        // A field is a file if its headers have a file name. `filename*` is the encoded form of one (RFC 8187).
        let (headers, name_at) = if value_offset(headers, b"filename*").is_some() {
            with_plain_name(headers)
                .map_err(|expected| Malformed::at("file", format!("the file's headers: {expected}")))?
        } else if let Some(name_at) = value_offset(headers, b"filename=") {
            (headers.to_vec(), name_at)
        } else {
            return Ok(false);
        };
        self.name_at = self.bytes.len() + name_at;
        let has_type = value_offset(&headers, b"\r\ncontent-type:").is_some();
        self.bytes.extend(headers);
        self.missing_type_at = (!has_type).then_some(self.bytes.len());
        self.bytes.extend_from_slice(rest);
        Ok(true)
    }

    /// Gives the file a content type if it has none. Azure refuses it otherwise (Azure/azure-sdk-for-net#44710).
    pub fn add_content_type(&mut self) {
        if let Some(at) = self.missing_type_at.take() {
            self.bytes.splice(at..at, format!("\r\n{FILE_TYPE_HEADER}").bytes());
        }
    }

    /// Returns the bytes to send, with `prefix` before the file's name.
    pub fn with_name_prefix(mut self, prefix: &str) -> Vec<u8> {
        self.bytes.splice(self.name_at..self.name_at, prefix.bytes());
        self.bytes
    }
}

/// Rewrites a file's headers so that its name is only in `filename`. Returns them with that name's offset.
///
/// Clients on .NET send `filename*` too. A provider would prefer it, and so lose the prefix that `with_name_prefix`
/// adds to `filename` to mark the file's owner.
fn with_plain_name(headers: &[u8]) -> Result<(Vec<u8>, usize), String> {
    let disposition::Disposition { name, file_name, .. } = disposition::read(headers)?;
    let file_name = file_name.ok_or("expected a `filename`, or a `filename*` in UTF-8")?;
    let mut lines = Vec::new();
    let mut name_at = 0;
    for line in String::from_utf8_lossy(headers).split("\r\n") {
        let header = line.split(':').next().unwrap_or_default();
        if header.trim().eq_ignore_ascii_case("content-disposition") {
            let start = format!("Content-Disposition: form-data; name=\"{}\"; filename=\"", escape(&name));
            // Each earlier line is followed by two bytes of CRLF.
            name_at = lines.iter().map(|line: &String| line.len() + 2).sum::<usize>() + start.len();
            lines.push(format!("{start}{}\"", escape(&file_name)));
        } else {
            lines.push(line.to_owned());
        }
    }
    Ok((lines.join("\r\n").into_bytes(), name_at))
}

/// Percent-encodes what could end a quoted value or its line, as browsers do.
fn escape(text: &str) -> String {
    let mut escaped = String::new();
    for character in text.chars() {
        match u8::try_from(character) {
            Ok(byte @ (..b' ' | b'"' | b'\\')) => escaped.push_str(percent_encode_byte(byte)),
            Ok(_) | Err(_) => escaped.push(character),
        }
    }
    escaped
}

fn boundary(content_type: &str) -> Result<&str, Malformed> {
    let expected = || Malformed::new("the body must be a form: expected multipart/form-data with a boundary");
    if !crate::form::is_form(content_type) {
        return Err(expected());
    }
    let at = value_offset(content_type.as_bytes(), b"boundary=").ok_or_else(expected)?;
    let boundary = content_type[at..].split([';', '"']).next().unwrap_or_default().trim();
    if boundary.is_empty() || boundary.len() > MAX_BOUNDARY_BYTES {
        return Err(expected());
    }
    Ok(boundary)
}

/// The offset of a header parameter's value, after its opening quote if it has one.
fn value_offset(header: &[u8], parameter: &[u8]) -> Option<usize> {
    let at = memmem::find(&header.to_ascii_lowercase(), parameter)? + parameter.len();
    Some(at + usize::from(header.get(at) == Some(&b'"')))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TYPE: &str = "multipart/form-data; boundary=\"b\"";
    const PURPOSE: &str = "--b\r\nContent-Disposition: form-data; name=\"purpose\"\r\n\r\nfilename=x\r\n";
    const MODEL: &str = "--b\r\ncontent-disposition: form-data; name=model\r\n\r\ngpt\r\n";

    fn file(name: &str) -> String {
        format!("--b\r\nContent-Disposition: form-data; name=\"file\"; filename={name}\r\n\r\n")
    }

    /// Reads `form` in chunks of `size` bytes. The bytes that the reader did not need are appended to the head.
    fn read(content_type: &str, form: &[u8], size: usize) -> Result<Option<Head>, Malformed> {
        let mut reader = HeadReader::new(content_type)?;
        let mut chunks = form.chunks(size);
        while let Some(chunk) = chunks.next() {
            if let Some(mut head) = reader.push(chunk)? {
                head.bytes.extend(chunks.flatten());
                return Ok(Some(head));
            }
        }
        Ok(None)
    }

    #[test]
    fn the_result_does_not_depend_on_where_the_bytes_are_split() {
        #[rustfmt::skip]
        let names = [
            ("\"ä.pdf\"",                                          "\"p-ä.pdf\""),
            ("a.pdf",                                              "p-a.pdf"),
            ("a.pdf; filename*=utf-8''b.pdf",                      "\"p-b.pdf\""),    // .NET names a file twice
            ("\"=?utf-8?B?w6Q=?=\"; FILENAME*=UTF-8'de'%C3%A4",    "\"p-ä\""),
            ("a.pdf; filename*=latin1''%E4",                       "\"p-a.pdf\""),
            ("a; filename*=utf-8''%22%0D%0A%5C; filename*0=b",     "\"p-%22%0D%0A%5C\""), // stays one value
        ];
        for (name, prefixed) in names {
            for fields in [[PURPOSE, MODEL], [MODEL, PURPOSE]] {
                let head = fields.concat() + &file(name);
                let form = [head.as_bytes(), b"text\r\n--b--\r\n"].concat();
                for (length, size) in
                    (0..form.len()).flat_map(|length| [1, 7, 999].map(|size| (length, size)))
                {
                    let read = read(TYPE, &form[..length], size).unwrap();
                    assert_eq!(read.is_some(), length >= head.len());
                    let Some(read) = read else { continue };
                    assert_eq!(read.model.as_deref(), Some("gpt"));
                    let sent = [&read.with_name_prefix("p-"), &form[length..]].concat();
                    assert_eq!(sent, [PURPOSE, &file(prefixed), "text\r\n--b--\r\n"].concat().as_bytes());
                }
            }
        }
    }

    #[test]
    fn what_is_not_an_upload_is_refused() {
        assert!(read("application/json", b"{}", 1).is_err());
        assert!(read(TYPE, PURPOSE.repeat(2_000).as_bytes(), 1).is_err());
        assert!(read(TYPE, file("a").replace("filename=", "filename*=").as_bytes(), 1).is_err());
    }
}
