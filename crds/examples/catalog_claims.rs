//! Prints the lines of the built-in catalog's `claims.txt`. `crds/renew-catalog` runs this.

use std::error::Error;

use tollgate_crds::catalog::claims::Claims;

fn main() -> Result<(), Box<dyn Error>> {
    print!("{}", Claims::read(&std::io::read_to_string(std::io::stdin())?)?);
    Ok(())
}
