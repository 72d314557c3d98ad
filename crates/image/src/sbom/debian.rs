//! Debian's packages as scanners expect them. Advisories name a release of Debian and a source package.
//! trivy takes those from the only `operating-system` component and from properties of its own; syft and
//! grype take them from that component and from the qualifiers `distro` and `upstream`.

use serde_json::{Value, json};

use super::{Component, encoded};
use crate::debian::Package;

/// The release of the suites in debian/index.rs.
const RELEASE: &str = "12";

pub fn debian_package(name: &str, version: &str) -> Component {
    Component { name: name.into(), version: version.into(), ..Component::default() }.with_source("")
}

/// A package as a line of `--packages`.
pub fn line(Package { name, version, source, sha256, source_version }: &Package) -> String {
    let source = source_version.iter().fold(source.clone(), |name, version| format!("{name}@{version}"));
    format!("{name} {version} {source} {sha256}")
}

pub(super) fn distribution() -> Value {
    json!({ "type": "operating-system", "bom-ref": "debian", "name": "debian", "version": RELEASE })
}

pub(super) fn properties((name, version): &(String, String)) -> Value {
    json!([
        { "name": "aquasecurity:trivy:SrcName", "value": name },
        { "name": "aquasecurity:trivy:SrcVersion", "value": version },
    ])
}

impl Component {
    /// `source` is `NAME@VERSION`, or `NAME (VERSION)` as in a control file.
    /// What it omits is the package's own.
    pub fn with_source(self, source: &str) -> Self {
        let mut words = source.split([' ', '@', '(', ')']).filter(|word| !word.is_empty());
        let (name, version) = (words.next().unwrap_or(&self.name), words.next().unwrap_or(&self.version));
        // The lock and the SBOM of release 0.4 name the source of the kernel's signatures.
        let name = if name == "linux-signed-6.12-amd64" { "linux-6.12" } else { name };
        let upstream = if version == self.version { name.into() } else { format!("{name}@{version}") };
        let [package, own, upstream] = [&self.name, &self.version, &upstream].map(|text| encoded(text));
        let purl = format!("pkg:deb/debian/{package}@{own}?distro=debian-{RELEASE}&upstream={upstream}");
        Self { purl, source: Some((name.into(), version.into())), ..self }
    }

    /// Completes a Debian package that was read from an SBOM, which an earlier release may have written.
    pub(super) fn with_source_of_purl(self) -> Self {
        if !self.purl.starts_with("pkg:deb/debian/") {
            return self;
        }
        let upstream = self.purl.split(['?', '&']).find_map(|it| it.strip_prefix("upstream="));
        // Debian's names and versions have no other character that is encoded.
        let source = upstream.unwrap_or_default().replace("%40", "@").replace("%2B", "+").replace("%3A", ":");
        self.with_source(&source)
    }
}
