//! A certificate for a public name beside the gateways' own.

use crate::harness::{Gateway, reaches};
use serde_json::{Value, json};

const NAME: &str = "orama.example.com";

/// PEM texts of a certificate for this name and its key.
fn made(name: &str) -> (String, String) {
    let made = rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
    (made.cert.pem(), made.signing_key.serialize_pem())
}

async fn give(gateway: &Gateway, name: &str, (certificate, key): (&str, &str)) -> (u16, Value) {
    let given = json!({ "name": name, "certificate": certificate, "key": key });
    let (status, body) = gateway.post("/v1/cluster/public-certificate", given).await;
    (status.as_u16(), body)
}

#[actix_web::test]
async fn a_public_name_has_a_certificate_of_its_own_also_after_a_restart() {
    let mut gateway = Gateway::start().await;
    let own = std::fs::read_to_string(&gateway.running.as_ref().unwrap().certificate.as_ref().unwrap().1);
    let own = own.unwrap();
    let ((certificate, key), local) = (made(NAME), made("localhost"));
    assert!(!reaches(&gateway, NAME, &certificate).await);
    for (name, certificate, key, why) in [
        ("other.example.com", &certificate, &key, "is not for the name other.example.com"),
        ("localhost", &local.0, &local.1, "own certificate is for localhost"),
        (NAME, &certificate, &made(NAME).1, "do not belong together"),
        (NAME, &key, &key, "not a PEM chain of X.509 certificates"),
        (NAME, &certificate, &certificate, "not a private key in PEM format"),
        ("a name", &certificate, &key, "is not for the name a name"),
    ] {
        let (status, body) = give(&gateway, name, (certificate, key)).await;
        assert!(status == 400 && body.to_string().contains(why), "{status} {body}, not {why}");
    }
    assert!(!reaches(&gateway, NAME, &certificate).await);

    assert_eq!(give(&gateway, NAME, (&certificate, &key)).await.0, 200);
    for _ in 0..2 {
        assert!(reaches(&gateway, NAME, &certificate).await);
        assert!(reaches(&gateway, "localhost", &own).await, "who knows the gateways' own is not disturbed");
        gateway.stop().await;
        gateway.run().await;
    }
    // Renewed without a restart.
    let (renewed, key) = made(NAME);
    assert_eq!(give(&gateway, NAME, (&renewed, &key)).await.0, 200);
    assert!(reaches(&gateway, NAME, &renewed).await && !reaches(&gateway, NAME, &certificate).await);
    // Who reads the registry has no key.
    let stored = gateway.registry().public_certificate().unwrap().unwrap();
    assert!(stored.contains("sealed_key") && !stored.contains("PRIVATE KEY"), "{stored}");
}
