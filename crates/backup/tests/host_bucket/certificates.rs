//! `ca` with certificates as openssl makes them. Every client that takes a `ca` shares this verifier.

use std::io::Write as _;
use std::process::Command;
use std::sync::Arc;

use orama_backup::Sink as _;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::proxy::{self, Request};
use crate::{bucket, data, s3, start};

#[test]
fn a_ca_is_an_issuer_or_the_servers_own_certificate() {
    let (folder, server) = start();
    let openssl = |line: &str| {
        let output =
            Command::new("openssl").current_dir(&folder).args(line.split_whitespace()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let save = |name: &str, pem: &str| std::fs::write(folder.path().join(name), pem).unwrap();
    let [key, _] = ["key", "ca.key"].map(|name| {
        let key = openssl("genpkey -algorithm ec -pkeyopt ec_paramgen_curve:P-256");
        save(name, &key);
        key
    });
    let ca = openssl("req -x509 -key ca.key -subj /CN=ca");
    save("ca", &ca);
    let make = |more: &str| openssl(&format!("req -x509 -key key -subj {more}"));
    let plain = make("/O=example/CN=127.0.0.1");
    let named = make("/CN=store -addext subjectAltName=IP:127.0.0.1");
    let issued = make(
        "/CN=store -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE -CA ca -CAkey ca.key",
    );
    let other_name = make("/O=127.0.0.1/CN=127.0.0.10");
    let other_alt_name = make("/CN=127.0.0.1 -addext subjectAltName=DNS:other.example");
    save("request", &openssl("req -new -key key -subj /CN=127.0.0.1 -addext basicConstraints=CA:TRUE"));
    save("index", "");
    save(
        "config",
        "[own]\ndatabase=index\nserial=serial\npolicy=any\ncopy_extensions=copy\n[any]\ncommonName=supplied\n",
    );
    let expired = openssl(
        "ca -batch -config config -name own -selfsign -keyfile key -in request -outdir . -md sha256 -rand_serial \
         -startdate 20200101000000Z -enddate 20210101000000Z",
    );
    let pasted = format!("\u{feff}{ca}\nsubject=store\n{named}").replace('\n', " \r\n    ");

    for (case, served, listed, refusal) in [
        ("plain", &plain, &plain, None),
        ("named", &named, &named, None),
        ("issuer", &issued, &ca, None),
        ("without its issuer", &issued, &issued, None),
        ("first pasted", &issued, &pasted, None),
        ("second pasted", &named, &pasted, None),
        ("not listed", &named, &ca, Some("certificate")),
        ("another issuer", &issued, &plain, Some("UnknownIssuer")),
        ("another name", &other_name, &other_name, Some("not valid for name")),
        ("another alternative name", &other_alt_name, &other_alt_name, Some("not valid for name")),
        ("expired", &expired, &expired, Some("expired")),
    ] {
        let chain = vec![CertificateDer::from_pem_slice(served.as_bytes()).unwrap()];
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
        let config = rustls::ServerConfig::builder_with_provider(orama_config::trust::provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(chain, key);
        let (config, to) = (Arc::new(config.unwrap()), server.address);
        let address = proxy::listen(move |client| {
            let mut tls =
                rustls::StreamOwned::new(rustls::ServerConnection::new(config.clone()).unwrap(), client);
            let response = Request::read(&mut tls, to)?.forward();
            tls.write_all(&response)
        });
        let settings =
            format!("{}ca = \"\"\"{listed}\"\"\"", s3::settings(address).replace("http:", "https:"));
        let bucket = bucket(&settings).on_wait(move |_| panic!("{case} is retried"));
        match (bucket.put("a", &mut &data(300_000)[..]).map_err(|error| error.to_string()), refusal) {
            (Err(why), Some(cause)) => {
                assert!(why.contains(cause) && why.contains("[backup] ca"), "{case}: {why}")
            }
            (stored, refusal) => assert_eq!((stored, refusal), (Ok(()), None), "{case}"),
        }
    }
}
