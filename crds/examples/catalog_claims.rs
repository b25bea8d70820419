//! Prints the lines of the built-in catalog's `claims.txt`. `crds/renew-catalog` runs this.

use std::error::Error;

use tollgate_crds::catalog::claims::Claims;

fn main() -> Result<(), Box<dyn Error>> {
    let today = std::env::args().nth(1).ok_or("usage: catalog_claims YYYY-MM-DD <LITELLM_JSON")?;
    print!("{}", Claims::read(&std::io::read_to_string(std::io::stdin())?)?.with_past_shutdowns(&today));
    Ok(())
}
