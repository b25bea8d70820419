//! Providers and model names are set up through forms, without a manifest.

mod clouds;
mod lists;
mod providers;
mod routing;
mod secrets;
mod site;
