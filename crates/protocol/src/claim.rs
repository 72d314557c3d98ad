//! Giving an owner to a node whose image and seed name none. The node shows a code on its console only, and takes the
//! owner from whoever proves to know it. On port 9999, before enrollment; the code itself is never sent.

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// Takes a [`Claim`].
pub const CLAIM_PATH: &str = "/v1/agent/enroll/claim";
/// What a node without an owner answers to any other request: Precondition Required.
pub const UNCLAIMED_STATUS: u16 = 428;
/// Characters of a console code. Its 80 bits also withstand guessing against an intercepted proof.
pub const CODE_CHARS: usize = 16;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Claim {
    /// Address of the owner's wallet.
    pub owner: String,
    /// Hex of the SHA-256 of `orama claim 1`, the owner and the code, each followed by a newline.
    pub proof: String,
}

impl Claim {
    /// `code` is as [`parse_code`] returns it.
    pub fn new(owner: String, code: &str) -> Self {
        let proof = crate::hex(&Sha256::digest(format!("orama claim 1\n{owner}\n{code}\n")));
        Self { owner, proof }
    }
}

/// Reads a code as people type it: in either case, with hyphens or spaces, and with O, I or L for the digits.
pub fn parse_code(text: &str) -> Result<String, String> {
    let letters = text.chars().filter(|letter| *letter != '-' && !letter.is_whitespace());
    let code: String = letters
        .map(|letter| match letter.to_ascii_uppercase() {
            'O' => '0',
            'I' | 'L' => '1',
            other => other,
        })
        .collect();
    if code.len() == CODE_CHARS && code.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
        Ok(code)
    } else {
        Err(format!("a console code has {CODE_CHARS} letters and digits, like 7K2M-9QXD-4TBW-H3ZC"))
    }
}
