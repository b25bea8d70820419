//! Token bounds for Gemini request bodies, where the name of a part's member determines its kind.

use super::scale::Scale;
use super::{IMAGE_TOKENS, MESSAGE_TOKENS};
use crate::slice;
use crate::walk::Walk;

/// Bounds an array of contents or a single content.
pub(super) fn contents(value: &mut Walk<'_>, scale: &mut Scale<'_>) -> u64 {
    each(value, |one| MESSAGE_TOKENS + content(one, scale))
}

/// Returns the `candidateCount` of a generation config.
pub(super) fn answers(mut config: Walk<'_>) -> u64 {
    let mut most = 1;
    if config.first() == Some(b'{') {
        config.members(|name, value| {
            let json = value.pass();
            if matches!(name, "candidateCount" | "candidate_count") {
                most = most.max(json.parse().unwrap_or(1));
            }
        });
    }
    most
}

fn content(value: &mut Walk<'_>, scale: &mut Scale<'_>) -> u64 {
    members(value, scale, |name, value, scale| match name {
        "role" => {
            value.pass();
            0
        }
        "parts" => each(value, |one| 2 + part(one, scale)),
        _ => scale.written(value),
    })
}

fn part(value: &mut Walk<'_>, scale: &mut Scale<'_>) -> u64 {
    members(value, scale, |name, value, scale| match name {
        "text" if value.first() == Some(b'"') => scale.said(value),
        "inlineData" | "inline_data" => file(value, scale),
        "fileData" | "file_data" => {
            let (referred, there) = (scale.refers, *value);
            let cost = file(value, scale);
            scale.look_for_references(name, there);
            scale.refers = referred || (scale.refers && cost != IMAGE_TOKENS);
            cost
        }
        _ => scale.written(value),
    })
}

fn file(value: &mut Walk<'_>, scale: &Scale<'_>) -> u64 {
    let (mut is_image, mut there) = (false, *value);
    if there.first() == Some(b'{') {
        there.members(|name, value| {
            let (json, says_type) = (value.pass(), matches!(name, "mimeType" | "mime_type"));
            is_image |= says_type && slice::string(json).is_some_and(|kind| kind.starts_with("image/"));
        });
    }
    if is_image {
        value.pass();
        return IMAGE_TOKENS;
    }
    scale.written(value)
}

/// Sums `cost` over the members of an object. Other values are counted as raw JSON.
fn members(
    value: &mut Walk<'_>,
    scale: &mut Scale<'_>,
    mut cost: impl FnMut(&str, &mut Walk<'_>, &mut Scale<'_>) -> u64,
) -> u64 {
    if value.first() != Some(b'{') {
        return scale.written(value);
    }
    let mut sum = 0;
    value.members(|name, value| sum += cost(name, value, scale));
    sum
}

/// Sums `cost` over an array. Google's parser also accepts a single value in place of an array.
fn each(value: &mut Walk<'_>, mut cost: impl FnMut(&mut Walk<'_>) -> u64) -> u64 {
    if value.first() != Some(b'[') {
        return cost(value);
    }
    let mut sum = 0;
    value.elements(|one| sum += cost(one));
    sum
}
