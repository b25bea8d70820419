//! Reads the start of an upload's form (RFC 7578), up to the file's content. The rest is forwarded as it arrives.

use memchr::memmem;

use crate::error::Malformed;

/// The max size of the fields that precede the file.
pub const MAX_HEAD_BYTES: usize = 64 * 1024;

/// The start of a form, without its `model` field, which only the gateway reads.
#[derive(Debug, PartialEq, Eq)]
pub struct Head {
    /// The model whose backend should store the file.
    pub model: Option<String>,
    bytes: Vec<u8>,
    /// The offset of the file name's first byte.
    name_at: usize,
}

impl Head {
    /// Reads the bytes that have arrived so far. Returns `None` if they do not contain the file's headers yet.
    pub fn read(content_type: &str, received: &[u8]) -> Result<Option<Self>, Malformed> {
        let delimiter = format!("\r\n--{}", boundary(content_type)?);
        let (mut model, mut bytes, mut rest) = (None, Vec::new(), received);
        while let Some(headers_end) = memmem::find(rest, b"\r\n\r\n") {
            let headers = String::from_utf8_lossy(&rest[..headers_end]).to_ascii_lowercase();
            if headers.contains("filename*") {
                return Err(Malformed::at("file", "send the file's name as `filename`, not `filename*`"));
            }
            if let Some(at) = value_offset(&rest[..headers_end], b"filename=") {
                let name_at = bytes.len() + at;
                bytes.extend_from_slice(rest);
                return Ok(Some(Self { model, bytes, name_at }));
            }
            let content = &rest[headers_end + 4..];
            let Some(length) = memmem::find(content, delimiter.as_bytes()) else { break };
            let (part, next) = rest.split_at(headers_end + 4 + length + 2);
            let is_model = |parameter: &str| matches!(parameter.trim(), "name=\"model\"" | "name=model");
            if headers.split([';', '\n']).any(is_model) {
                model = Some(String::from_utf8_lossy(&content[..length]).into_owned());
            } else {
                bytes.extend_from_slice(part);
            }
            rest = next;
        }
        if received.len() > MAX_HEAD_BYTES {
            return Err(Malformed::at(
                "file",
                format!("no file starts in the form's first {MAX_HEAD_BYTES} bytes"),
            ));
        }
        Ok(None)
    }

    /// Returns the bytes to send, with `prefix` before the file's name.
    pub fn with_name_prefix(mut self, prefix: &str) -> Vec<u8> {
        self.bytes.splice(self.name_at..self.name_at, prefix.bytes());
        self.bytes
    }
}

fn boundary(content_type: &str) -> Result<&str, Malformed> {
    let at =
        value_offset(content_type.as_bytes(), b"boundary=").filter(|_| crate::form::is_form(content_type));
    let boundary = at.and_then(|at| content_type[at..].split([';', '"']).next()).map(str::trim);
    let expected = || Malformed::new("the body must be a form: expected multipart/form-data with a boundary");
    boundary.filter(|boundary| !boundary.is_empty()).ok_or_else(expected)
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

    #[test]
    fn the_result_does_not_depend_on_where_the_bytes_are_split() {
        for (name, prefixed) in [("\"ä.pdf\"", "\"p-ä.pdf\""), ("a.pdf", "p-a.pdf")] {
            for fields in [[PURPOSE, MODEL], [MODEL, PURPOSE]] {
                let head = fields.concat() + &file(name);
                let form = [head.as_bytes(), b"text\r\n--b--\r\n"].concat();
                for length in 0..form.len() {
                    let read = Head::read(TYPE, &form[..length]).unwrap();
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
        assert!(Head::read("application/json", b"{}").is_err());
        assert!(Head::read(TYPE, PURPOSE.repeat(2_000).as_bytes()).is_err());
        assert!(Head::read(TYPE, file("a; filename*=utf-8''b").as_bytes()).is_err());
    }
}
