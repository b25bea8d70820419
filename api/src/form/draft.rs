//! Edits a multipart form. Changed fields are rewritten, and all others remain slices of the original body.

use bytes::Bytes;
use memchr::memmem;

use super::Form;
use crate::edit::{BodyEdits, Segments};
use crate::error::Untranslatable;

/// A form with pending edits.
pub(crate) struct FormDraft<'a> {
    form: &'a Form,
    body: &'a Bytes,
    /// The new text of each edited field, or `None` to remove it. The last edit of a field wins.
    changes: Vec<(String, Option<Bytes>)>,
}

impl<'a> FormDraft<'a> {
    pub(crate) fn new(form: &'a Form, body: &'a Bytes) -> Self {
        Self { form, body, changes: Vec::new() }
    }

    /// Replaces the first occurrence of a field, or appends the field.
    pub(crate) fn set(&mut self, field: &str, text: Bytes) {
        self.change(field, Some(text));
    }

    /// Applies the operator's edits, whose values are JSON. A string is set without its quotes, `null` removes the
    /// field, and any other value is set as JSON text.
    pub(crate) fn mutate(&mut self, edits: &BodyEdits) {
        for field in edits.removed() {
            self.change(field, None);
        }
        for (field, value) in edits.set() {
            let text = match serde_json::from_slice::<Option<String>>(value) {
                Ok(text) => text.map(Bytes::from),
                Err(_) => Some(value.clone()),
            };
            self.change(field, text);
        }
    }

    /// Returns the edited form. Fails if a new value contains the boundary, which the client chose.
    pub(crate) fn finish(self) -> Result<Segments, Untranslatable> {
        if self.changes.is_empty() {
            return Ok(Segments::from(self.body.clone()));
        }
        let mut out = Segments::default();
        let mut applied = vec![false; self.changes.len()];
        // The body before `kept_from` has been written or replaced.
        let mut kept_from = 0;
        for part in &self.form.parts {
            let Some(at) = self.changes.iter().position(|(field, _)| *field == part.name) else { continue };
            out.push(self.body.slice(kept_from..part.range.start));
            kept_from = part.range.end;
            // A field that occurs several times is written once.
            if !applied[at] {
                applied[at] = true;
                self.write(at, &mut out)?;
            }
        }
        out.push(self.body.slice(kept_from..self.form.end));

        // Fields that the form did not have go before the closing boundary.
        for at in (0..self.changes.len()).filter(|at| !applied[*at]) {
            self.write(at, &mut out)?;
        }
        out.push(self.body.slice(self.form.end..));
        Ok(out)
    }

    fn change(&mut self, field: &str, text: Option<Bytes>) {
        self.changes.retain(|(name, _)| name != field);
        self.changes.push((field.to_owned(), text));
    }

    /// Writes the field of the change with index `at`, unless the change removes it.
    fn write(&self, at: usize, out: &mut Segments) -> Result<(), Untranslatable> {
        let (field, Some(text)) = &self.changes[at] else { return Ok(()) };
        let boundary = &self.form.boundary;
        if memmem::find(text, format!("--{boundary}").as_bytes()).is_some() {
            let message =
                format!("the value set for `{field}` contains the form's boundary; use another boundary");
            return Err(Untranslatable::at(field, message));
        }
        // Escape the name as browsers do.
        let name = field.replace('"', "%22").replace('\r', "%0D").replace('\n', "%0A");
        let headers = format!("--{boundary}\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n");
        out.push(Bytes::from(headers));
        out.push(text.clone());
        out.push(Bytes::from_static(b"\r\n"));
        Ok(())
    }
}
