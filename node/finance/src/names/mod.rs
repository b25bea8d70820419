//! Matches the names that bills use for models with those in the ledger.
//!
//! A bill writes `5.4 mini pp cd Inp Gl` where the ledger has `gpt-5.4-mini-2026-03-17`. Both are split into words
//! (`vocabulary`) and parsed into a `ModelName`. The [`Finder`] accepts a model only if its name explains every word of
//! the bill's. So an unknown word leaves a charge unrecognized, and does not give it to a related model.

mod finder;
mod model_name;
pub(crate) mod vocabulary;

pub(crate) use self::finder::{Finder, Found};

/// A model's family: its name without a reseller's prefix, a date or a version. For example,
/// `us.anthropic.claude-sonnet-4-20250514-v1:0` gives `claude-sonnet-4`. Families are compared because an interrupted
/// request has only the undated alias, and reports may list a model under either name.
pub(crate) fn family(model: &str) -> String {
    let lower_case = model.to_ascii_lowercase();
    let mut name = lower_case.rsplit('/').next().unwrap_or_default();

    // Remove prefixes such as `us.anthropic.`. A dot after a digit belongs to a version. Bedrock's `deepseek.v3.2` has
    // no name after its prefix, and so keeps it.
    while let Some((prefix, rest)) = name.split_once('.')
        && !prefix.contains(|c: char| c.is_ascii_digit())
        && prefix != "deepseek"
    {
        name = rest;
    }
    name = name.split('@').next().unwrap_or_default();

    // Remove suffixes of these shapes, in which 9 stands for any digit.
    for shape in ["-v9:9", "-9999-99-99", "-99999999", "-latest"] {
        let start = name.len().saturating_sub(shape.len());
        let fits =
            |(byte, expected): (u8, u8)| byte == expected || (expected == b'9' && byte.is_ascii_digit());
        if start > 0 && name.get(start..).is_some_and(|end| end.bytes().zip(shape.bytes()).all(fits)) {
            name = &name[..start];
        }
    }
    name.to_owned()
}

#[cfg(test)]
mod names_test;
