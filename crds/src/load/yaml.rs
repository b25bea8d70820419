//! Parses one YAML document into a JSON value and the line of every node. Depth and size limits stop alias bombs.
//!
//! An *anchor* (`&name`) labels a node, and an *alias* (`*name`) repeats it. Nested aliases can make a tiny document
//! expand enormously. `Lines` has the same structure as the value, with the line number of each node.

use std::collections::HashMap;

use saphyr_parser::{Event, Parser, ScalarStyle, Span, Tag};
use serde_json::{Map, Value};

use super::Variables;
use super::lines::{Children, Lines};
use super::scalar::{self, Substituted};

/// An error in a document or in one of its scalars.
#[derive(Debug)]
pub(super) struct DocumentError {
    pub(super) line: usize,
    pub(super) field: String,
    pub(super) value: String,
    pub(super) expected: String,
}

/// A value and its source lines.
pub(super) type Tree = (Value, Lines);

/// The maximum nesting depth: deeper than any resource, and safe for recursive code.
const MAX_DEPTH: usize = 64;
/// The parser's anchor ID for a node that has no anchor.
const NO_ANCHOR: usize = 0;

/// The maximum number of nodes in a document, with aliases expanded.
const MAX_NODES: usize = 500_000;

/// Parses one document, which starts on `first_line` of its file. The tree is `None` if the document is empty. A
/// variable that cannot be substituted does not stop parsing: all such errors are returned with the tree.
pub(super) fn read(
    text: &str,
    first_line: usize,
    variables: Variables<'_>,
) -> Result<(Option<Tree>, Vec<DocumentError>), DocumentError> {
    let mut reader = Reader { first_line, variables, ..Reader::default() };
    feed(&mut reader, text)?;
    Ok((reader.root, reader.errors))
}

/// Parses one document without variables. A repeated key replaces the earlier one, and its path is returned.
pub(super) fn read_with_repeats(text: &str) -> Result<(Value, Vec<String>), DocumentError> {
    let mut reader = Reader { first_line: 1, repeated_keys: Some(Vec::new()), ..Reader::default() };
    feed(&mut reader, text)?;
    let (value, _lines) = reader.root.unwrap_or_default();
    Ok((value, reader.repeated_keys.unwrap_or_default()))
}

/// Runs the YAML parser over `text`, and passes each of its events to `reader`.
fn feed(reader: &mut Reader<'_>, text: &str) -> Result<(), DocumentError> {
    let first_line = reader.first_line;
    let mut parser = Parser::new_from_str(text);
    while let Some(event) = parser.next_event() {
        let (event, span) = event.map_err(|error| {
            let line = error.marker().line().saturating_sub(1);
            DocumentError {
                line: first_line + line,
                field: String::new(),
                value: format!("a syntax error: {}", error.info()),
                expected: expected(text.lines().nth(line).unwrap_or_default()).to_owned(),
            }
        })?;
        reader.event(event, span)?;
    }
    Ok(())
}

/// The `expected` text for a syntax error. Inside a flow collection, YAML reads the braces of `${NAME}` as a mapping.
fn expected(line: &str) -> &'static str {
    if line.contains("${") {
        "valid YAML (inside { } or [ ], quote variables: \"${NAME}\")"
    } else {
        "valid YAML"
    }
}

#[derive(Default)]
struct Reader<'v> {
    first_line: usize,
    variables: Variables<'v>,
    /// The lists and mappings that have begun but not ended, outermost first.
    open: Vec<OpenCollection>,
    /// The value and node count of each anchor, by anchor ID.
    anchors: HashMap<usize, (Tree, usize)>,
    /// The number of nodes so far, with aliases expanded.
    nodes: usize,
    root: Option<Tree>,
    errors: Vec<DocumentError>,
    /// The paths of repeated keys. If `None`, a repeated key is an error.
    repeated_keys: Option<Vec<String>>,
}

/// A collection that is still being parsed.
struct OpenCollection {
    /// The anchor ID, or 0 if the collection has no anchor.
    anchor: usize,
    line: usize,
    /// The document's node count before this collection started.
    nodes_before: usize,
    kind: OpenKind,
}

enum OpenKind {
    List(Vec<Value>, Vec<Lines>),
    Map {
        fields: Map<String, Value>,
        lines: Vec<(String, Lines)>,
        /// The key that is waiting for its value, and the key's line.
        key: Option<(String, usize)>,
        /// The values of merge keys (`<<`).
        merged: Vec<Tree>,
    },
}

impl Reader<'_> {
    fn event(&mut self, event: Event<'_>, span: Span) -> Result<(), DocumentError> {
        let line = self.first_line + span.start.line().saturating_sub(1);
        match event {
            Event::Nothing
            | Event::StreamStart
            | Event::StreamEnd
            | Event::DocumentStart(_)
            | Event::DocumentEnd => Ok(()),
            Event::Scalar(text, style, anchor, tag) => {
                let nodes_before = self.nodes;
                let tree = self.scalar(&text, style, tag.as_deref(), line)?;
                self.complete(tree, anchor, line, nodes_before)
            }
            Event::Alias(anchor) => {
                let Some((tree, size)) = self.anchors.get(&anchor).cloned() else {
                    return Err(error_at(line, "", "an alias to an anchor that is fully defined before it"));
                };
                let before = self.nodes;
                self.count(size, line)?;
                self.complete(tree, NO_ANCHOR, line, before)
            }
            Event::SequenceStart(anchor, _) => {
                self.begin(anchor, line, OpenKind::List(Vec::new(), Vec::new()))
            }
            Event::MappingStart(anchor, _) => {
                let kind =
                    OpenKind::Map { fields: Map::new(), lines: Vec::new(), key: None, merged: Vec::new() };
                self.begin(anchor, line, kind)
            }
            Event::SequenceEnd | Event::MappingEnd => self.end(),
        }
    }

    fn begin(&mut self, anchor: usize, line: usize, kind: OpenKind) -> Result<(), DocumentError> {
        if self.open.len() >= MAX_DEPTH {
            return Err(error_at(line, "", &format!("at most {MAX_DEPTH} levels of nesting")));
        }
        let nodes_before = self.nodes;
        self.count(1, line)?;
        self.open.push(OpenCollection { anchor, line, nodes_before, kind });
        Ok(())
    }

    fn end(&mut self) -> Result<(), DocumentError> {
        let Some(OpenCollection { anchor, line, nodes_before, kind }) = self.open.pop() else {
            return Ok(());
        };
        let (value, children) = match kind {
            OpenKind::List(items, lines) => (Value::Array(items), Children::List(lines)),
            OpenKind::Map { mut fields, mut lines, merged, .. } => {
                for tree in merged {
                    merge(&mut fields, &mut lines, tree);
                }
                (Value::Object(fields), Children::Map(lines))
            }
        };
        let tree = (value, Lines { line, children, ..Lines::default() });
        self.complete(tree, anchor, line, nodes_before)
    }

    /// Adds a finished node to the open collection, or makes it the root. `anchor` is 0 if the node has none.
    /// `nodes_before` is the node count at its start, from which an anchor's size is calculated.
    fn complete(
        &mut self,
        tree: Tree,
        anchor: usize,
        line: usize,
        nodes_before: usize,
    ) -> Result<(), DocumentError> {
        if anchor != NO_ANCHOR {
            self.anchors.insert(anchor, (tree.clone(), self.nodes - nodes_before));
        }
        let (value, own_lines) = tree;
        // An alias can expand to a deep value, so check the total depth here.
        if self.open.len() + depth(&value, MAX_DEPTH) > MAX_DEPTH {
            return Err(error_at(line, "", &format!("at most {MAX_DEPTH} levels of nesting")));
        }
        self.forget_repeated_key();
        let Some(open) = self.open.last_mut() else {
            self.root = Some((value, own_lines));
            return Ok(());
        };
        match &mut open.kind {
            OpenKind::List(items, lines) => {
                items.push(value);
                lines.push(own_lines);
            }
            OpenKind::Map { fields, lines, key, merged } => match key.take() {
                // The nodes of a mapping alternate between keys and values.
                None => *key = Some((key_text(&value, line)?, line)),
                Some((name, _)) if name == "<<" => merged.push((value, own_lines)),
                Some((name, key_line)) => {
                    if fields.insert(name.clone(), value).is_some() {
                        return Err(error_at(key_line, &name, "unique keys in a mapping"));
                    }
                    // Record the line of the key, because a nested mapping starts on the line after it.
                    lines.push((name, Lines { line: key_line, ..own_lines }));
                }
            },
        }
        Ok(())
    }

    /// Removes the earlier value of the key that is waiting for its value, if repeated keys are allowed.
    fn forget_repeated_key(&mut self) {
        if self.repeated_keys.is_none() {
            return;
        }
        let open = self.open.last_mut().map(|open| &mut open.kind);
        if let Some(OpenKind::Map { fields, key: Some((name, _)), .. }) = open
            && fields.remove(name).is_some()
        {
            let path = self.path();
            self.repeated_keys.get_or_insert_default().push(path);
        }
    }

    /// Counts a scalar, substitutes its variables, and decides its type.
    fn scalar(
        &mut self,
        text: &str,
        style: ScalarStyle,
        tag: Option<&Tag>,
        line: usize,
    ) -> Result<Tree, DocumentError> {
        self.count(1, line)?;
        // Quotes or the tag `!!str` make a scalar a string. Otherwise its type is inferred from its text.
        let is_string = match tag {
            None => style != ScalarStyle::Plain,
            Some(tag) if tag.is_yaml_core_schema() => tag.suffix == "str",
            Some(tag) => {
                return Err(error_at(line, &format!("{}{}", tag.handle, tag.suffix), "a standard YAML tag"));
            }
        };
        let lines = |from_variable| Lines { line, from_variable, ..Lines::default() };
        match scalar::substitute(text, self.variables) {
            // A variable with text around it is always a string, whatever its value.
            Ok(replaced) if is_string || (replaced.has_variable && !scalar::is_one_variable(text)) => {
                Ok((Value::String(replaced.text), lines(replaced.has_variable)))
            }
            Ok(Substituted { text, has_variable }) => {
                let value = scalar::plain(&text);
                // A variable's text is kept, in case the schema expects a string where YAML saw a number.
                Ok((value, Lines { text: has_variable.then_some(text), ..lines(has_variable) }))
            }
            Err(error) => {
                let field = self.path();
                // Parsing continues with a null, so that all variable errors are reported at once.
                self.errors.push(DocumentError { line, field, value: error.value, expected: error.expected });
                Ok((Value::Null, lines(true)))
            }
        }
    }

    fn count(&mut self, more: usize, line: usize) -> Result<(), DocumentError> {
        self.nodes += more;
        if self.nodes > MAX_NODES {
            let expected = format!("at most {MAX_NODES} nodes in a document, aliases included");
            return Err(error_at(line, "", &expected));
        }
        Ok(())
    }

    /// The path of the next node.
    fn path(&self) -> String {
        let mut path = String::new();
        for open in &self.open {
            match &open.kind {
                OpenKind::List(items, _) => crate::schema::push_index(&mut path, items.len()),
                OpenKind::Map { key: Some((name, _)), .. } => crate::schema::push_key(&mut path, name),
                OpenKind::Map { key: None, .. } => {}
            }
        }
        path
    }
}

/// Applies a merge key (`<<: *defaults`). Fields that are already set take precedence.
fn merge(fields: &mut Map<String, Value>, lines: &mut Vec<(String, Lines)>, (value, from): Tree) {
    match (value, from.children) {
        (Value::Object(more), Children::Map(more_lines)) => {
            for (name, line) in more_lines {
                if let Some(value) = more.get(&name)
                    && !fields.contains_key(&name)
                {
                    fields.insert(name.clone(), value.clone());
                    lines.push((name, line));
                }
            }
        }
        (Value::Array(items), Children::List(item_lines)) => {
            // `<<: [*a, *b]` merges several mappings.
            items.into_iter().zip(item_lines).for_each(|tree| merge(fields, lines, tree));
        }
        (other, _) => {
            // A value that cannot be merged stays as a field, which schema validation then rejects.
            fields.insert("<<".to_owned(), other);
        }
    }
}

/// The nesting depth of a value. The recursion stops below `limit` levels.
fn depth(value: &Value, limit: usize) -> usize {
    let child_depth = |child: &Value| depth(child, limit - 1);
    match value {
        Value::Array(items) if limit > 0 => 1 + items.iter().map(child_depth).max().unwrap_or(0),
        Value::Object(fields) if limit > 0 => 1 + fields.values().map(child_depth).max().unwrap_or(0),
        Value::Array(_) | Value::Object(_) => 1,
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => 0,
    }
}

fn key_text(key: &Value, line: usize) -> Result<String, DocumentError> {
    match key {
        Value::String(text) => Ok(text.clone()),
        Value::Null => Err(error_at(line, "null", "a string as the key")),
        Value::Bool(_) | Value::Number(_) => Ok(key.to_string()),
        Value::Array(_) | Value::Object(_) => Err(error_at(line, "a collection", "a string as the key")),
    }
}

fn error_at(line: usize, value: &str, expected: &str) -> DocumentError {
    DocumentError { line, field: String::new(), value: value.to_owned(), expected: expected.to_owned() }
}
