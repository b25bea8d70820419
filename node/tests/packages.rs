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
    let said = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success(), "{command:?}: {}\n{said}", done.status);
    String::from_utf8_lossy(&done.stdout).into_owned()
}

fn is_there(program: &str) -> bool {
    Command::new(program).arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status().is_ok()
}

/// Builds a package from the test binary, with debug symbols stripped.
fn packages(kind: &str, to: &Path) -> PathBuf {
    let program = to.join("tollgate");
    run(Command::new("objcopy").arg("--strip-debug").arg(env!("CARGO_BIN_EXE_tollgate")).arg(&program));
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/package");
    let made = run(Command::new(script).arg(kind).arg("--program").arg(&program).arg("--to").arg(to));
    std::fs::remove_file(program).unwrap();
    PathBuf::from(made.trim_end())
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
fn answers(command: &mut Command, data: &str) {
    let free = || SocketAddr::from(([127, 0, 0, 1], tollgate_harness::ports::reserve()));
    let doors: [SocketAddr; 3] = [free(), free(), free()];
    let named = ["--listen", "--admin", "--cluster"].into_iter().zip(doors.map(|door| door.to_string()));
    command.arg("run").args(["--data", data]).env_clear().env("PATH", "/usr/bin:/bin");
    named.for_each(|(flag, door)| _ = command.arg(flag).arg(door));
    let _running = Running(command.stdout(Stdio::null()).spawn().unwrap());
    let asked = format!(
        "POST /v1/chat/completions HTTP/1.0\r\ncontent-type: application/json\r\ncontent-length: {}\r\n\r\n{REQUEST}",
        REQUEST.len()
    );
    let deadline = Instant::now() + Duration::from_mins(1);
    loop {
        let mut answer = String::new();
        let exchanged = TcpStream::connect(doors[0]).and_then(|mut stream| {
            stream.write_all(asked.as_bytes())?;
            stream.read_to_string(&mut answer)
        });
        if exchanged.is_ok() && answer.contains(" 200 ") {
            assert!(answer.contains("chat.completion"), "{answer}");
            return;
        }
        assert!(Instant::now() < deadline, "{command:?} does not answer: {exchanged:?} {answer}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn a_tar_file_has_all_that_goes_below_a_prefix() {
    let folder = tempfile::tempdir().unwrap();
    let made = packages("tar", folder.path());
    run(Command::new("tar").arg("-xf").arg(made).args(["--strip-components", "1", "-C"]).arg(folder.path()));
    let page = folder.path().join("share/man/man1/tollgate-budget-give.1.gz");
    assert!(page.is_file(), "each command has a man page");
    answers(
        &mut Command::new(folder.path().join("bin/tollgate")),
        folder.path().join("data").to_str().unwrap(),
    );
}

#[test]
fn a_debian_package_has_the_service() {
    if !is_there("dpkg-deb") {
        return skip::skip("packages::deb", "there is no dpkg-deb", "Debian's dpkg");
    }
    let folder = tempfile::tempdir().unwrap();
    let made = packages("deb", folder.path());
    let control = run(Command::new("dpkg-deb").arg("--info").arg(&made));
    assert!(control.contains("Depends: libc6 (>= 2."), "{control}");
    let root = folder.path().join("root");
    run(Command::new("dpkg-deb").arg("--extract").arg(&made).arg(&root));
    let unit = std::fs::read_to_string(root.join("usr/lib/systemd/system/tollgate.service")).unwrap();
    assert!(unit.contains("ExecStart=/usr/bin/tollgate run "), "{unit}");
    answers(&mut Command::new(root.join("usr/bin/tollgate")), folder.path().join("data").to_str().unwrap());
}

#[test]
fn pip_installs_the_wheel() {
    if !is_there("python3") {
        return skip::skip("packages::wheel", "there is no python3", skip::PYTHON);
    }
    let folder = tempfile::tempdir().unwrap();
    let made = packages("wheel", folder.path());
    let environment = folder.path().join("venv");
    run(Command::new("python3").args(["-m", "venv"]).arg(&environment));
    run(Command::new(environment.join("bin/pip")).args(["install", "--no-index", "--quiet"]).arg(made));
    answers(
        &mut Command::new(environment.join("bin/tollgate")),
        folder.path().join("data").to_str().unwrap(),
    );
}

#[test]
fn an_image_has_all_that_the_program_needs() {
    let folder = tempfile::tempdir().unwrap();
    let made = packages("image", folder.path());
    let root = folder.path().join("root");
    std::fs::create_dir(&root).unwrap();
    run(Command::new("tar").args(["--no-same-owner", "-xf"]).arg(made).arg("-C").arg(&root));
    // A user namespace provides the root privileges needed to change the root directory.
    let mut inside = Command::new("unshare");
    inside.args(["--map-root-user", "--root"]).arg(&root).arg("/usr/local/bin/tollgate");
    answers(&mut inside, "/data");
}
