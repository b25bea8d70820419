//! Zero-copy JSON parsing. One pass indexes objects and arrays in a flat list of nodes, and only strings with escapes
//! are copied. The text should already be validated. On invalid JSON parsing stops, and never panics.
//!
//! The list of nodes is called a tree, and has each value before its descendants. For `{"a": [1, 2], "b": 3}`:
//!
//! ```text
//! index   0       1       2   3   4
//! value   {…}     [1, 2]  1   2   3
//! end     5       4                       the index after the last descendant
//! ```
//!
//! A tree has a limited depth and size. An object or array beyond the limits is a single node, which is "not indexed".
//! When a caller opens it, its content is read into a new tree.

use std::borrow::Cow;
use std::iter;
use std::rc::Rc;

use smallvec::SmallVec;

use crate::canonical::JsonPath;
use crate::scan::{after, skip_space, string_end, unescape, value_end};

/// The max depth and size of one tree. The depth covers the fixed structure of requests. Values beyond the limits are
/// indexed on demand in their own tree, so that no input can exhaust the stack or memory. Objects with more than
/// `MAX_VALUES` members cannot be read.
const MAX_DEPTH: usize = 6;
const MAX_VALUES: usize = 10_000;
/// Used to size the node list: the typical bytes per value, and the typical max number of values.
const BYTES_PER_VALUE: usize = 16;
const TYPICAL_VALUES: usize = 256;
/// Most objects have at most this many members.
const TYPICAL_MEMBERS: usize = 8;

/// A raw JSON value.
pub(crate) struct Slice<'a> {
    pub(crate) json: &'a str,
    /// The value's tree node, if it is an object or array.
    container: Option<Container<'a>>,
}

/// A reference to an object or array in a tree.
#[derive(Clone)]
struct Container<'a> {
    tree: Rc<Tree<'a>>,
    /// The index of its node.
    at: usize,
}

/// A value and its descendants in preorder.
struct Tree<'a> {
    nodes: Vec<Node<'a>>,
    origin: Origin<'a>,
}

/// The place of a tree's root value in the whole text, which paths need.
enum Origin<'a> {
    /// The value is the whole text.
    Root,
    /// The value is this node of another tree, which did not index its children.
    Node(Container<'a>),
    /// The value is an element of an array whose elements were not indexed.
    Element { list: Container<'a>, index: usize },
}

/// One value in a tree.
struct Node<'a> {
    json: &'a str,
    key: Key<'a>,
    /// The index of the enclosing object or array.
    parent: usize,
    /// The index after the last descendant, or `None` if the children were not indexed.
    end: Option<usize>,
}

/// A value's name or index within its parent.
enum Key<'a> {
    Name(Cow<'a, str>),
    Index(usize),
}

impl<'a> Slice<'a> {
    /// Parses `text`. Returns `None` unless it is exactly one value.
    pub(crate) fn of(text: &'a str) -> Option<Self> {
        let (value, end) = Tree::read(text, skip_space(text.as_bytes(), 0), MAX_DEPTH, Origin::Root)?;
        (skip_space(text.as_bytes(), end) == text.len()).then_some(value)
    }

    /// The members, if this value is an object.
    pub(crate) fn members(self) -> Option<Members<'a>> {
        if !self.json.starts_with('{') {
            return None;
        }
        let mut object = self.container?;
        // The members are not indexed yet, so they get a tree of their own, one level deep.
        if object.node().end.is_none() {
            let (indexed, _) = Tree::read(self.json, 0, 1, Origin::Node(object))?;
            object = indexed.container?;
        }
        // Even a tree of its own cannot index an object that is invalid or has too many members.
        let is_indexed = object.node().end.is_some();
        is_indexed.then(|| Members { remaining: object.children().collect(), object })
    }

    /// The elements, if this value is an array.
    pub(crate) fn elements(self) -> Option<Elements<'a>> {
        if !self.json.starts_with('[') {
            return None;
        }
        let list = self.container?;
        let first = skip_space(self.json.as_bytes(), 1);
        let next = match list.node().end {
            Some(_) => Next::Node(list.at + 1),
            None if self.json.as_bytes().get(first) == Some(&b']') => Next::Nothing,
            None => Next::Text(first),
        };
        Some(Elements { list, index: 0, next })
    }
}

impl<'a> Container<'a> {
    fn node(&self) -> &Node<'a> {
        &self.tree.nodes[self.at]
    }

    fn path(&self) -> JsonPath {
        self.tree.path(self.at)
    }

    /// The node indexes of the direct children.
    fn children(&self) -> impl Iterator<Item = usize> {
        let end = self.node().end.unwrap_or_default();
        let inside = move |at: usize| (at < end).then_some(at);
        iter::successors(inside(self.at + 1), move |at| inside(self.tree.subtree_end(*at)))
    }

    /// The value at node index `at` in the same tree.
    fn value_at(&self, at: usize) -> Slice<'a> {
        Tree::value(&self.tree, at)
    }
}

impl<'a> Tree<'a> {
    /// Builds a tree for the value at offset `start`, `depth` levels deep. Returns the value, which holds the tree, and
    /// the offset after it.
    fn read(text: &'a str, start: usize, depth: usize, origin: Origin<'a>) -> Option<(Slice<'a>, usize)> {
        // An element is read from the text of its whole array, whose length says little about the element's size.
        let typical = if matches!(origin, Origin::Element { .. }) { TYPICAL_MEMBERS } else { TYPICAL_VALUES };
        let capacity = (text.len() / BYTES_PER_VALUE).min(typical) + 1;
        let mut reader = Reader { text, at: start, nodes: Vec::with_capacity(capacity) };
        // The root's key and parent are never read.
        reader.value(Key::Index(0), 0, depth)?;
        let Reader { nodes, at, .. } = reader;
        Some((Self::value(&Rc::new(Self { nodes, origin }), 0), at))
    }

    fn value(tree: &Rc<Self>, at: usize) -> Slice<'a> {
        let json = tree.nodes[at].json;
        let inside = || Container { tree: Rc::clone(tree), at };
        Slice { json, container: json.starts_with(['{', '[']).then(inside) }
    }

    fn name(&self, at: usize) -> &str {
        match &self.nodes[at].key {
            Key::Name(name) => name,
            Key::Index(_) => "",
        }
    }

    /// The node index after the value at `at` and its descendants.
    fn subtree_end(&self, at: usize) -> usize {
        self.nodes[at].end.unwrap_or(at + 1)
    }

    fn path(&self, at: usize) -> JsonPath {
        if at == 0 {
            return match &self.origin {
                Origin::Root => JsonPath::default(),
                Origin::Node(node) => node.path(),
                Origin::Element { list, index } => list.path().element(*index),
            };
        }
        let node = &self.nodes[at];
        match &node.key {
            Key::Name(name) => self.path(node.parent).member(name),
            Key::Index(index) => self.path(node.parent).element(*index),
        }
    }
}

/// The remaining members of an object, in order.
pub(crate) struct Members<'a> {
    object: Container<'a>,
    remaining: SmallVec<usize, TYPICAL_MEMBERS>,
}

impl<'a> Members<'a> {
    /// The object's path in the client's request.
    pub(crate) fn path(&self) -> JsonPath {
        self.object.path()
    }

    /// Iterates over the names and the JSON text of the remaining members.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &'a str)> {
        self.remaining.iter().map(|at| (self.object.tree.name(*at), self.object.tree.nodes[*at].json))
    }

    /// Removes and returns the first member whose name matches.
    pub(crate) fn take(&mut self, is_match: impl Fn(&str) -> bool) -> Option<Slice<'a>> {
        let found = self.remaining.iter().position(|at| is_match(self.object.tree.name(*at)))?;
        Some(self.object.value_at(self.remaining.remove(found)))
    }

    /// Discards all members whose names match.
    pub(crate) fn discard(&mut self, is_match: impl Fn(&str) -> bool) {
        let Self { object, remaining } = self;
        remaining.retain(|at| !is_match(object.tree.name(*at)));
    }

    /// The names of the members that were taken or discarded.
    pub(crate) fn consumed(&self) -> impl Iterator<Item = &str> {
        // `remaining` stays sorted, because members are only removed from it.
        let consumed = self.object.children().filter(|at| self.remaining.binary_search(at).is_err());
        consumed.map(|at| self.object.tree.name(at))
    }

    /// Like [`Self::iter`], but each value is a [`Slice`], so nested objects and arrays can be opened.
    pub(crate) fn each(&self) -> impl Iterator<Item = (&str, Slice<'a>)> {
        self.remaining.iter().map(|at| (self.object.tree.name(*at), self.object.value_at(*at)))
    }
}

/// An iterator over the elements of an array.
pub(crate) struct Elements<'a> {
    list: Container<'a>,
    index: usize,
    next: Next,
}

/// The location of an array's next element.
enum Next {
    Node(usize),
    /// An offset in the text, for an element that is not indexed yet.
    Text(usize),
    Nothing,
}

impl Elements<'_> {
    /// The path of the most recently returned element in the client's request.
    pub(crate) fn path(&self) -> JsonPath {
        self.list.path().element(self.index - 1)
    }
}

impl<'a> Iterator for Elements<'a> {
    type Item = Slice<'a>;

    fn next(&mut self) -> Option<Slice<'a>> {
        let element = match self.next {
            Next::Nothing => None,
            Next::Node(at) if self.list.node().end == Some(at) => None,
            Next::Node(at) => {
                self.next = Next::Node(self.list.tree.subtree_end(at));
                Some(self.list.value_at(at))
            }
            Next::Text(start) => self.read(start),
        };
        if element.is_some() {
            self.index += 1;
        }
        element
    }
}

impl<'a> Elements<'a> {
    /// Reads the element at offset `start` of an array that was not indexed. An object or array gets its own tree.
    fn read(&mut self, start: usize) -> Option<Slice<'a>> {
        self.next = Next::Nothing;
        let text = self.list.node().json;
        let (element, end) = if text[start..].starts_with(['{', '[']) {
            Tree::read(
                text,
                start,
                MAX_DEPTH,
                Origin::Element { list: self.list.clone(), index: self.index },
            )?
        } else {
            let end = value_end(text.as_bytes(), start)?;
            (Slice { json: &text[start..end], container: None }, end)
        };
        let comma = skip_space(text.as_bytes(), end);
        if text.as_bytes().get(comma) == Some(&b',') {
            self.next = Next::Text(skip_space(text.as_bytes(), comma + 1));
        }
        Some(element)
    }
}

/// Builds the nodes of a tree in one pass.
struct Reader<'a> {
    text: &'a str,
    /// The offset of the next byte to read.
    at: usize,
    nodes: Vec<Node<'a>>,
}

impl<'a> Reader<'a> {
    /// Adds the next value and up to `depth` levels of its descendants. If they do not fit, it adds only the value.
    fn value(&mut self, key: Key<'a>, parent: usize, depth: usize) -> Option<()> {
        let start = self.at;
        let node = self.nodes.len();
        if node > MAX_VALUES {
            return None;
        }
        // The node precedes its children. Its text and its end are filled in once they have been read.
        self.nodes.push(Node { json: "", key, parent, end: None });
        let is_indexed = match self.text.as_bytes().get(start)? {
            b'{' if depth > 0 => self.members(node, depth - 1).is_some(),
            b'[' if depth > 0 => self.elements(node, depth - 1).is_some(),
            _ => false,
        };
        if !is_indexed {
            // Discard the children that were added before the limit or an error was reached, and skip the whole value.
            self.nodes.truncate(node + 1);
            self.at = value_end(self.text.as_bytes(), start)?;
        }
        let end = is_indexed.then_some(self.nodes.len());
        let node = &mut self.nodes[node];
        node.json = &self.text[start..self.at];
        node.end = end;
        Some(())
    }

    /// Adds the members of the object whose node index is `object`. Returns `None` if they are invalid or too many.
    fn members(&mut self, object: usize, depth: usize) -> Option<()> {
        self.skip(1);
        if self.consume_close(b'}') {
            return Some(());
        }
        loop {
            let name = self.name()?;
            self.skip_whitespace();
            self.at = after(self.text.as_bytes(), self.at, b':')?;
            self.skip_whitespace();
            self.value(Key::Name(name), object, depth)?;
            if !self.consume_separator(b'}')? {
                return Some(());
            }
        }
    }

    /// Reads a member name. Optimized for short names without escapes.
    fn name(&mut self) -> Option<Cow<'a, str>> {
        let start = after(self.text.as_bytes(), self.at, b'"')?;
        let length = self.text[start..].bytes().position(|byte| matches!(byte, b'"' | b'\\'))?;
        let (plain, rest) = self.text[start..].split_at(length);
        if rest.starts_with('"') {
            self.at = start + length + 1;
            return Some(Cow::Borrowed(plain));
        }
        let json = self.at..string_end(self.text.as_bytes(), self.at)?;
        self.at = json.end;
        unescape::string(&self.text[json])
    }

    /// Like `members`, for an array.
    fn elements(&mut self, list: usize, depth: usize) -> Option<()> {
        self.skip(1);
        if self.consume_close(b']') {
            return Some(());
        }
        for index in 0.. {
            self.value(Key::Index(index), list, depth)?;
            if !self.consume_separator(b']')? {
                break;
            }
        }
        Some(())
    }

    /// Skips `bytes` bytes and any whitespace after them.
    fn skip(&mut self, bytes: usize) {
        self.at = skip_space(self.text.as_bytes(), self.at + bytes);
    }

    fn skip_whitespace(&mut self) {
        self.skip(0);
    }

    fn consume_close(&mut self, close: u8) -> bool {
        let ends = self.text.as_bytes().get(self.at) == Some(&close);
        if ends {
            self.at += 1;
        }
        ends
    }

    /// Consumes a comma (true) or the closing bracket (false). Returns `None` if neither follows.
    fn consume_separator(&mut self, close: u8) -> Option<bool> {
        self.skip_whitespace();
        if self.consume_close(close) {
            return Some(false);
        }
        if self.text.as_bytes().get(self.at) != Some(&b',') {
            return None;
        }
        self.skip(1);
        Some(true)
    }
}

#[cfg(test)]
#[path = "slice_test.rs"]
mod tests;
