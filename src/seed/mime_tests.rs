use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::seed::sources::parse_user_data;

const SEED: &str = "[network]\n\nmtu = 1400\n";
const SCRIPT: &str = "Content-Type: text/cloud-config\n\n#cloud-config\npassword: hunter2\n";

fn multipart(boundary: &str, parts: &[&str]) -> String {
    let parts = String::from_iter(parts.iter().map(|part| format!("--{boundary}\n{part}\n")));
    format!(
        "MIME-Version: 1.0\nContent-type: multipart/mixed;\n boundary=\"{boundary}\"\n\nhello\n{parts}--{boundary}--\nbye\n"
    )
}

#[test]
fn a_seed_is_found_among_the_parts() {
    let plain = format!("Content-Type: text/plain; charset=\"us-ascii\"\n\n{SEED}");
    let encoded = STANDARD.encode(SEED);
    let base64 = format!("Content-Transfer-Encoding: BASE64\n\n{}\n{}\n", &encoded[..8], &encoded[8..]);
    for text in [
        plain.clone(),
        multipart("a", &["Content-Transfer-Encoding: quoted-printable\n\n[network]\nmtu =3D 14=\n00"]),
        (0..4).fold(plain.clone(), |inner, depth| multipart(&format!("b{depth}"), &[&inner])),
        multipart("==1==", &[SCRIPT, &plain, "\n# nothing"]),
        multipart("a", &[&base64, "Content-Type: text/cloud-config\n\nusers: []"]).replace('\n', "\r\n"),
        format!("From nobody\n{}", multipart("a", &[SCRIPT, &multipart("ab", &[&plain])])),
        format!("# Content-Type: only a comment\n{SEED}"),
    ] {
        assert_eq!(parse_user_data(&text).unwrap().network.unwrap().mtu, Some(1400), "{text}");
    }
}

#[test]
fn anything_but_one_good_seed_is_reported() {
    let part = format!("\n{SEED}");
    let nested = (0..50).fold(part.clone(), |inner, depth| multipart(&format!("b{depth}"), &[&inner]));
    for (text, words) in [
        (multipart("a", &[SCRIPT]), "none of its MIME parts"),
        (multipart("a", &[&part, &part]), "several"),
        (multipart("a", &[SCRIPT, &part.replace("mtu", "mut")]), "line 3: unknown field `mut`"),
        (nested, "none of its MIME parts"),
    ] {
        let said = parse_user_data(&text).unwrap_err();
        assert!(said.contains(words), "{said}");
    }
}
