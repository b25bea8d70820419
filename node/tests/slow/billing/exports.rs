//! Billing exports in the FOCUS format, the ledger in that format, and statements.

use std::time::Duration;

use serde_json::{Value, json};
use tollgate_finance::reconcile::invoice::{date_of, format_dollars, today};
use tollgate_harness::manifest::{GATEWAY, openai, price_list, route, rule};
use tollgate_harness::python::{Script, Venv};
use tollgate_harness::skip::{PYTHON, report_skip, skip};
use tollgate_harness::{Gateway, MockProvider, TestRequest, until};

use super::{Company, causes, cli, cli_json, totals, within_one_day};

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
            json!({"unrecognized": 30_000_000_000_u64, "price": 1_000_000, "fees": 1_250_000_000}),
            "{report:#}"
        );
        assert!(comparison["price_list"].as_str().unwrap().contains(r#"{"output":"5.00"}"#));
    };
    check(&path).await;
    let (_, text) = cli(&company.gateway, &["reconcile", &path]).await;
    assert!(text.contains("no backend belongs to this account"), "{text}");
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
    assert!(text.contains("\n2020-01,(unallocated),all,0,0.00,5.00,USD,5.00,"), "{text}");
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

#[tokio::test]
async fn a_saved_mapping_applies_to_the_next_bill_and_all_rows_add_up() {
    let (company, cost) = start().await;
    let day = date_of(today());
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, text: String| {
        std::fs::write(directory.path().join(name), text).unwrap();
        directory.path().join(name).to_str().unwrap().to_owned()
    };
    let rows = [
        format!("Azure OpenAI,Petite #1 Tokens,{}", format_dollars(cost)),
        "Azure OpenAI,gpt 4o Inp glbl,7".to_owned(),
        "Azure OpenAI,Agent Runtime,2".to_owned(),
        "Storage,Hot,100".to_owned(),
    ];
    let header = "ChargePeriodStart,ProviderName,BillingCurrency,ServiceName,ChargeDescription,BilledCost\n";
    let path = write(
        "bill.csv",
        header.to_owned() + &rows.map(|row| format!("{day},Microsoft,USD,{row}\n")).concat(),
    );
    let compare = async |more: &[&str]| {
        let arguments = [&["reconcile", &path, "--backend", "main"], more].concat();
        let comparison = cli_json(&company.gateway, &arguments).await["accounts"][0]["comparison"].take();
        let rows = ["matched", "unrecognized", "excluded", "bill"]
            .map(|name| comparison["rows"][format!("{name}_nano_usd")].as_i64().unwrap());
        (rows, causes(&comparison))
    };
    let usd = 1_000_000_000_i64;
    let bill = cost + 109 * usd;
    assert_eq!(compare(&[]).await, ([0, cost + 9 * usd, 100 * usd, bill], json!({"unrecognized": 9 * usd})));

    let (code, text) = cli(&company.gateway, &["reconcile", &path, "--model", "typo=small", "--save"]).await;
    assert!(code == 1 && text.contains("nothing was saved"), "{text}");
    let mapped =
        ([cost + 7 * usd, 2 * usd, 100 * usd, bill], json!({"bypass": 7 * usd, "unrecognized": 2 * usd}));
    assert_eq!(compare(&["--model", "petite #1=small", "--save"]).await, mapped);
    assert_eq!(compare(&[]).await, mapped);

    let mapping =
        |rule: &str| format!("kind: BillMapping\nmetadata: {{name: own}}\nspec: {{rules: [{rule}]}}\n");
    let (code, text) =
        cli(&company.gateway, &["apply", "-f", &write("bad.yaml", mapping("{contains: runtime}"))]).await;
    assert!(code != 0 && text.contains("`model`, `tokenType` or `treatAs`"), "{text}");
    let good = write("good.yaml", mapping("{contains: runtime, treatAs: Excluded}"));
    assert_eq!(cli(&company.gateway, &["apply", "-f", &good]).await.0, 0);
    assert_eq!(compare(&[]).await, ([cost + 7 * usd, 0, 102 * usd, bill], json!({"bypass": 7 * usd})));

    let conflict = write(
        "conflict.yaml",
        mapping("{contains: runtime, treatAs: Excluded}, {contains: Runtime, treatAs: Fee}"),
    );
    let (code, text) = cli(&company.gateway, &["apply", "-f", &conflict]).await;
    assert!(code == 0 && text.contains("a text that no earlier rule has"), "{text}");

    // With two providers' exports, each backend names its provider.
    let second = write("aws.csv", format!("{header}{day},AWS,USD,Amazon Bedrock,Guardrails,1\n"));
    let both = ["reconcile", &path, &second, "--backend", "azure=main,azure=mian"];
    let accounts = cli_json(&company.gateway, &both).await["accounts"].take();
    assert_eq!([0, 1].map(|index| accounts[index]["comparison"]["ledger_nano_usd"].clone()), [0, cost]);
    assert!(accounts[1]["comparison"]["notes"].to_string().contains("no current backend is named mian"));

    let month = day.strftime("%Y-%m").to_string();
    let arguments = ["statement", &path, "--backend", "main", "--month", &month, "--unallocated", "outside"];
    let first = &cli_json(&company.gateway, &arguments).await["parts"][0];
    assert_eq!([&first["team"], &first["outside"], &first["charge_usd"]], ["(unallocated)", "7.00", "7.00"]);
}

#[tokio::test]
async fn the_list_cost_is_the_cost_before_discounts() {
    let provider = MockProvider::start(&[]).await;
    let models = ["gpt-4.1", "gpt-4.1-mini", "gpt-4.1-nano"];
    let rules = models.map(|model| rule(model, "{name: main}", "")).concat();
    let manifest = |prices: &str| {
        [GATEWAY, &openai("main", &provider.address()), &route("all", "", &rules), prices].concat()
    };
    let entries = "{models: [gpt-4.1], discountPercent: '20'}, \
        {models: [gpt-4.1-mini], perMillionTokens: {input: '0.2', output: '0.8'}}";

    // Each row has its billed cost and its list cost. The gateway without a PriceList is the reference.
    let mut results = Vec::new();
    for prices in [String::new(), price_list("deal", entries)] {
        let gateway = Gateway::start(&manifest(&prices)).await;
        for model in models {
            gateway.send(&TestRequest::chat(model).simulate("tokens=100")).await.expect(200);
        }
        until("the ledger's rows", async || (totals(&gateway).await.0 == 3).then_some(())).await;
        let (_, text) = cli(&gateway, &["ledger", "--focus"]).await;
        assert!(text.starts_with("BilledCost,EffectiveCost,ListCost,"), "{text}");
        let costs = |row: &str| [0, 2].map(|column| row.split(',').nth(column).unwrap().to_owned());
        results.push(text.lines().skip(1).map(costs).collect::<Vec<_>>());
    }
    for (index, ([full, _], [billed, list])) in results[0].iter().zip(&results[1]).enumerate() {
        assert_eq!((list, billed == full), (full, index == 2), "{}", models[index]);
    }
}
