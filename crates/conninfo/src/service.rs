//! The service file, `pg_service.conf`: parameters under a name.

use std::path::{Path, PathBuf};

use crate::{Conninfo, Error, files};

/// Where builds of libpq look for the file of the system: Debian's, the RPMs', and one from source.
const SYSTEM: [&str; 3] = ["/etc/postgresql-common", "/etc/sysconfig/pgsql", "/usr/local/pgsql/etc"];

impl Conninfo {
    /// Takes what is still missing from the first file that has the service. `system` is `PGSYSCONFDIR`.
    pub(crate) fn add_service(&mut self, system: Option<String>) -> Result<(), Error> {
        let Some(service) = self.text("service").map(str::to_owned) else { return Ok(()) };
        let own = self.path("servicefile", ".pg_service.conf");
        if let Some(path) = own.as_ref().filter(|path| self.text("servicefile").is_some() && !path.exists()) {
            return Err(Error::invalid("a service file", format!("{path:?} in PGSERVICEFILE, which does not exist")));
        }
        let folders = system.map_or_else(|| SYSTEM.map(PathBuf::from).to_vec(), |folder| vec![folder.into()]);
        let paths: Vec<_> =
            own.into_iter().chain(folders.iter().map(|folder| folder.join("pg_service.conf"))).collect();
        for path in &paths {
            if self.add_section(path, &service)? {
                return Ok(());
            }
        }
        Err(Error::invalid("a service that is defined", format!("service {service:?}, which is in none of {paths:?}")))
    }

    /// Returns whether the file has the service.
    fn add_section(&mut self, path: &Path, service: &str) -> Result<bool, Error> {
        let bytes = files::read("the service file", path)?.unwrap_or_default();
        let mut lines = bytes.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).zip(1..);
        let heading = format!("[{service}]");
        if !lines.any(|(line, _)| line.starts_with(heading.as_bytes())) {
            return Ok(false);
        }
        let section = lines.take_while(|(line, _)| !line.starts_with(b"["));
        for (line, number) in section.filter(|(line, _)| !line.is_empty() && !line.starts_with(b"#")) {
            let origin = format!("line {number} of {path:?}");
            let wrong = |got: &str| Error::invalid("name=value without spaces at the =", format!("{got} in {origin}"));
            if line.starts_with(b"ldap") {
                return Err(wrong("a lookup in LDAP, which is not supported,"));
            }
            let mut parts = line.splitn(2, |byte| *byte == b'=');
            let name = String::from_utf8_lossy(parts.next().unwrap_or_default());
            let value = parts.next().filter(|_| !name.contains(' ')).ok_or_else(|| wrong("another text"))?;
            if matches!(&*name, "service" | "servicefile") {
                return Err(Error::invalid("no service within a service", format!("{name} in {origin}")));
            }
            self.add(&name, value.to_vec(), &origin)?;
        }
        Ok(true)
    }
}
