//! What the commands need on this machine, and its installation: a C++ compiler and libclang for RocksDB, make for the
//! server's allocator, and the programs for the tests.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::workspace::Workspace;

/// The programs for the tests, one on each line: `PROGRAM PACKAGE`. The chaos drills read the same list.
const PROGRAMS: &str = include_str!("programs.txt");

/// Folders with programs for administrators. They are not on every PATH.
const ADMIN_FOLDERS: [&str; 2] = ["/usr/sbin", "/sbin"];

/// What a command will do on this machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Build the server.
    Build,
    /// Build the server and run all tests.
    Test,
}

/// Something that a command needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Need {
    CppCompiler,
    Libclang,
    Make,
    /// Python's virtual environments. The programs that check `deploy/` are installed in one.
    PythonVenv,
    /// A program for the tests.
    Program {
        name: &'static str,
        package: &'static str,
    },
}

impl Need {
    /// What every build needs.
    const BUILD: [Need; 3] = [Need::CppCompiler, Need::Libclang, Need::Make];

    /// What tests need beside that.
    fn of_tests() -> impl Iterator<Item = Need> {
        programs().map(|(name, package)| Need::Program { name, package }).chain([Need::PythonVenv])
    }

    /// Its name in a sentence.
    fn what(self) -> String {
        match self {
            Need::CppCompiler => "a C++ compiler (`c++`), which compiles RocksDB".to_owned(),
            Need::Libclang => "libclang with its headers, which reads RocksDB's C interface".to_owned(),
            Need::Make => "`make`, which builds the server's allocator".to_owned(),
            Need::PythonVenv => "Python's `venv`, for the programs that check deploy/".to_owned(),
            Need::Program { name, .. } => format!("`{name}`, which the tests need"),
        }
    }

    /// The package that contains it, on Debian and its derivatives.
    fn package(self) -> &'static str {
        match self {
            Need::CppCompiler => "g++",
            Need::Libclang => "libclang-dev",
            Need::Make => "make",
            Need::PythonVenv => "python3-venv",
            Need::Program { package, .. } => package,
        }
    }

    fn is_met(self) -> bool {
        match self {
            Need::CppCompiler => has_cpp_compiler(),
            Need::Libclang => has_libclang(),
            Need::Make => find_program("make").is_some(),
            Need::PythonVenv => runs(Command::new("python3").args(["-c", "import ensurepip, venv"])),
            Need::Program { name, .. } => {
                let is_there = |folder: &str| Path::new(folder).join(name).is_file();
                find_program(name).is_some() || ADMIN_FOLDERS.into_iter().any(is_there)
            }
        }
    }
}

/// The programs for the tests, with their packages.
fn programs() -> impl Iterator<Item = (&'static str, &'static str)> {
    PROGRAMS.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once(' '))
}

/// Installs what is missing, if possible, and says if this is a first build.
///
/// The error says exactly what to install. If only tests lack something, this prints a note and succeeds. Tests that
/// need it then fail, or are skipped without root.
pub(crate) fn ensure(workspace: &Workspace, purpose: Purpose) -> Result<(), String> {
    let mut needs = Need::BUILD.to_vec();
    if purpose == Purpose::Test {
        needs.extend(Need::of_tests());
    }
    let missing = missing(&needs);
    if !missing.is_empty() {
        for need in &missing {
            eprintln!("missing: {}", need.what());
        }
        if is_root()
            && find_program("apt-get").is_some()
            && let Err(problem) = install(&missing)
        {
            eprintln!("{problem}");
        }
        let missing = self::missing(&missing);
        if missing.iter().any(|need| Need::BUILD.contains(need)) {
            return Err(advice(&missing));
        }
        if !missing.is_empty() {
            eprintln!(
                "{}\n  Tests that need it do not pass. Without `venv`, cargo-nextest must be on PATH.",
                advice(&missing)
            );
        }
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

/// The packages that contain `needs`, without repeats.
fn packages(needs: &[Need]) -> Vec<&'static str> {
    let mut packages: Vec<&str> = needs.iter().map(|need| need.package()).collect();
    packages.sort_unstable();
    packages.dedup();
    packages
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
    let mut text = format!("expected {}, but the machine lacks it.\n", whats.join(", and "));
    text.push_str(&format!("  Debian, Ubuntu: sudo apt-get install {}", packages(needs).join(" ")));
    if needs.iter().any(|need| Need::BUILD.contains(need)) {
        text.push_str(
            "\n  Fedora: sudo dnf install gcc-c++ clang-devel make    Arch: sudo pacman -S gcc clang make    \
             macOS: xcode-select --install\n  \
             A libclang in an unusual place is found through LIBCLANG_PATH=<its folder>, a compiler through CXX.",
        );
    }
    text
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
        let two_of_one_package: Vec<Need> =
            Need::of_tests().filter(|need| need.package() == "iproute2" || need.package() == "nftables").collect();
        let text = advice(&two_of_one_package);
        assert!(text.ends_with("apt-get install iproute2 nftables"), "{text}");
    }

    #[test]
    fn every_program_of_the_list_has_a_package() {
        for line in PROGRAMS.lines().filter(|line| !line.starts_with('#')) {
            let words: Vec<&str> = line.split(' ').collect();
            assert!(matches!(words[..], [program, package] if !program.is_empty() && !package.is_empty()), "{line:?}");
        }
        assert!(programs().any(|(name, package)| (name, package) == ("nft", "nftables")));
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
