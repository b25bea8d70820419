//! Installs each package built by `deploy/package` outside the checkout, as a user would, and sends it a request.

use tollgate_harness::skip;

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const REQUEST: &str = r#"{"model": "tollgate-demo", "messages": [{"role": "user", "content": "Hello!"}]}"#;

fn run(command: &mut Command) -> String {
    let done = command.output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let stderr = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success(), "{command:?}: {}\n{stderr}", done.status);
    String::from_utf8_lossy(&done.stdout).into_owned()
}

fn is_installed(program: &str) -> bool {
    Command::new(program).arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status().is_ok()
}

/// Builds a package from the test binary, with its symbols stripped.
fn build_package(kind: &str, to: &Path) -> PathBuf {
    let program = to.join("tollgate");
    run(Command::new("objcopy").arg("--strip-all").arg(env!("CARGO_BIN_EXE_tollgate")).arg(&program));
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/package");
    let artifact = run(Command::new(script).arg(kind).arg("--program").arg(&program).arg("--to").arg(to));
    std::fs::remove_file(program).unwrap();
    let checked = run(Command::new("sha256sum").args(["--check", "SHA256SUMS"]).current_dir(to));
    let names: Vec<&str> = checked.lines().filter_map(|line| line.strip_suffix(": OK")).collect();
    assert!(names.iter().any(|name| artifact.trim_end().ends_with(name)), "{checked}");
    let sbom =
        std::fs::read(to.join(names.iter().find(|name| name.ends_with(".cdx.json")).unwrap())).unwrap();
    let sbom: serde_json::Value = serde_json::from_slice(&sbom).unwrap();
    let component =
        |name: &str| sbom["components"].as_array().unwrap().iter().find(|one| one["name"] == name);
    assert_eq!(component("hyper").unwrap()["licenses"][0]["expression"], "MIT");
    assert!(component("rustls").is_some() && component("tollgate-harness").is_none());
    PathBuf::from(artifact.trim_end())
}

/// Kills the child process on drop.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _it_may_have_ended = self.0.kill();
        let _status = self.0.wait();
    }
}

/// Starts a node with `command` and checks that it serves a chat request.
fn assert_serves(command: &mut Command, data: &str) {
    let free = || SocketAddr::from(([127, 0, 0, 1], tollgate_harness::ports::reserve()));
    let addresses: [SocketAddr; 3] = [free(), free(), free()];
    let named =
        ["--listen", "--admin", "--cluster"].into_iter().zip(addresses.map(|address| address.to_string()));
    command.arg("run").args(["--data", data]).env_clear().env("PATH", "/usr/bin:/bin");
    named.for_each(|(flag, address)| _ = command.arg(flag).arg(address));
    let _running = Running(command.stdout(Stdio::null()).spawn().unwrap());
    let request = format!(
        "POST /v1/chat/completions HTTP/1.0\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{REQUEST}",
        REQUEST.len()
    );
    let deadline = Instant::now() + Duration::from_mins(1);
    loop {
        let mut response = String::new();
        let exchanged = TcpStream::connect(addresses[0]).and_then(|mut stream| {
            stream.write_all(request.as_bytes())?;
            stream.read_to_string(&mut response)
        });
        if exchanged.is_ok() && response.contains(" 200 ") {
            assert!(response.contains("chat.completion"), "{response}");
            return;
        }
        assert!(Instant::now() < deadline, "{command:?} does not answer: {exchanged:?} {response}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn the_tarball_installs_under_a_prefix() {
    let directory = tempfile::tempdir().unwrap();
    let artifact = build_package("tar", directory.path());
    run(Command::new("tar")
        .arg("-xf")
        .arg(artifact)
        .args(["--strip-components", "1", "-C"])
        .arg(directory.path()));
    let page = directory.path().join("share/man/man1/tollgate-budget-credit.1.gz");
    assert!(page.is_file(), "each command has a man page");
    assert_serves(
        &mut Command::new(directory.path().join("bin/tollgate")),
        directory.path().join("data").to_str().unwrap(),
    );
}

#[test]
fn a_debian_package_has_the_service() {
    if !is_installed("dpkg-deb") {
        return skip::skip("there is no dpkg-deb", "Debian's dpkg");
    }
    let directory = tempfile::tempdir().unwrap();
    let artifact = build_package("deb", directory.path());
    let control = run(Command::new("dpkg-deb").arg("--info").arg(&artifact));
    assert!(control.contains("Depends: libc6 (>= 2."), "{control}");
    let root = directory.path().join("root");
    run(Command::new("dpkg-deb").arg("--extract").arg(&artifact).arg(&root));
    let unit = std::fs::read_to_string(root.join("usr/lib/systemd/system/tollgate.service")).unwrap();
    assert!(unit.contains("ExecStart=/usr/bin/tollgate run "), "{unit}");
    assert!(root.join("etc/tollgate/manifests").is_dir(), "the unit passes it with -f");
    assert_serves(
        &mut Command::new(root.join("usr/bin/tollgate")),
        directory.path().join("data").to_str().unwrap(),
    );
}

#[test]
fn pip_installs_the_wheel() {
    if !is_installed("python3") {
        return skip::skip("there is no python3", skip::PYTHON);
    }
    let directory = tempfile::tempdir().unwrap();
    let artifact = build_package("wheel", directory.path());
    let environment = directory.path().join("venv");
    run(Command::new("python3").args(["-m", "venv"]).arg(&environment));
    run(Command::new(environment.join("bin/pip")).args(["install", "--no-index", "--quiet"]).arg(artifact));
    assert_serves(
        &mut Command::new(environment.join("bin/tollgate")),
        directory.path().join("data").to_str().unwrap(),
    );
}

#[test]
fn the_image_is_self_contained() {
    let directory = tempfile::tempdir().unwrap();
    let artifact = build_package("image", directory.path());
    let root = directory.path().join("root");
    std::fs::create_dir(&root).unwrap();
    run(Command::new("tar").args(["--no-same-owner", "-xf"]).arg(artifact).arg("-C").arg(&root));
    // A user namespace provides the root privileges needed to change the root directory.
    let mut inside = Command::new("unshare");
    inside.args(["--map-root-user", "--root"]).arg(&root).arg("/usr/local/bin/tollgate");
    assert_serves(&mut inside, "/data");
}

/// The command that packs a program of `version`, which consists only of `content`. A runner starts the test binary in
/// its place.
fn package_stand_in(content: &[u8], version: &str, to: &Path) -> Command {
    let program = to.join("program");
    std::fs::write(&program, content).unwrap();
    let binary = env!("CARGO_BIN_EXE_tollgate");
    let runner =
        format!(r#"sh -c '[ "$1" = --version ] && echo tollgate {version} || exec "{binary}" "$@"'"#);
    let mut package = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/package"));
    package.args(["--runner", &runner]).arg("--program").arg(&program).arg("--to").arg(to);
    package
}

/// The start of an ELF file for this processor, and a symbol version that needs `glibc`.
fn linux_program(glibc: &str) -> Vec<u8> {
    let mut header = [0; 20];
    std::fs::File::open(env!("CARGO_BIN_EXE_tollgate")).unwrap().read_exact(&mut header).unwrap();
    [&header[..], format!("GLIBC_{glibc}").as_bytes()].concat()
}

#[test]
fn a_macos_program_gets_the_packages_of_its_platform() {
    let directory = tempfile::tempdir().unwrap();
    let arm64_header = [0xcf, 0xfa, 0xed, 0xfe, 0x0c, 0, 0, 0x01];

    let made = run(&mut package_stand_in(&arm64_header, "1.2.3", directory.path()));

    let names: Vec<&str> = made.lines().filter_map(|path| path.rsplit('/').next()).collect();
    let archive = "tollgate-1.2.3-aarch64-macos.tar.gz";
    assert_eq!(names, [archive, "tollgate-1.2.3-py3-none-macosx_11_0_arm64.whl"]);
    let content = run(Command::new("tar").arg("-tf").arg(directory.path().join(archive)));
    assert!(content.contains("/bin/tollgate") && !content.contains("systemd"), "{content}");
}

#[test]
fn pip_installs_a_release_candidate_as_a_prerelease() {
    if !is_installed("python3") {
        return skip::skip("there is no python3", skip::PYTHON);
    }
    let directory = tempfile::tempdir().unwrap();
    let wheel = run(package_stand_in(&linux_program("2.17"), "1.2.3-rc.4", directory.path()).arg("wheel"));

    let environment = directory.path().join("venv");
    run(Command::new("python3").args(["-m", "venv"]).arg(&environment));
    let pip = environment.join("bin/pip");
    run(Command::new(&pip).args(["install", "--no-index", "--quiet", wheel.trim_end()]));
    let installed = run(Command::new(&pip).args(["list", "--format", "freeze"]));
    assert!(installed.contains("tollgate==1.2.3rc4\n"), "{installed}");
}

#[test]
fn dpkg_sorts_a_release_candidate_before_its_release() {
    if !is_installed("dpkg-deb") {
        return skip::skip("there is no dpkg-deb", "Debian's dpkg");
    }
    let directory = tempfile::tempdir().unwrap();
    let package = run(package_stand_in(&linux_program("2.17"), "1.2.3-rc.4", directory.path()).arg("deb"));

    let version = run(Command::new("dpkg-deb").args(["--field", package.trim_end(), "Version"]));
    for (order, other) in [("gt", "1.2.2"), ("lt", "1.2.3~rc.10"), ("lt", "1.2.3")] {
        run(Command::new("dpkg").args(["--compare-versions", version.trim_end(), order, other]));
    }
    assert!(!package.contains('~'), "GitHub would rename {package}, and SHA256SUMS would not find it");
}

#[test]
fn a_program_that_needs_a_newer_glibc_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let package = |glibc: &str| {
        let mut command = package_stand_in(&linux_program(glibc), "1.2.3", directory.path());
        command.args(["wheel", "--for-glibc", "2.34"]).output().unwrap()
    };

    assert!(package("2.34").status.success());
    let refused = package("2.39");
    let reason = String::from_utf8_lossy(&refused.stderr);
    assert!(!refused.status.success() && reason.contains("needs glibc 2.39"), "{reason}");
}
