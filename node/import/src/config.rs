//! Reads LiteLLM's `config.yaml` and merges the files that it includes (`proxy/common_utils/config_includes.py`).

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::path::{Component, Path, PathBuf};

use serde_json::{Map, Value};
use tollgate_crds::{ForeignYaml, parse_foreign};

use super::ReadFile;
use super::fields::texts;
use super::report::Report;

/// Ends a cycle of includes that goes through symbolic links.
const MAX_FILES: usize = 1_000;

/// Why `config.yaml` or a file that it includes cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    #[error("{}: {source}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("{}: {reason}", path.display())]
    InvalidYaml { path: PathBuf, reason: String },
    #[error("{}: expected a mapping with model_list", path.display())]
    NotAMapping { path: PathBuf },
    #[error("{}: include: expected a list of files", path.display())]
    InvalidInclude { path: PathBuf },
    #[error("{}: expected at most {MAX_FILES} included files", root.display())]
    TooManyFiles { root: PathBuf },
}

/// A file to read.
struct Include {
    /// Its name, relative to the file that includes it.
    path: PathBuf,
    /// Its name relative to the root file, which is tried if `path` cannot be read.
    fallback: PathBuf,
}

/// Returns the top-level mapping. An included list extends the list of the same name, and any other value replaces it.
pub(super) fn load(
    root: &Path,
    read_file: ReadFile<'_>,
    report: &mut Report,
) -> Result<Map<String, Value>, ConfigError> {
    let mut config = Map::new();
    let mut seen = BTreeSet::new();
    let mut pending = VecDeque::from([Include { path: root.to_owned(), fallback: root.to_owned() }]);
    while let Some(Include { path, fallback }) = pending.pop_front() {
        let (path, text) = match read_file(&path) {
            Ok(text) => (path, text),
            Err(source) => {
                let text = read_file(&fallback).map_err(|_| ConfigError::Read { path, source })?;
                (fallback, text)
            }
        };
        if !seen.insert(normalized(&path)) {
            continue;
        }
        if seen.len() > MAX_FILES {
            return Err(ConfigError::TooManyFiles { root: root.to_owned() });
        }

        let mut fields = parse(&path, &text, report)?;
        if let Some(include) = fields.remove("include")
            && !include.is_null()
        {
            let names = texts(&include).ok_or_else(|| ConfigError::InvalidInclude { path: path.clone() })?;
            for name in names {
                pending.push_back(Include {
                    path: path.with_file_name("").join(&name),
                    fallback: root.with_file_name("").join(&name),
                });
            }
        }
        merge(&mut config, fields, report);
    }
    if config.get("environment_variables").is_some_and(|value| !value.is_object() && !value.is_null()) {
        report.dropped("environment_variables", "This section is not a mapping");
    }
    Ok(config)
}

/// Adds the sections of one file. A list extends an earlier list, and any other value replaces the earlier one.
fn merge(config: &mut Map<String, Value>, fields: Map<String, Value>, report: &mut Report) {
    for (name, value) in fields {
        match (config.get_mut(&name), value) {
            (Some(Value::Array(items)), Value::Array(more)) => items.extend(more),
            (earlier, value) => {
                if earlier.is_some() {
                    report.dropped(&name, "An included file replaces this section, as in LiteLLM");
                }
                config.insert(name, value);
            }
        }
    }
}

fn parse(path: &Path, text: &str, report: &mut Report) -> Result<Map<String, Value>, ConfigError> {
    let ForeignYaml { value, repeated_keys } =
        parse_foreign(text).map_err(|reason| ConfigError::InvalidYaml { path: path.to_owned(), reason })?;
    for key in repeated_keys {
        report.changed(key, "This key occurs more than once. The last value applies, as in LiteLLM");
    }
    let Value::Object(fields) = value else { return Err(ConfigError::NotAMapping { path: path.to_owned() }) };
    Ok(fields)
}

/// Resolves `.` and `..` without consulting the file system.
fn normalized(path: &Path) -> PathBuf {
    let mut normal = PathBuf::new();
    for component in path.components().filter(|component| *component != Component::CurDir) {
        if component == Component::ParentDir && normal.file_name().is_some() {
            normal.pop();
        } else {
            normal.push(component);
        }
    }
    normal
}
