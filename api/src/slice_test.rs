//! Tests the zero-copy JSON parser.

use serde_json::json;

use super::*;

/// Serializes the value from its slices. Returns `None` if it cannot be read.
fn reserialize(value: Slice<'_>) -> Option<String> {
    match value.json.as_bytes().first() {
        Some(b'{') => {
            let members = value.members()?;
            let members: Option<Vec<_>> = members
                .each()
                .map(|(name, value)| Some(format!("{}:{}", json!(name), reserialize(value)?)))
                .collect();
            Some(format!("{{{}}}", members?.join(",")))
        }
        Some(b'[') => {
            let elements: Option<Vec<_>> = value.elements()?.map(reserialize).collect();
            Some(format!("[{}]", elements?.join(",")))
        }
        _ => Some(value.json.to_owned()),
    }
}

#[test]
fn values_are_slices_of_their_text() {
    let deep = format!("{}7{}", "[".repeat(100), "]".repeat(100));
    let long = format!(r#"{{"a":[{{"b":[{}1]}}]}}"#, "1,".repeat(2 * MAX_VALUES));
    let wide = format!(r#"{{{}"b":[]}}"#, r#""a":{"b":1},"#.repeat(MAX_VALUES - 1));
    let too_wide = format!(r#"{{{}"b":[]}}"#, r#""a":0,"#.repeat(MAX_VALUES));
    #[rustfmt::skip]
    let cases = [
        ("{}",                                             Some("{}")),
        ("\n[ ] ",                                         Some("[]")),
        (r#" { "a" : 1 , "b\n":[ "x,]" ,{"c":[2,3]},[]], "a":null} "#, Some(r#"{"a":1,"b\n":["x,]",{"c":[2,3]},[]],"a":null}"#)),
        (" -1.50e3 ",                                      Some("-1.50e3")), // as it is written
        (deep.as_str(),                                    Some(deep.as_str())), // deeper than one scan covers
        (long.as_str(),                                    Some(long.as_str())), // more values than one scan covers
        (wide.as_str(),                                    Some(wide.as_str())),
        (too_wide.as_str(),                                None),
        (r#"{"a":1"#,                                      None), // this row and the following are invalid JSON
        (r#"{"a" 1}"#,                                     None),
        ("[1]]",                                           None),
        ("\"a",                                            None),
        ("",                                               None),
    ];
    for (json, expected) in cases {
        assert!(Slice::of(json).and_then(reserialize).as_deref() == expected, "{json:.99}");
    }
}

#[test]
fn elements_and_members_require_the_matching_type() {
    for json in ["{}", "7", r#""[]""#, "null"] {
        assert!(Slice::of(json).unwrap().elements().is_none(), "{json}");
    }
    for json in ["[]", "7", r#""{}""#, "null"] {
        assert!(Slice::of(json).unwrap().members().is_none(), "{json}");
    }
}
