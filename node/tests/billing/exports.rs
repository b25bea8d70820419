//! Billing exports in the FOCUS format, the ledger in that format, and statements.

use std::time::Duration;

use serde_json::{Value, json};
use tollgate_finance::reconcile::invoice::{date_of, format_dollars, today};
use tollgate_harness::TestRequest;
use tollgate_harness::python::{Script, Venv};
use tollgate_harness::skip::{PYTHON, report_skip, skip};

use super::{Company, causes, cli, cli_json, within_one_day};

/// Each team sends the same request, and `red` sends it twice.
async fn start() -> (Company, i64) {
    within_one_day().await;
    let company = Company::start("OpenAI").await;
    let mut cost = 0;
    for team in ["red", "green", "blue", "red"] {
        cost += company.call(team, TestRequest::chat("small").simulate("tokens=250")).await;
    }
    (company, cost)
}

fn run_script(venv: &Venv, name: &str, export: &str) {
    let script = Script { name, environment: &[("EXPORT", export)], timeout: Duration::from_mins(5) };
    venv.run(&script).unwrap_or_else(|output| panic!("{output}"));
}

#[tokio::test]
async fn an_export_is_compared_as_csv_and_as_parquet() {
    let (company, cost) = start().await;
    let input = cost / 1_000 - 4_000;
    let day = date_of(today());
    let charges = [
        ("Usage", "Small Inp glbl", input.to_string(), "Tokens", format_dollars(input * 1_000)),
        ("Usage", "Small Outp glbl", "1".to_owned(), "1K", "0.005".to_owned()),
        ("Usage", "Huge Outp glbl", "2".to_owned(), "1M", "30".to_owned()),
        ("Tax", "VAT", "0".to_owned(), "", "1.25".to_owned()),
    ];
    let header = "ChargePeriodStart,ProviderName,ServiceName,SubAccountId,ChargeCategory,ChargeDescription,PricingQuantity,PricingUnit,BilledCost,BillingCurrency\n";
    let row = |(category, text, quantity, unit, cost)| {
        format!(
            "{day}T00:00:00Z,Microsoft,Azure OpenAI,sub-1,{category},{text},{quantity},{unit},{cost},USD\n"
        )
    };
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("export.csv").to_str().unwrap().to_owned();
    std::fs::write(&path, header.to_owned() + &charges.map(row).concat()).unwrap();
    let check = async |path: &str| {
        let report = cli_json(&company.gateway, &["reconcile", path, "--backend", "main"]).await;
        let comparison = &report["accounts"][0]["comparison"];
        assert_eq!(
            causes(comparison),
            json!({"bypass": 30_000_000_000_u64, "price": 1_000_000, "fees": 1_250_000_000}),
            "{report:#}"
        );
        assert!(comparison["price_list"].as_str().unwrap().contains(r#"{"output":"5.00"}"#));
    };
    check(&path).await;
    let (_, text) = cli(&company.gateway, &["reconcile", &path]).await;
    assert!(text.contains("no backend belongs to this account") && text.contains("sub-1"), "{text}");
    let month = day.strftime("%Y-%m").to_string();
    let statement =
        cli_json(&company.gateway, &["statement", &path, "--backend", "main", "--month", &month]).await;
    assert_eq!(statement["total_usd"], "31.26");

    let venv = match Venv::prepare("billing") {
        Ok(venv) => venv,
        Err(reason) => return skip(&reason, PYTHON),
    };
    run_script(&venv, "focus_parquet.py", &path);
    for compression in ["snappy", "gzip", "zstd"] {
        check(&format!("{path}.{compression}")).await;
    }
}

#[tokio::test]
async fn a_statement_adds_up_to_the_cent() {
    let (company, _) = start().await;
    let month = date_of(today()).strftime("%Y-%m").to_string();
    let statement = cli_json(&company.gateway, &["statement", "--month", &month, "--total", "100.02"]).await;
    let parts: Value = statement["parts"]
        .as_array()
        .unwrap()
        .iter()
        .map(|part| json!([part["team"], part["charge_usd"]]))
        .collect();
    assert_eq!(parts, json!([["blue", "25.01"], ["green", "25.00"], ["red", "50.01"]]));
    let (_, text) =
        cli(&company.gateway, &["statement", "--month", "2020-01", "--total", "5 USD", "--csv"]).await;
    assert!(text.trim_end().ends_with("\n2020-01,(unallocated),all,0,0.00,5.00"), "{text}");
}

#[tokio::test]
async fn the_ledger_is_written_as_focus() {
    let (company, cost) = start().await;
    let (_, text) = cli(&company.gateway, &["ledger", "--focus"]).await;
    assert_eq!(text.lines().count(), 4, "{text}");
    assert!(text.contains(r#"""tollgate/team"":""red"",""tollgate/user"":""red-user"""#), "{text}");
    let file = tempfile::NamedTempFile::with_suffix(".csv").unwrap();
    let path = file.path().to_str().unwrap();
    std::fs::write(path, text).unwrap();
    let comparison = &cli_json(&company.gateway, &["reconcile", path, "--backend", "main"]).await["accounts"]
        [0]["comparison"];
    assert_eq!((causes(comparison), &comparison["provider_nano_usd"]), (json!({}), &json!(cost)));
    match Venv::prepare_with_python_3_12("focus") {
        Ok(venv) => run_script(&venv, "focus_validation.py", path),
        Err(reason) => report_skip(&reason, "python3.12 or micromamba, and PyPI or a mirror"),
    }
}
