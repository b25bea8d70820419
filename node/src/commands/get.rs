//! `tollgate get`: prints resources page by page, so that neither the node nor the command holds all of them.

use std::io::IsTerminal as _;
use std::process::ExitCode;

use serde_json::{Value, json};
use tollgate_admin_types::resources::{ConfigProblem, Location, PATH, ResourceList, ResourceStatus, is_kind};
use tollgate_crds::kinds;

use super::output::{align, cell, fetch};
use super::resources::{escape_segment, path};
use super::{fail, print, report};
use crate::settings::{AdminArgs, Get, Output};

/// A page takes about 10 KiB of the node's memory for each resource.
const PAGE_RESOURCES: usize = 2_000;

/// Reads the pages of a list.
struct Pages<'a> {
    target: &'a AdminArgs,
    /// Ends where a parameter can start.
    path: String,
    next: Position,
    received: usize,
}

/// Where the next page starts.
enum Position {
    First,
    After(String),
    /// A node without cursors counts pages, which shift if it no longer has this revision.
    Numbered {
        page: usize,
        revision: u64,
    },
    End,
}

/// Formats a list piece by piece.
struct Printer<'a> {
    output: Option<&'a Output>,
    count: usize,
    /// A table waits for its last row, on which the widths of its columns depend.
    rows: Vec<Value>,
    problems: Vec<String>,
}

pub(crate) fn get(Get { target, kind, name, output }: &Get) -> ExitCode {
    if let Some(kind) = kind
        && !kinds().iter().any(|one| is_kind(kind, one.kind))
    {
        let names: Vec<&str> = kinds().iter().map(|one| one.kind).collect();
        return fail(&format!("unknown kind `{kind}`; expected one of {}", names.join(", ")));
    }

    let mut printer = Printer { output: output.as_ref(), count: 0, rows: Vec::new(), problems: Vec::new() };
    let path = match (kind, name) {
        (Some(kind), Some(name)) => {
            return match fetch::<ResourceStatus>(target, &path(target, kind, name)) {
                Ok(one) if matches!(output, Some(Output::Json)) => print(&format!("{:#}\n", one.object)),
                Ok(one) => print(&(printer.add(&one) + printer.finish().as_str())),
                Err(message) => fail(&message),
            };
        }
        (Some(kind), None) => format!("{PATH}?kind={}&", escape_segment(kind)),
        (None, _) => format!("{PATH}?"),
    };

    let mut pages = Pages { target, path, next: Position::First, received: 0 };
    loop {
        let resources = match pages.fetch_next() {
            Ok(Some(resources)) => resources,
            Ok(None) => return print(&printer.finish()),
            Err(message) if printer.count == 0 => return fail(&message),
            Err(message) => return fail(&format!("the list is incomplete: {message}")),
        };
        let text: String = resources.iter().map(|one| printer.add(one)).collect();
        if print(&text) != ExitCode::SUCCESS {
            return ExitCode::FAILURE;
        }
    }
}

impl Pages<'_> {
    /// Returns `None` after the last page. Shows the progress on a terminal, unless the list goes there too.
    fn fetch_next(&mut self) -> Result<Option<Vec<ResourceStatus>>, String> {
        let first = format!("{}limit={PAGE_RESOURCES}", self.path);
        let list: ResourceList = match &self.next {
            // The oldest nodes refuse `limit`.
            Position::First => fetch(self.target, &first)
                .or_else(|_| fetch(self.target, self.path.trim_end_matches(['?', '&'])))?,
            Position::After(cursor) => fetch(self.target, &format!("{first}&after={cursor}"))?,
            Position::Numbered { page, .. } => fetch(self.target, &format!("{first}&page={page}"))?,
            Position::End => return Ok(None),
        };
        self.received += list.resources.len();

        if matches!(self.next, Position::Numbered { revision, .. } if revision != list.revision) {
            report(
                "tollgate: warning: the list may omit or repeat resources that moved between pages; upgrade the node",
            );
        }
        let has_more = !list.resources.is_empty() && self.received < list.total;
        self.next = match (&self.next, list.next) {
            (_, Some(cursor)) => Position::After(cursor),
            (Position::First, None) if has_more => Position::Numbered { page: 2, revision: list.revision },
            (Position::Numbered { page, .. }, None) if has_more => {
                Position::Numbered { page: page + 1, revision: list.revision }
            }
            (_, None) => Position::End,
        };

        let shows_progress = std::io::stderr().is_terminal() && !std::io::stdout().is_terminal();
        if shows_progress && !matches!(self.next, Position::End) {
            eprintln!("{} of {} resources", self.received, list.total);
        }
        Ok(Some(list.resources))
    }
}

impl Printer<'_> {
    /// Returns the text to print for one more resource.
    fn add(&mut self, one: &ResourceStatus) -> String {
        let is_first = self.count == 0;
        self.count += 1;
        match self.output {
            Some(Output::Json) => {
                let before = if is_first { json_list().0 + "[" } else { ",".to_owned() };
                let item = format!("\n{:#}", one.object).replace('\n', "\n    ");
                format!("{before}{item}")
            }
            Some(Output::Yaml) => {
                let separator = if is_first { "" } else { "---\n" };
                format!("{separator}{}", tollgate_crds::yaml_of(&one.object))
            }
            Some(Output::Name) => format!("{} {}\n", one.kind, qualified_name(one)),
            None => {
                self.rows.push(json!([one.kind, one.namespace, one.name, one.source, one.status]));
                self.problems.extend(one.problems.iter().map(format_problem));
                String::new()
            }
        }
    }

    /// Returns the text to print after the last resource.
    fn finish(self) -> String {
        match self.output {
            Some(Output::Json) => {
                let (head, tail) = json_list();
                if self.count == 0 { format!("{head}[]{tail}\n") } else { format!("\n  ]{tail}\n") }
            }
            Some(Output::Yaml | Output::Name) => String::new(),
            None => {
                let table = align(&["KIND", "NAMESPACE", "NAME", "SOURCE", "STATUS"], self.rows.into_iter());
                if self.problems.is_empty() {
                    table
                } else {
                    format!("{table}\n{}\n", self.problems.join("\n"))
                }
            }
        }
    }
}

/// The text of a Kubernetes `List` before and after its array of items.
fn json_list() -> (String, String) {
    let empty = format!("{:#}", json!({"apiVersion": "v1", "kind": "List", "items": []}));
    let (head, tail) = empty.split_once("[]").expect("the list has an empty array");
    (head.to_owned(), tail.to_owned())
}

fn qualified_name(ResourceStatus { namespace, name, .. }: &ResourceStatus) -> String {
    if namespace.is_empty() { name.clone() } else { format!("{namespace}/{name}") }
}

fn format_problem(ConfigProblem { resource, field, value, expected, at, .. }: &ConfigProblem) -> String {
    let location = match at {
        Some(Location { file, line }) => format!("{}:{line}: ", cell(file)),
        None => String::new(),
    };
    let field = if field.is_empty() { String::new() } else { format!("{field}: ") };
    let got = if value.is_empty() { String::new() } else { format!(", got {value}") };
    format!("{location}{resource}: {field}expected {expected}{got}")
}
