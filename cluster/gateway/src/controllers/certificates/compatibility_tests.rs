//! The certificate of a service's name, as a gateway of release 0.6 sealed it into the registry.

use orama_testing::releases::V0_6;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;

use super::resolver::{Certificates, Holder};

#[test]
fn a_site_certificate_opens_with_the_gateways_key() {
    let folder = tempfile::tempdir().unwrap();
    let store = rusqlite::Connection::open(folder.path().join("gateway.db")).unwrap();
    store.execute_batch(&V0_6.text("deployed/registry.sql")).unwrap();
    let registry = crate::registry::for_test(folder.path());

    let key = PrivateKeyDer::from_pem_slice(&V0_6.bytes("deployed/tls.key")).unwrap();
    let chain = vec![CertificateDer::from_pem_slice(&V0_6.bytes("deployed/tls.crt")).unwrap()];
    let own = CertifiedKey::from_der(chain, key.clone_key(), &orama_config::trust::provider()).unwrap();
    let certificates = Certificates::new(own, &key).unwrap();
    certificates.load(&registry).unwrap();

    let held = certificates.held(Holder::Service, "shop.test").expect("a certificate whose key has opened");
    let installed = CertificateDer::from_pem_slice(&V0_6.bytes("deployed/shop.crt")).unwrap();
    assert_eq!(held.first(), &installed[..]);
}
