//! Tests of reading files of users.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;

/// The rows as `line:user:team`, or the error.
fn outcome(bytes: &[u8]) -> String {
    let describe =
        |UserRow { line, user, team }: &UserRow| format!("{line}:{user}:{}", team.as_deref().unwrap_or("-"));
    match read(bytes) {
        Ok(file) => file.rows.iter().map(describe).collect::<Vec<_>>().join(" "),
        Err(error) => error.to_string(),
    }
}

#[test]
fn a_file_gives_its_users_or_names_the_cause() {
    #[rustfmt::skip]
    let rows: [(&[u8], &str); 17] = [
        (b"email,team\nA@x.io,a\n\nb@x.io,\n",                      "2:a@x.io:a 4:b@x.io:-"),
        (b"sep=;\r\nName;Team;E-Mail\r\nAnn;K\xf6ln;a@x.io\r\n",    "3:a@x.io:K\u{f6}ln"),
        (b"Staff, by a@x.io\n\nemail\nAnn <b@x.io>\nmailto:c@x.io", "4:b@x.io:- 5:c@x.io:-"),
        (b"a@x.io,a\rb@x.io,b",                                     "1:a@x.io:a 2:b@x.io:b"),
        (b"user, team\nAnn, \"a b\"\n",                             "2:Ann:a b"),
        (b"email,note\na@x.io,\"1\n2\"\nb@x.io,\n",                 "2:a@x.io:- 4:b@x.io:-"),
        (b"email\na@x.io\nemail\nA@x.io\n",                         "2:a@x.io:-"),
        (b"email,note\na@x.io,\"1\nb@x.io,2\n",                     "line 2: a quote is not closed"),
        (b"email,team\na@x.io,a\nA@x.io,b\n",                       "line 3: line 2 has a@x.io in another team"),
        (b"email,team\nann,a\n,b\n",                                "line 2: user: expected one e-mail address, got `ann`\nline 3: user: expected a name"),
        (b"email,team\na@x.io,R,D\n",                               "line 2: expected 2 fields, got 3"),
        (b"email,team\na@x.io,a*\n",                                "line 2: team: expected a name without `*` or control characters, got `a*`"),
        (b"email,team,Team\na@x.io,a,b\n",                          "the header has two columns `Team`"),
        (b"Ann,a@x.io,a\nb@x.io,b\n",                               "expected a header with the column `email` or `user`, and optionally `team`"),
        (b"email,team\n,\n",                                        "the file has no users"),
        (b"PK\x03\x04",                                             "the file is a workbook or an archive; save it as CSV"),
        (b"",                                                       "expected a header with the column `email` or `user`, and optionally `team`"),
    ];
    for (bytes, want) in rows {
        assert_eq!(outcome(bytes), want, "{}", bytes.escape_ascii());
    }
}

#[test]
fn a_file_past_a_limit_is_refused() {
    let users =
        |count: usize| (0..count).map(|number| format!("{number}@x.io")).collect::<Vec<_>>().join("\n");
    assert_eq!(read(users(MAX_USERS).as_bytes()).unwrap().rows.len(), MAX_USERS);
    assert!(matches!(read(users(MAX_USERS + 1).as_bytes()), Err(FileError::TooMany)));
    assert!(matches!(read(&vec![b'\n'; MAX_USER_FILE_BYTES + 1]), Err(FileError::TooLarge)));
}

#[test]
fn every_way_to_save_a_table_gives_the_same_users() {
    let teams = ["a", "R, D", "x;y", "say \"hi\" now", "Köln", "=1+1", "a|b"];
    for seed in 0..2_000 {
        let mut random = StdRng::seed_from_u64(seed);
        let want: Vec<_> = (0..random.random_range(1..6))
            .map(|number| (format!("u{number}@x.io"), teams[random.random_range(0..teams.len())].to_owned()))
            .collect();
        let end = [csv::Terminator::CRLF, csv::Terminator::Any(b'\n'), csv::Terminator::Any(b'\r')];
        let mut writer = csv::WriterBuilder::new()
            .delimiter(SEPARATORS[random.random_range(0..SEPARATORS.len())])
            .terminator(end[random.random_range(0..end.len())])
            .quote_style([csv::QuoteStyle::Always, csv::QuoteStyle::Necessary][random.random_range(0..2)])
            .from_writer(Vec::new());
        writer.write_record(["Team", "Note", "Email Address"]).unwrap();
        for (user, team) in &want {
            writer.write_record([team, ["", "two\nlines"][random.random_range(0..2)], user]).unwrap();
        }
        let text = String::from_utf8(writer.into_inner().unwrap()).unwrap();
        let marked = format!("\u{feff}{text}");
        let bytes = match random.random_range(0..5) {
            0 => marked.into_bytes(),
            1 => marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            2 => text.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            3 => WINDOWS_1252.encode(&text).0.into_owned(),
            _ => text.clone().into_bytes(),
        };

        let rows = read(&bytes).unwrap_or_else(|error| panic!("seed {seed}: {error}")).rows;
        let got: Vec<_> = rows.into_iter().map(|row| (row.user, row.team.unwrap())).collect();
        assert_eq!(got, want, "seed {seed}: {text}");

        // A damaged file gives valid names or an error.
        let mut damaged = bytes;
        let position = random.random_range(0..damaged.len());
        damaged[position] = random.random();
        for row in read(&damaged).into_iter().flat_map(|file| file.rows) {
            assert_eq!(names::user(&row.user).as_ref(), Ok(&row.user), "seed {seed}");
        }
    }
}
