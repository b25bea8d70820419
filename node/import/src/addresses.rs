//! Converts `allowed_ips`, of the whole proxy or of a key, into `limitedTo.addresses`.

use tollgate_crds::Network;

use super::Import;
use super::fields::{Fields, texts};
use super::report::Kind;

/// The limit of `limitedTo.addresses`.
const MAX_ADDRESSES: usize = 256;

/// Importing without the list would admit addresses that LiteLLM refuses.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "allowed_ips: expected at most {MAX_ADDRESSES} IP addresses or ranges. --ignore-allowed-ips imports \
     without the list"
)]
pub struct InvalidAddresses;

/// Takes `allowed_ips`. `None` allows all addresses.
pub(super) fn take(
    import: &mut Import<'_>,
    fields: &mut Fields<'_>,
) -> Result<Option<Vec<String>>, InvalidAddresses> {
    let Some(list) = fields.take("allowed_ips") else { return Ok(None) };
    let parse = |text: &String| Network::parse(import.variables.evaluate(text)?.trim());
    let networks = texts(&list).and_then(|all| all.iter().map(parse).collect::<Option<Vec<_>>>());
    if networks.as_ref().is_some_and(Vec::is_empty) {
        return Ok(None);
    }
    if import.input.ignores_allowed_ips {
        import.report.add(Kind::Unenforced, fields.path_of("allowed_ips"), "--ignore-allowed-ips was passed");
        return Ok(None);
    }
    let networks = networks.ok_or(InvalidAddresses)?;
    if networks.len() > MAX_ADDRESSES {
        return Err(InvalidAddresses);
    }
    Ok(Some(networks.iter().map(Network::to_string).collect()))
}
