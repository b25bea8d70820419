//! Tracks the source line of each node in a document.
//!
//! A node is a value in the parsed YAML: a scalar, a mapping or a list. A variable is a `${NAME}` in the text.

/// The line of a node and of its children.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lines {
    pub(super) line: usize,
    /// A variable was substituted, so the value may be secret.
    pub(super) from_variable: bool,
    /// For an unquoted scalar that is a single variable, its text before conversion to a number, boolean or null.
    pub(super) text: Option<String>,
    pub(super) children: Children,
}

#[derive(Clone, Debug, Default)]
pub(super) enum Children {
    #[default]
    None,
    Map(Vec<(String, Lines)>),
    List(Vec<Lines>),
}

impl Lines {
    /// Returns the line of the deepest existing node on `path`, and whether the value came from a variable. Paths are
    /// written as in problems: `spec.rules[0].name`, `metadata.annotations[a.b/c]`.
    pub(crate) fn find(&self, path: &str) -> (usize, bool) {
        let mut node = self;
        for segment in segments(path) {
            match node.child(segment) {
                Some(child) => node = child,
                None => return (node.line, false),
            }
        }
        (node.line, node.from_variable)
    }

    /// The substituted text of an unquoted variable at exactly this path.
    pub(crate) fn text(&self, path: &str) -> Option<&str> {
        segments(path).try_fold(self, Self::child)?.text.as_deref().filter(|text| !text.is_empty())
    }

    /// Marks every value as possibly secret.
    pub(super) fn mark_secret(&mut self) {
        self.from_variable = true;
        match &mut self.children {
            Children::None => {}
            Children::Map(fields) => fields.iter_mut().for_each(|(_, child)| child.mark_secret()),
            Children::List(items) => items.iter_mut().for_each(Self::mark_secret),
        }
    }

    fn child(&self, segment: &str) -> Option<&Self> {
        match &self.children {
            Children::None => None,
            Children::Map(fields) => fields.iter().find(|(name, _)| name == segment).map(|(_, child)| child),
            Children::List(items) => segment.parse().ok().and_then(|index: usize| items.get(index)),
        }
    }

    /// Removes and returns a child, to load it as a separate document.
    pub(super) fn take(&mut self, segment: &str) -> Lines {
        let found = match &mut self.children {
            Children::None => None,
            Children::Map(fields) => {
                fields.iter_mut().find(|(name, _)| name == segment).map(|(_, child)| child)
            }
            Children::List(items) => segment.parse().ok().and_then(|index: usize| items.get_mut(index)),
        };
        found.map_or_default(std::mem::take)
    }
}

/// Splits a path: `a.b[0][c.d]` becomes `a`, `b`, `0`, `c.d`.
pub(super) fn segments(path: &str) -> impl Iterator<Item = &str> {
    let mut rest = path;
    std::iter::from_fn(move || {
        rest = rest.strip_prefix('.').unwrap_or(rest);
        if rest.is_empty() {
            return None;
        }
        let (segment, after) = if let Some(inner) = rest.strip_prefix('[') {
            inner.split_once(']').unwrap_or((inner, ""))
        } else {
            rest.split_at(rest.find(['.', '[']).unwrap_or(rest.len()))
        };
        rest = after;
        Some(segment)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn field_paths_are_split_into_segments() {
        let got: Vec<&str> = segments("spec.rules[12].x[a.b/c].y").collect();
        assert_eq!(got, ["spec", "rules", "12", "x", "a.b/c", "y"]);
        assert_eq!(segments("").count(), 0);
    }
}
