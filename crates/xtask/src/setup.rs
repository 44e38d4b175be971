//! What a build needs on this machine, and its installation: a C++ compiler and libclang for RocksDB, and make for the
//! server's allocator.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::workspace::Workspace;

/// Something that a command needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Need {
    CppCompiler,
    Libclang,
    Make,
}

impl Need {
    /// What every build needs.
    const BUILD: [Need; 3] = [Need::CppCompiler, Need::Libclang, Need::Make];

    /// Its name in a sentence.
    fn what(self) -> String {
        match self {
            Need::CppCompiler => "a C++ compiler (`c++`), which compiles RocksDB".to_owned(),
            Need::Libclang => "libclang with its headers, which reads RocksDB's C interface".to_owned(),
            Need::Make => "`make`, which builds the server's allocator".to_owned(),
        }
    }

    /// The package that contains it, on Debian and its derivatives.
    fn package(self) -> &'static str {
        match self {
            Need::CppCompiler => "g++",
            Need::Libclang => "libclang-dev",
            Need::Make => "make",
        }
    }

    fn is_met(self) -> bool {
        match self {
            Need::CppCompiler => has_cpp_compiler(),
            Need::Libclang => has_libclang(),
            Need::Make => find_program("make").is_some(),
        }
    }
}

/// Installs what is missing, if possible, and says if this is a first build. The error says what to install.
pub(crate) fn ensure(workspace: &Workspace) -> Result<(), String> {
    let needs = missing(&Need::BUILD);
    for need in &needs {
        eprintln!("missing: {}", need.what());
    }
    if !needs.is_empty()
        && is_root()
        && find_program("apt-get").is_some()
        && let Err(problem) = install(&needs)
    {
        eprintln!("{problem}");
    }
    let needs = missing(&needs);
    if !needs.is_empty() {
        return Err(advice(&needs));
    }
    if !has_built_rocksdb(workspace.target()) {
        eprintln!(
            "This is a first build. \"How long it takes\" in docs/proof.md has its time; later builds are far quicker."
        );
    }
    Ok(())
}

fn missing(needs: &[Need]) -> Vec<Need> {
    needs.iter().copied().filter(|need| !need.is_met()).collect()
}

/// The packages that contain `needs`.
fn packages(needs: &[Need]) -> Vec<&'static str> {
    needs.iter().map(|need| need.package()).collect()
}

/// Updates the package lists once, and installs the packages for `needs`.
fn install(needs: &[Need]) -> Result<(), String> {
    let packages = packages(needs);
    eprintln!("installing {} with apt-get", packages.join(", "));
    // If no mirror can be reached, the lists and packages may still be on this machine.
    if let Err(problem) = apt_get(&["update", "--quiet"]) {
        eprintln!("{problem}");
    }
    apt_get(&[&["install", "--yes", "--quiet", "--no-install-recommends"], packages.as_slice()].concat())
}

fn apt_get(args: &[&str]) -> Result<(), String> {
    let mut command = Command::new("apt-get");
    // The output of apt-get goes to stderr, so that stdout has only the data of the command.
    let stdout = std::io::stderr();
    // A new machine often installs its updates just then. So wait up to 5 minutes for the lock on the packages.
    command
        .args(["-o", "DPkg::Lock::Timeout=300"])
        .args(args)
        .env("DEBIAN_FRONTEND", "noninteractive")
        .stdin(Stdio::null())
        .stdout(stdout);
    match command.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("expected `apt-get {}` to succeed, but it ended with {status}", args.join(" "))),
        Err(error) => Err(format!("expected to start apt-get, but it failed: {error}")),
    }
}

/// Instructions for a machine that lacks `needs`.
fn advice(needs: &[Need]) -> String {
    let whats: Vec<String> = needs.iter().map(|need| need.what()).collect();
    format!(
        "the build needs {}.
  Debian, Ubuntu: sudo apt-get install {}
  \
         Fedora: sudo dnf install gcc-c++ clang-devel make    Arch: sudo pacman -S gcc clang make    \
         macOS: xcode-select --install
  \
         A libclang in an unusual place is found through LIBCLANG_PATH=<its folder>, a compiler through CXX.",
        whats.join(", and "),
        packages(needs).join(" ")
    )
}

/// Whether this process runs as root. The owner of its entry in /proc is its user.
pub(crate) fn is_root() -> bool {
    std::fs::metadata("/proc/self").is_ok_and(|metadata| metadata.uid() == 0)
}

fn has_cpp_compiler() -> bool {
    // `.cargo/config.toml` sets CXX to our script, which needs `c++`.
    let named = std::env::var("CXX").ok().filter(|name| !name.is_empty() && !name.ends_with(".cargo/unity-c++"));
    // CXX may contain a wrapper and flags. The first word is the program.
    let program = named.as_deref().and_then(|name| name.split_whitespace().next()).unwrap_or("c++");
    find_program(program).is_some_and(|path| runs(Command::new(path).arg("--version")))
}

/// Whether `command` can be started and succeeds. Its output is discarded.
fn runs(command: &mut Command) -> bool {
    let quiet = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    quiet.status().is_ok_and(|status| status.success())
}

/// The path of `program`. It is looked up on PATH unless it is a path itself.
pub(crate) fn find_program(program: &str) -> Option<PathBuf> {
    if program.contains('/') {
        return Some(PathBuf::from(program)).filter(|path| path.is_file());
    }
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|folder| folder.join(program)).find(|candidate| candidate.is_file())
}

/// Whether there is a libclang, and the headers that it needs beside the system's.
fn has_libclang() -> bool {
    // If the user has set a folder, this trusts it.
    if let Some(path) = std::env::var_os("LIBCLANG_PATH") {
        let path = PathBuf::from(path);
        return path.is_file() || holds_libclang(&path);
    }
    let folders = libclang_folders();
    let has_headers = folders.iter().any(|folder| holds_clang_headers(&folder.join("clang")));
    // On macOS, the developer tools find both by themselves.
    cfg!(target_os = "macos") || (folders.iter().any(|folder| holds_libclang(folder)) && has_headers)
}

/// The folders in which distributions install libclang: the one that llvm-config names, LLVM's own, and the system's.
fn libclang_folders() -> Vec<PathBuf> {
    let mut folders = Vec::new();
    let asked = Command::new("llvm-config").arg("--libdir").stdin(Stdio::null()).stderr(Stdio::null()).output();
    if let Ok(output) = asked
        && output.status.success()
    {
        folders.push(PathBuf::from(String::from_utf8_lossy(&output.stdout).trim()));
    }
    for parent in ["/usr/lib", "/usr/local"] {
        let Ok(entries) = std::fs::read_dir(parent) else { continue };
        let llvm = entries.flatten().filter(|entry| entry.file_name().to_string_lossy().starts_with("llvm"));
        folders.extend(llvm.map(|entry| entry.path().join("lib")));
    }
    let multiarch = format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    folders.extend([&multiarch, "/usr/lib64", "/usr/lib", "/usr/local/lib64", "/usr/local/lib"].map(PathBuf::from));
    folders
}

fn holds_libclang(folder: &Path) -> bool {
    let Ok(entries) = std::fs::read_dir(folder) else { return false };
    entries.flatten().any(|entry| is_libclang(&entry.file_name().to_string_lossy()))
}

/// Accepts `libclang.so`, `libclang-14.so.1` and `libclang.dylib`, but not `libclang-cpp.so.14` or `libclang_rt.asan.so`.
fn is_libclang(file: &str) -> bool {
    let Some(rest) = file.strip_prefix("libclang") else { return false };
    let Some(end) = rest.find(".so").or_else(|| rest.find(".dylib")) else { return false };
    let version = &rest[..end];
    version.is_empty()
        || version.strip_prefix('-').is_some_and(|digits| digits.bytes().all(|b| b.is_ascii_digit() || b == b'.'))
}

/// Whether `folder` (`…/lib/clang`) has a version with the compiler's headers.
fn holds_clang_headers(folder: &Path) -> bool {
    let Ok(versions) = std::fs::read_dir(folder) else { return false };
    versions.flatten().any(|version| version.path().join("include/stddef.h").is_file())
}

/// Whether `target` has a compiled RocksDB from a build with the dev profile.
pub(crate) fn has_built_rocksdb(target: &Path) -> bool {
    let Ok(builds) = std::fs::read_dir(target.join("debug/build/librocksdb-sys")) else { return false };
    builds.flatten().any(|build| build.path().join("out/librocksdb.a").is_file())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_libclang_is_known_by_its_name() {
        for file in [
            "libclang.so",
            "libclang.so.1",
            "libclang-14.so",
            "libclang-14.so.1",
            "libclang-14.so.14.0.6",
            "libclang.dylib",
        ] {
            assert!(is_libclang(file), "{file}");
        }
        for file in ["libclang-cpp.so.14", "libclang_rt.asan-x86_64.so", "libclang.a", "libc.so", "clang.so"] {
            assert!(!is_libclang(file), "{file}");
        }
    }

    #[test]
    fn the_advice_names_the_packages_to_install() {
        let text = advice(&[Need::CppCompiler, Need::Libclang]);
        assert!(text.contains("apt-get install g++ libclang-dev"), "{text}");
        let text = advice(&[Need::Libclang]);
        assert!(text.contains("apt-get install libclang-dev") && !text.contains("g++ "), "{text}");
    }

    #[test]
    fn programs_are_looked_up_on_the_path() {
        assert!(find_program("sh").is_some_and(|path| path.is_absolute()));
        assert_eq!(find_program("no-such-program-anywhere"), None);
        assert_eq!(find_program("/no/such/program"), None);
    }

    #[test]
    fn rocksdb_is_found_where_cargo_puts_it() -> Result<(), String> {
        let project = crate::files::Scratch::new("rocksdb-layout")?;
        let script =
            r#"fn main() { std::fs::write(std::env::var("OUT_DIR").unwrap() + "/librocksdb.a", "").unwrap(); }"#;
        let manifest = "[package]\nname = 'librocksdb-sys'\nedition = '2024'\n[workspace]";
        for (name, text) in [("Cargo.toml", manifest), ("build.rs", script), ("src/lib.rs", "")] {
            crate::files::write(&project.0.join(name), text)?;
        }
        assert!(!has_built_rocksdb(&project.0.join("target")));
        crate::files::output(Command::new("cargo").args(["build", "--target-dir", "target"]).current_dir(&project.0))?;
        assert!(has_built_rocksdb(&project.0.join("target")));
        Ok(())
    }
}
