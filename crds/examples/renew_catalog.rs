//! Prints the entries of the built-in model catalog. `crds/renew-catalog` runs this.

use std::error::Error;

use tollgate_crds::catalog::{Catalog, Import};

#[expect(clippy::disallowed_methods, reason = "this program does the I/O that the library must not")]
fn main() -> Result<(), Box<dyn Error>> {
    let [today, genai_prices, litellm] = &std::env::args().skip(1).collect::<Vec<_>>()[..] else {
        return Err("usage: renew_catalog YYYY-MM-DD GENAI_PRICES_JSON LITELLM_JSON".into());
    };
    let prices = Import::read(&std::fs::read_to_string(genai_prices)?, today)?.catalog;
    let catalog = Catalog::renewed(prices, Import::read(&std::fs::read_to_string(litellm)?, today)?.catalog);
    println!("{}", catalog.to_entries().concat().join("\n"));
    Ok(())
}
