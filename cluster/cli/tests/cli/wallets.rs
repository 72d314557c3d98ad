//! New wallets, the desktop wallet and external signers: which is chosen, and what bad answers do. `host_install` has
//! them sign for a running cluster, with eth-account.

use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixListener;
use std::process::Command;

use orama_wallet::{SecretKey, archive};
use serde_json::{Value, json};

use crate::recovery::owner;
use crate::release::address;
use crate::support::{Answer, FakeGateway, Orama, Ran, Request, fake_rw, listen_at, ok};

const DEFAULT_SOCKET: &str = ".rootwallet/agent.sock";

/// Has the account of the secret key `[byte; 32]`, and answers requests to sign as `sign` says.
fn desktop(
    byte: u8,
    sign: impl Fn(&str) -> Answer + Send + 'static,
) -> impl Fn(&Request, usize) -> Answer + Send {
    move |request, _| match request.line.as_str() {
        "GET /v1/wallet/address?chain=evm" => {
            ok(&json!({ "ok": true, "data": { "address": address(byte).to_lowercase(), "chain": "evm" } })
                .to_string())
        }
        "POST /v1/wallet/sign" => {
            let body: Value = serde_json::from_str(&request.body).unwrap();
            assert_eq!(body, json!({ "message": body["message"], "chain": "evm" }));
            sign(body["message"].as_str().unwrap())
        }
        other => panic!("{other}"),
    }
}

fn signed(byte: u8, text: &str) -> String {
    let signature = SecretKey::from_bytes(&[byte; 32]).unwrap().sign(text);
    json!({ "ok": true, "data": { "signature": format!("0x{signature}") } }).to_string()
}

fn account(byte: u8) -> impl Fn(&Request, usize) -> Answer + Send {
    desktop(byte, move |text| ok(&signed(byte, text)))
}

#[track_caller]
fn shown(orama: &Orama, flags: &[&str]) -> String {
    let ran = orama.run(&[&["--json", "wallet"], flags].concat(), "");
    assert_eq!(ran.code, 0, "{ran:?}");
    serde_json::from_str::<Value>(&ran.out).unwrap()["address"].as_str().unwrap().into()
}

#[track_caller]
fn assert_fails(ran: &Ran, code: i32, words: &str) {
    assert!(ran.code == code && ran.out.is_empty() && ran.err.contains(words), "{words}: {ran:?}");
}

#[test]
fn a_new_wallet_is_private_found_without_a_flag_and_never_overwritten() {
    let orama = Orama::new();
    let path = orama.folder.path().join(".config/orama/wallet.json");
    let new = |password| orama.run(&["wallet", "new", "--password-file", "-"], password);
    assert_fails(&orama.run(&["wallet"], ""), 2, "orama wallet new");
    for password in ["\n", "two\nlines"] {
        assert_fails(&new(password), 2, "not one line");
    }
    let ran = new("a long enough password\n");
    assert!(ran.code == 0 && ran.err.contains("offline") && !ran.err.contains("--keystore"), "{ran:?}");
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    assert_fails(&new("another password"), 2, "never overwritten");
    orama.file("password", "a long enough password");
    assert!(ran.out.contains(&shown(&orama, &["--password-file", "password"])), "{ran:?}");

    // A wallet that was found before stays selected.
    listen_at(&orama.folder.path().join(DEFAULT_SOCKET), account(0x33));
    assert!(!ran.out.contains(&shown(&orama, &[])));
    let orama = orama.variable("ORAMA_KEYSTORE", "dev.json").variable("ORAMA_PASSWORD_FILE", "password");
    assert_fails(&orama.run(&["wallet", "new", "second.json"], ""), 2, "password of another wallet");
}

#[test]
fn a_new_wallet_that_is_not_written_shows_no_address_and_blocks_no_retry() {
    let orama = Orama::new();
    orama.file("password", "a long enough password");
    let (new, folder) =
        (["wallet", "new", "a/b/wallet.json", "--password-file", "password"], orama.folder.path());
    // No file may grow. The write fails as on a full disk, or the signal ends the process in it as a power cut does.
    for (signal, code, left) in [("trap '' XFSZ", Some(2), 0), ("ulimit -c 0", None, 1)] {
        let script = format!("{signal}; ulimit -f 0; exec \"$0\" \"$@\"");
        let mut command = Command::new("/bin/sh");
        command.args(["-c", &script, env!("CARGO_BIN_EXE_orama")]).args(new);
        let ran = command.env_clear().env("HOME", folder).current_dir(folder).output().unwrap();
        assert!(ran.status.code() == code && ran.stdout.is_empty(), "{ran:?}");
        assert_eq!(folder.join("a/b").read_dir().unwrap().count(), left, "temporary files");
    }
    let ran = orama.run(&new, "");
    assert!(
        ran.out.contains(&shown(&orama, &["--keystore", new[2], "--password-file", "password"])),
        "{ran:?}"
    );
    assert_eq!(folder.join("a").metadata().unwrap().permissions().mode() & 0o777, 0o700);

    orama.file("empty.json", "");
    assert_fails(&orama.run(&["wallet", "new", "empty.json"], ""), 2, "`rm empty.json`");
}

#[test]
fn the_desktop_wallet_is_used_when_there_is_no_other_or_on_request() {
    let orama = Orama::new().variable("ALL_PROXY", "http://127.0.0.1:1");
    let home = orama.folder.path().to_owned();
    listen_at(&home.join(DEFAULT_SOCKET), account(0x22));
    listen_at(&home.join("other.sock"), account(0x33));
    assert_eq!(shown(&orama, &[]), address(0x22));
    let orama = orama.variable("RW_AGENT_SOCK", "other.sock");
    assert_eq!(shown(&orama, &[]), address(0x33));

    std::os::unix::fs::symlink(fake_rw(), home.join("rw")).unwrap();
    let orama = orama.variable("PATH", home.to_str().unwrap());
    assert_eq!(shown(&orama, &[]), address(0x11));
    assert_eq!(
        shown(&orama.variable("ORAMA_KEYSTORE", "missing.json"), &["--desktop-wallet"]),
        address(0x33)
    );
}

#[test]
fn a_desktop_wallet_that_is_not_running_is_named() {
    let orama = Orama::new();
    assert_fails(&orama.run(&["wallet", "--desktop-wallet"], ""), 2, DEFAULT_SOCKET);
    let socket = orama.file(DEFAULT_SOCKET, "");
    assert_fails(&orama.run(&["wallet"], ""), 2, "it is not a socket");
    std::fs::remove_file(&socket).unwrap();
    // What a wallet that crashed leaves behind.
    drop(UnixListener::bind(&socket).unwrap());
    assert_fails(&orama.run(&["wallet"], ""), 1, "start the desktop wallet");
}

#[test]
fn only_a_valid_signature_of_the_desktop_wallets_account_is_used() {
    let denied = r#"{"ok":false,"error":"denied\u001b[2J","code":"APPROVAL_DENIED"}"#;
    for (answer, words) in [
        (Answer::Json(403, denied.into()), "denied [2J (code APPROVAL_DENIED)"),
        (ok(denied), "APPROVAL_DENIED"),
        (Answer::Json(413, "too large".into()), "HTTP status 413"),
        (ok(r#"{"ok":true,"data":[]}"#), "unexpected answer"),
        (ok(r#"{"ok":true,"data":{"signature":"0x12"}}"#), "65 bytes"),
        (ok(&signed(0x11, "another text")), "cannot use the desktop wallet's signature"),
        (ok(&" ".repeat(1 << 20)), "limit"),
        (Answer::Raw(Vec::new()), "cannot get the signature"),
    ] {
        let orama = Orama::new();
        listen_at(&orama.folder.path().join(DEFAULT_SOCKET), desktop(0x11, move |_| answer.clone()));
        assert_fails(&orama.run(&["wallet"], ""), 1, words);
    }
}

#[test]
fn the_desktop_wallet_may_answer_in_chunks() {
    let orama = Orama::new();
    let chunked = |text: &str| {
        let (head, body) = ("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked", signed(0x11, text));
        Answer::Raw(format!("{head}\r\n\r\n{:x}\r\n{body}\r\n0\r\n\r\n", body.len()).into_bytes())
    };
    listen_at(&orama.folder.path().join(DEFAULT_SOCKET), desktop(0x11, chunked));
    assert_eq!(shown(&orama, &[]), address(0x11));
}

#[test]
fn a_wallet_that_is_not_the_owners_is_not_asked_to_sign() {
    let orama = Orama::new();
    let asked = listen_at(&orama.folder.path().join(DEFAULT_SOCKET), account(0x22));
    let page = json!({
        "code": "7K3M9QXZ", "expires": "",
        "wireguard_public_key": orama_mesh::PrivateKey::generate().public().to_string(),
        "genesis": { "one_time_key": "07".repeat(32), "owner": address(0x11) },
    });
    let node = FakeGateway::answering(ok(&page.to_string()));
    for flag in ["--desktop-wallet".into(), format!("--external-signer={}", address(0x22))] {
        let line =
            format!("node enroll --genesis --node-ip 127.0.0.1 --node-port {} {flag}", node.address.port());
        assert_fails(&orama.run(&line.split(' ').collect::<Vec<_>>(), ""), 4, "not the owner's wallet");
    }
    assert_eq!(asked.lock().unwrap().len(), 1, "only for its address");
    assert!(node.requests().iter().all(|request| request.line == "GET /"));
}

/// The text that `orama wallet` asks an external signer for.
fn requested(orama: &Orama) -> String {
    let ran = orama.run(&["--json", "wallet", "--external-signer", &address(0x11)], "");
    assert_fails(&ran, 2, "the input has ended");
    let request: Value = serde_json::from_str(ran.err.lines().next().unwrap()).unwrap();
    assert_eq!(request["sign"]["address"], address(0x11));
    request["sign"]["text"].as_str().unwrap().into()
}

#[test]
fn an_external_signature_must_be_of_that_text_and_address() {
    let (orama, signer) = (Orama::new(), address(0x11));
    let (text, arguments) = (requested(&orama), ["wallet", "--external-signer", &signer]);
    let ran = orama.run(&arguments, &format!("0x{}\n", owner().sign(&text)));
    assert!(ran.code == 0 && ran.out.contains(&signer) && ran.err.contains(&text), "{ran:?}");

    let stranger = SecretKey::from_bytes(&[0x22; 32]).unwrap();
    for signature in [stranger.sign(&text), owner().sign(&format!("{text}\n"))] {
        let ran = orama.run(&arguments, &signature.to_string());
        assert_fails(&ran, 4, "cannot use the signature");
        assert!(!ran.err.contains(&signature.to_string()), "{ran:?}");
    }
    assert_fails(&orama.run(&arguments, "0x1234\n"), 2, "65 bytes");
    assert_fails(
        &orama.run(&[&arguments[..], &["--passphrase-file", "-"]].concat(), ""),
        2,
        "reads signatures",
    );
}

#[test]
fn in_a_terminal_a_bad_paste_is_asked_for_again() {
    let orama = Orama::new();
    let terminal = nix::pty::openpty(None, None).unwrap();
    let mut keyboard = std::fs::File::from(terminal.master);
    writeln!(keyboard, "0x12\n\n{}", owner().sign(&requested(&orama))).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_orama"));
    command
        .args(["wallet", "--external-signer", &address(0x11)])
        .env_clear()
        .env("HOME", orama.folder.path());
    let output = command.stdin(terminal.slave).output().unwrap();
    let asked_again = String::from_utf8_lossy(&output.stderr).matches("paste it again").count();
    assert!(output.status.success() && asked_again == 1, "{output:?}");
}

#[test]
fn what_is_sealed_to_the_wallet_itself_needs_one_that_decrypts() {
    let orama = Orama::new();
    let files = archive::Files::from([("a.txt".to_owned(), "text".to_owned().into())]);
    orama.file("x.backup", &archive::seal(&owner().public_key(), &files).unwrap());
    let ran = orama.run(&["unpack", "x.backup", "--into", "out", "--external-signer", &address(0x11)], "");
    assert_fails(&ran, 1, "use --keystore FILE or --rw");
}
