//! Tests parsing of valid and malformed multipart forms, and editing them for the upstream.

use bytes::Bytes;

use super::{Form, FormDraft};
use crate::edit::BodyEdits;

const TYPE: &str = "multipart/form-data; boundary=b";

/// Converts line endings to CRLF.
fn body(text: &str) -> Bytes {
    Bytes::from(text.replace('\n', "\r\n"))
}

const USUAL: &str = r#"--b
Content-Disposition: form-data; name="file"; filename="a \"b\".wav"
Content-Type: audio/wav

RIFF --b in a line
-- --c
--b
Content-Disposition: form-data; name="model"

m
--b
content-disposition:form-data;name=empty


--b--
"#;

#[test]
fn fields_are_found_in_any_position() {
    let body = body(USUAL);
    for content_type in [TYPE, "Multipart/Form-Data;charset=utf-8; Boundary=\"b\""] {
        let form = Form::read(content_type, &body).unwrap();
        let fields: Vec<_> =
            form.parts().iter().map(|part| (&*part.name, &body[part.value.clone()])).collect();
        let file: &[u8] = b"RIFF --b in a line\r\n-- --c";
        assert_eq!(fields, [("file", file), ("model", b"m"), ("empty", b"")]);
        assert_eq!(form.text(&body, "model"), Ok(Some("m")));
        assert_eq!(form.text(&body, "stream"), Ok(None));
        assert!(form.text(&body, "file").unwrap_err().message.contains("not a file"));
    }
}

#[test]
fn truncated_forms_are_rejected() {
    let body = body(USUAL.trim_end());
    for end in 0..body.len() {
        let refused = Form::read(TYPE, &body[..end]).expect_err(&format!("{:?}", &body[..end]));
        assert!(refused.message.contains("form"), "{refused}");
    }
    Form::read(TYPE, &body).unwrap();
}

#[test]
fn ambiguous_forms_are_rejected() {
    let field = |head: &str| format!("--b\n{head}\n\nm\n--b--");
    let disposition = |rest: &str| field(&format!("Content-Disposition: form-data{rest}"));
    #[rustfmt::skip]
    let rows = [
        // content type                           body                                               the message contains
        (TYPE,                                    String::new(),                                     "begin with the boundary"),
        ("multipart/form-data",                   USUAL.to_owned(),                                  "boundary"),
        ("multipart/form-data; boundary=",        USUAL.to_owned(),                                  "1 to 70 characters"),
        ("multipart/form-data; boundary=\"b",     USUAL.to_owned(),                                  "closing quote"),
        ("multipart/form-data; boundary=b; boundary=c", USUAL.to_owned(),                            "given twice"),
        ("multipart/form-data; boundary=c",       USUAL.to_owned(),                                  "begin with the boundary"),
        (TYPE,                                    format!("prose\n{USUAL}"),                         "begin with the boundary"),
        (TYPE,                                    format!("{USUAL}--b\n"),                           "after its closing boundary"),
        (TYPE,                                    USUAL.replace("--b\n", "--b x\n"),                 "on its own line"),
        (TYPE,                                    disposition(""),                                   "expected a `name`"),
        (TYPE,                                    disposition("; name=model; name=n"),               "not two"),
        (TYPE,                                    disposition("; name*=utf-8''model"),               "not `name*`"),
        (TYPE,                                    disposition(r#"; name="mo\del""#),                 "backslashes"),
        (TYPE,                                    disposition(r#"; name="x"y"#),                     "expected `;`"),
        (TYPE,                                    disposition("; name=x\nContent-Disposition: form-data; name=y"), "not two"),
        (TYPE,                                    disposition(";\n name=x"),                         "on its own line"),
        (TYPE,                                    field("Content-Disposition: attachment; name=x"),  "form-data`, not `attachment`"),
        (TYPE,                                    field("Content-Type: text/plain"),                 "with the field's name"),
        (TYPE,                                    "--b--".to_owned(),                                ""),
    ];
    for (content_type, text, message) in rows {
        let read = Form::read(content_type, &body(&text));
        match read {
            Ok(form) => assert!(message.is_empty() && form.parts().is_empty(), "{text}"),
            Err(refused) => {
                assert!(!message.is_empty() && refused.message.contains(message), "{refused}: {text}");
            }
        }
    }
    // A parser that accepts a bare LF would find a second `model` field inside the file.
    let hidden = body(USUAL).iter().copied().collect::<Vec<u8>>();
    let text = String::from_utf8(hidden)
        .unwrap()
        .replace("-- --c", "\n--b\nContent-Disposition: form-data; name=model");
    assert!(Form::read(TYPE, text.as_bytes()).unwrap_err().message.contains("its own CRLF"));
}

#[test]
fn routing_field_must_be_a_single_text_field() {
    let field =
        |name: &str, text: &str| format!("--b\nContent-Disposition: form-data; name=\"{name}\"\n\n{text}\n");
    #[rustfmt::skip]
    let rows = [
        (field("model", "a") + &field("model", "b"),  "given twice"),
        (field("model", "a") + &field("Model", "b"),  "letter case"),
        (field("model\"; filename=\"f", "a"),         "not a file"),
    ];
    for (fields, message) in rows {
        let body = body(&(fields + "--b--"));
        let form = Form::read(TYPE, &body).unwrap();
        let refused = form.text(&body, "model").unwrap_err();
        assert!(refused.message.contains(message) && refused.param.as_deref() == Some("model"), "{refused}");
    }
}

/// Fields and their JSON.
type Set<'a> = &'a [(&'a str, &'a str)];

#[test]
fn only_changed_fields_are_rewritten() {
    let body = body(USUAL);
    let form = Form::read(TYPE, &body).unwrap();
    let written = |set: &[(&str, &str)], remove: &[&str]| {
        let set = set.iter().map(|(field, value)| ((*field).to_owned(), (*value).to_owned())).collect();
        let edits = BodyEdits::new(set, remove.iter().map(|field| (*field).to_owned()).collect()).unwrap();
        let mut draft = FormDraft::new(&form, &body);
        draft.set("model", Bytes::from_static(b"other"));
        draft.mutate(&edits);
        draft.finish()
    };
    let fields = |set, remove| {
        let whole = written(set, remove).unwrap().concat();
        let form = Form::read(TYPE, &whole).unwrap();
        let fields = form.parts().iter().map(|part| {
            format!(
                "{}={}",
                part.name,
                String::from_utf8_lossy(&whole[part.value.clone()]).replace("\r\n", "|")
            )
        });
        fields.collect::<Vec<_>>().join(" ")
    };
    let file = "file=RIFF --b in a line|-- --c";
    #[rustfmt::skip]
    let rows: [(Set<'_>, &[&str], String, &str); 5] = [
        (&[],                                      &[],         format!("{file} model=other empty="),             "the upstream's model, in its place"),
        (&[("language", "\"de\""), ("n", "2")],    &[],         format!("{file} model=other empty= language=de n=2"), "new fields stand at the end"),
        (&[("empty", "\"x\"")],                    &["file"],   "model=other empty=x".to_owned(),                 "a file is a field too"),
        (&[("empty", "null")],                     &[],         format!("{file} model=other"),                    "null is absent"),
        (&[("empty", r#"{"type":"auto"}"#)],       &["empty"],  format!("{file} model=other empty={{\"type\":\"auto\"}}"), "what is set is not removed"),
    ];
    for (set, remove, expected, why) in rows {
        assert_eq!(fields(set, remove), expected, "{why}");
    }
    let refused = written(&[("prompt", r#""a\r\n--b--""#)], &[]).unwrap_err();
    assert_eq!(refused.param.as_deref(), Some("prompt"));

    let segments = written(&[], &[]).unwrap();
    let first = &segments.parts()[0];
    let file = &body[..];
    assert_eq!(first.as_ptr(), file.as_ptr(), "the file is not copied");
    let untouched = FormDraft::new(&form, &body).finish().unwrap();
    assert_eq!(untouched.parts(), std::slice::from_ref(&body));
}
