//! Statements that 9ed1074 signed: each has the same text today, and its signature still holds.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::str::FromStr;

use orama_testing::releases::OLDEST;
use orama_wallet::statement::{
    Admission, Appointment, Certificate, Deed, Dismissal, Gateway, Genesis, OneTimeKey, Order, Recovery,
    Unlock, UnlockKind, UtcSeconds, VolumeId, WireguardKey,
};
use orama_wallet::{Address, SignIn, Signature};

const OWNER: &str = "0x19E7E376E7C213B7E7e7e46cc70A5dD086DAff2A";
const CERTIFICATE: [u8; 32] = [0xcc; 32];

/// The text of a statement that is also sent as text, and therefore must parse.
fn parsed<T: ToString + FromStr<Err: Debug> + PartialEq + Debug>(statement: T) -> String {
    let text = statement.to_string();
    assert_eq!(text.parse::<T>().unwrap(), statement);
    text
}

fn issued() -> UtcSeconds {
    UtcSeconds::from_unix_seconds(1_800_000_000).unwrap()
}

fn statements() -> BTreeMap<&'static str, String> {
    let node = || "node-10.0.0.2".parse().unwrap();
    let [wireguard, other] = [2, 1].map(|byte| WireguardKey::from_bytes([byte; 32]));
    let (valid_until, one_time_key) = (issued(), OneTimeKey::from_bytes(&[4; 65]).unwrap());
    let url = "https://203.0.113.7:8443".parse().unwrap();
    let admission = Admission { node: node(), wireguard, cluster: other };
    let unlock =
        |kind| Unlock { kind, node: node(), volume: VolumeId::from_bytes([0x11; 16]), challenge: [0x5a; 32] };
    let order = |deed| Order { node: "node-10.0.0.2", boot: "0b1e7a52-6d0c-4c5e-9a39-2f6f1c1d8e44", deed };
    let appointment =
        Appointment { wallet: Address::from_bytes([0xab; 20]), role: "operate", certificate: CERTIFICATE };
    BTreeMap::from([
        (
            "genesis",
            parsed(Genesis { node: node(), wireguard, one_time_key, configuration: [0xc5; 32], valid_until }),
        ),
        ("recovery", parsed(Recovery { wireguard, operator: other, valid_until })),
        ("gateway", parsed(Gateway { wireguard, url, certificate: CERTIFICATE, valid_until })),
        ("admission", admission.to_string()),
        ("dismissal", parsed(Dismissal(admission))),
        ("certificate", Certificate(CERTIFICATE).to_string()),
        ("operator", appointment.to_string()),
        ("power off", order(Deed::PowerOff).to_string()),
        ("install", order(Deed::Install("0.2.0")).to_string()),
        ("unlock genesis", parsed(unlock(UnlockKind::Genesis))),
        ("unlock recovery", parsed(unlock(UnlockKind::Recovery))),
    ])
}

#[test]
fn signed_statements_still_hold() {
    let signed: BTreeMap<String, (String, String)> =
        serde_json::from_str(&OLDEST.text("statements.json")).unwrap();
    let today = statements();
    assert!(signed.keys().eq(today.keys()));
    for (kind, (text, signature)) in &signed {
        assert_eq!(&today[kind.as_str()], text);
        signature.parse::<Signature>().unwrap().verify(text, &OWNER.parse().unwrap()).expect(kind);
    }
}

#[test]
fn a_sign_in_still_holds() {
    let wallet = SignIn::check(OLDEST.text("sign-in").trim(), CERTIFICATE, issued()).unwrap();
    assert_eq!(wallet.to_string(), OWNER);
}
