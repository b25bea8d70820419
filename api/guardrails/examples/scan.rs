//! Prints what the built-in detectors find in the files named on standard input, and how long they take.
#![expect(clippy::disallowed_methods, reason = "a measuring tool reads files and the clock")]

use std::time::{Duration, Instant};

use tollgate_guardrails::Detector::{CreditCard, Email, Iban, IpAddress, Passwords, Phone, Secrets, UsSsn};
use tollgate_guardrails::{Finding, Rule, Scanner};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let scanner = Scanner::new(&[Rule {
        detectors: vec![Secrets, Passwords, Email, Phone, CreditCard, Iban, UsSsn, IpAddress],
        ..Rule::default()
    }])?;
    let mut bytes = 0;
    let mut time = Duration::ZERO;
    for path in std::io::stdin().lines() {
        let path = path?;
        let text = String::from_utf8_lossy(&std::fs::read(&path)?).into_owned();
        let started = Instant::now();
        let findings = scanner.scan(&text);
        bytes += text.len();
        time += started.elapsed();
        for Finding { label, range, .. } in findings {
            println!("{label}\t{:?}\t{path}", &text[range]);
        }
    }
    eprintln!("{bytes} bytes in {time:?}");
    Ok(())
}
