use super::*;

fn all(stream: Result<Stream<&[u8]>>) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    stream?.read_to_end(&mut bytes).map(|_| bytes)
}

#[test]
fn a_file_opens_whole_or_not_at_all() {
    let identity = Identity::generate().unwrap();
    for length in [0, 1, CHUNK_BYTES, 2 * CHUNK_BYTES + 1] {
        let plaintext = vec![7; length];
        let file = all(encrypt(identity.recipient(), None, &plaintext[..])).unwrap();
        assert_eq!(all(decrypt(&identity, None, &file[..])).unwrap(), plaintext);
        let payload_at = file.len() - length - length.div_ceil(CHUNK_BYTES).max(1) * SEAL_BYTES;
        let ends = [payload_at + CHUNK_BYTES + SEAL_BYTES, file.len() - 1];
        for at in (0..=payload_at).step_by(7).chain(ends).chain([payload_at]).filter(|at| *at < file.len()) {
            assert!(all(decrypt(&identity, None, &file[..at])).is_err(), "{length} cut at {at}");
            let mut changed = file.clone();
            changed[at] ^= 1;
            assert!(all(decrypt(&identity, None, &changed[..])).is_err(), "{length} changed at {at}");
        }
        assert!(all(decrypt(&identity, None, &[&file[..], b"x"].concat()[..])).is_err());
        assert!(all(decrypt(&Identity::generate().unwrap(), None, &file[..])).is_err());
    }
}

#[test]
fn a_tag_binds_the_writer_and_the_name() {
    let identity = Identity::generate().unwrap();
    let tag = Tag { key: &[1; 32], name: "a" };
    let opens = |written| {
        let file = all(encrypt(identity.recipient(), written, &b"text"[..])).unwrap();
        all(decrypt(&identity, Some(tag), &file[..])).is_ok()
    };
    assert!(opens(Some(tag)));
    assert!(!opens(None) && !opens(Some(Tag { name: "b", ..tag })));
    assert!(!opens(Some(Tag { key: &[2; 32], ..tag })));
}

#[test]
fn a_mistyped_or_weak_recipient_is_refused() {
    let recipient = Identity::from_bytes(&[0x42; 32]).recipient();
    let text = recipient.to_string();
    assert_eq!(Recipient::parse(&text), Some(recipient));
    assert_eq!(Recipient::parse(&text.replacen("age1z", "age1q", 1)), None);
    assert!(encrypt(Recipient([0; 32].into()), None, &b""[..]).is_err());
}

#[test]
fn every_stanza_is_tried_and_must_be_well_formed() {
    let identity = Identity::generate().unwrap();
    let [own, other] = [&identity, &Identity::generate().unwrap()].map(|to| {
        let file = all(encrypt(to.recipient(), None, &b""[..])).unwrap();
        String::from_iter(String::from_utf8_lossy(&file).split_inclusive('\n').skip(1).take(2))
    });
    let (full, zero) = ("A".repeat(64), "A".repeat(43));
    for (stanza, is_valid) in [
        (&*other, true),
        ("-> unknown a b\n\n", true),
        (&format!("-> unknown\n{full}\n\n"), true),
        (&format!("-> unknown\n{full}\n"), false),
        (&format!("-> unknown\n{full}AA\n"), false),
        (&format!("-> X25519 {zero}\n{zero}\n"), false),
        (&other.replacen('\n', " more\n", 1), false),
        ("-> unknown\n", false),
        ("-> unknown  a\n\n", false),
        ("-> unknown\r\n\n", false),
        ("-> unknown\nAB\n", false),
        ("-> unknown\nAA==\n", false),
        ("-> scrypt a 1\n\n", false),
        ("text\n", false),
    ] {
        for header in [[VERSION, stanza, &own].concat(), [VERSION, &own, stanza].concat()] {
            assert_eq!(identity.file_key(&header).is_some(), is_valid, "{header}");
        }
    }
}
