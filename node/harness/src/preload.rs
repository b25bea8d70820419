//! Builds the libraries that tests preload into a node. Needs the C compiler that Rust links with.

use std::fs;
use std::path::Path;
use std::process::Command;

/// Compiles `code` in `directory`, and returns the path of the library.
pub(crate) fn compile(directory: &Path, code: &str) -> String {
    let source = directory.join("preload.c");
    let library = directory.join("preload.so");
    fs::write(&source, code).unwrap();
    let flags = ["-Wall", "-Wextra", "-Werror", "-shared", "-fPIC", "-o"];
    assert!(Command::new("cc").args(flags).args([&library, &source]).arg("-ldl").status().unwrap().success());
    library.to_str().unwrap().to_owned()
}
