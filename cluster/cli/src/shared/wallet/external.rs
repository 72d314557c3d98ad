//! Signatures made elsewhere, such as on a hardware wallet: prints each text on stderr and reads its signature from
//! stdin. The command keeps running meanwhile, because most texts contain a challenge or a key of this run.

use std::io::{self, BufRead, IsTerminal as _};

use orama_wallet::{Address, Signature, SignatureError};
use serde_json::json;

use crate::failure::{Exit, Failure};
use crate::output::stderr_line;
use crate::text::printable_lines;

/// Most input for one signature, bytes; the signature itself has 132 characters.
const INPUT_LIMIT_BYTES: u64 = 4096;

pub fn sign(address: &Address, text: &str) -> Result<Signature, Failure> {
    let hex = in_hex(text);
    stderr_line(&if crate::output::wants_json() {
        json!({ "sign": { "address": address.to_string(), "text": text, "hex": hex } }).to_string()
    } else {
        let shown = printable_lines(text);
        format!(
            "Sign this text with {address} (personal_sign):\n\n{shown}\n\nThe same in hex:\n\n{hex}\n\nPaste the signature:"
        )
    });
    paste(|line| verified(line, address, text))
}

/// Shows the text whose summary is about to be signed.
pub fn show_whole(text: &str) {
    stderr_line(&if crate::output::wants_json() {
        json!({ "summarized": text }).to_string()
    } else {
        format!("The wallet signs a summary of this text:\n\n{}\n", printable_lines(text))
    });
}

/// The signature of one of these wallets, and whose it is. `orama owner sign` is given the whole text to show.
pub fn cosign(
    wallets: &[Address],
    text: &str,
    summary: Option<&str>,
) -> Result<(Signature, Address), Failure> {
    let names = Vec::from_iter(wallets.iter().map(Address::to_string));
    stderr_line(&if crate::output::wants_json() {
        let text = summary.inspect(|_| show_whole(text)).unwrap_or(text);
        json!({ "sign": { "address": names.first(), "any_of": names, "text": text, "hex": in_hex(text) } })
            .to_string()
    } else {
        let (shown, names) = (printable_lines(text), names.join(" or "));
        let (hex, flag) = (in_hex(text), summary.map_or("", |_| " --summary"));
        format!(
            "This text also needs the signature of {names}:\n\n{shown}\n\nOn a machine with that wallet, run:\n\norama owner sign {hex}{flag}\n\nPaste the signature:"
        )
    });
    paste(|line| {
        let pasted = parse(line).map_err(|error| unusable(Exit::Usage, &error))?;
        let signature = if summary.is_some() { marked(pasted, text, wallets) } else { pasted };
        let signer = signature.recover(text).map_err(|error| unusable(Exit::Usage, &error))?.address();
        if wallets.contains(&signer) {
            return Ok((signature, signer));
        }
        let what = format!("cannot use the signature: it is for another text, or {signer} has signed already or is not asked");
        Err(Failure::new(Exit::Unauthorized, what).next(format!("sign with {}", names.join(" or "))))
    })
    .map_err(|failure| match failure.exit {
        Exit::Usage => failure.next("give another wallet of the owner with --cosigner FILE, or paste its signature from `orama owner sign`"),
        _ => failure,
    })
}

/// A cosigner who was asked for the summary may have signed the whole text, whose hex the request shows.
fn marked(pasted: Signature, text: &str, wallets: &[Address]) -> Signature {
    let is_whole = pasted.recover(text).is_ok_and(|key| wallets.contains(&key.address()));
    if is_whole { pasted } else { pasted.over_summary() }
}

/// Hex survives copying, unlike line ends, and is what `personal_sign` takes.
fn in_hex(text: &str) -> String {
    format!("0x{}", base16ct::lower::encode_string(text.as_bytes()))
}

fn paste<T>(check: impl Fn(&str) -> Result<T, Failure>) -> Result<T, Failure> {
    let stdin = io::stdin();
    loop {
        let line = read_line(stdin.lock()).map_err(|error| {
            Failure::new(Exit::Usage, format!("cannot read the signature from stdin: {error}"))
                .next("run the command in a terminal, or answer each request with one line; nothing else may use stdin")
        })?;
        match check(&line) {
            // A bad paste must not end a command that is halfway done.
            Err(failure) if stdin.is_terminal() => {
                crate::output::warn(&format!(
                    "{}; paste it again, or press Ctrl-D to give up",
                    failure.what()
                ));
            }
            result => return result,
        }
    }
}

/// The next line that is not blank.
fn read_line(input: impl BufRead) -> io::Result<String> {
    let mut input = input.take(INPUT_LIMIT_BYTES);
    loop {
        let mut line = String::new();
        let read = input.read_line(&mut line)?;
        match (input.limit(), read) {
            (0, _) => return Err(io::Error::other(format!("it is longer than {INPUT_LIMIT_BYTES} bytes"))),
            (_, 0) => return Err(io::Error::other("the input has ended")),
            _ if line.trim().is_empty() => {}
            _ => return Ok(line),
        }
    }
}

/// The signature is the longest word, as programs print labels and quotes around it.
fn parse(line: &str) -> Result<Signature, SignatureError> {
    let word = line.split(|c: char| !c.is_ascii_alphanumeric()).max_by_key(|word| word.len());
    let pasted: Signature = word.unwrap_or_default().to_ascii_lowercase().parse()?;
    // Drops a summary's mark, which only the CLI may set.
    Signature::from_bytes(&pasted.to_bytes())
}

fn unusable(exit: Exit, error: &dyn std::error::Error) -> Failure {
    Failure::new(exit, format!("cannot use the signature: {}", orama_failure::chain(error)))
}

fn verified(line: &str, address: &Address, text: &str) -> Result<Signature, Failure> {
    let refused = |exit, error: &dyn std::error::Error| {
        unusable(exit, error)
            .next(format!("sign the bytes that the hex stands for with {address}, using personal_sign"))
    };
    let signature = parse(line).map_err(|error| refused(Exit::Usage, &error))?;
    signature.verify(text, address).map_err(|error| refused(Exit::Unauthorized, &error))?;
    Ok(signature)
}

#[cfg(test)]
mod tests {
    use orama_wallet::SecretKey;

    use super::*;

    #[test]
    fn a_signature_is_read_as_programs_and_editors_write_it() {
        let key = SecretKey::from_bytes(&[0x11; 32]).unwrap();
        let (address, signature) = (key.public_key().address(), key.sign("text"));
        for written in [
            format!("{signature}"),
            format!("\u{feff}0x{signature}\r\n"),
            format!("\n \r\n\tSignature: 0x{signature}\u{a0}\n"),
            format!("0x{signature}\n").to_uppercase(),
            format!("{{\"address\":\"{address}\",\"signature\":\"0x{signature}\"}}\n"),
        ] {
            let line = read_line(written.as_bytes()).unwrap();
            assert_eq!(verified(&line, &address, "text").unwrap(), signature, "{written:?}");
        }
    }

    #[test]
    fn a_cosigner_signs_a_long_text_or_its_summary() {
        let (key, text) = (SecretKey::from_bytes(&[0x11; 32]).unwrap(), "long ".repeat(300));
        let address = key.public_key().address();
        for signature in [key.sign(&text), key.sign(&orama_wallet::summary(&text).unwrap())] {
            assert_eq!(marked(signature, &text, &[address]).verify(&text, &address), Ok(()));
            assert_eq!(parse(&signature.over_summary().to_string()), Ok(signature));
        }
    }

    #[test]
    fn endless_input_is_refused() {
        for byte in *b"\n\0a" {
            let error = read_line(io::BufReader::new(io::repeat(byte))).unwrap_err();
            assert_eq!(error.to_string(), "it is longer than 4096 bytes");
        }
    }
}
