//! The integration tests that `cargo test` runs. They need only Rust. All others belong in `slow`.

mod short_simulations;
mod test_sets;
mod tidy;
