//! Sets `cfg(bundled_rocksdb)` if librocksdb-sys compiles RocksDB from its own sources. `src/rocks/heap.rs` says why that matters.
//! Such a RocksDB gets its C++ library linked statically.

use std::path::PathBuf;
use std::process::Command;
use std::{env, fs, io};

fn main() -> io::Result<()> {
    println!("cargo::rustc-check-cfg=cfg(bundled_rocksdb)");
    println!("cargo::rerun-if-env-changed=ROCKSDB_COMPILE");
    println!("cargo::rerun-if-env-changed=ROCKSDB_LIB_DIR");
    // librocksdb-sys does not tell what it has done, so this follows its rule for Linux. `ROCKSDB_STATIC` only says how the library
    // in `ROCKSDB_LIB_DIR` is linked.
    let is_forced = env::var("ROCKSDB_COMPILE").is_ok_and(|value| value == "1" || value.eq_ignore_ascii_case("true"));
    if is_forced || env::var("ROCKSDB_LIB_DIR").is_err() {
        println!("cargo::rustc-cfg=bundled_rocksdb");
        prefer_static_libstdcxx()?;
    }
    Ok(())
}

/// A compiler that is newer than the system has a libstdc++ that other machines lack. The linker takes the archive if the first folder
/// that it searches has nothing else.
fn prefer_static_libstdcxx() -> io::Result<()> {
    println!("cargo::rerun-if-env-changed=CXX");
    if env::var("HOST") != env::var("TARGET") {
        return Ok(());
    }
    let mut compiler = Command::new(env::var_os("CXX").unwrap_or("c++".into()));
    let said = compiler.arg("-print-file-name=libstdc++.a").output().map(|output| output.stdout).unwrap_or_default();
    // Without such an archive, the compiler repeats the name.
    let archive = PathBuf::from(String::from_utf8_lossy(&said).trim());
    if let Some(folder) = env::var_os("OUT_DIR").map(PathBuf::from).filter(|_| archive.is_absolute()) {
        fs::write(folder.join("libstdc++.a"), fs::read(archive)?)?;
        println!("cargo::rustc-link-search=native={}", folder.display());
    }
    Ok(())
}
