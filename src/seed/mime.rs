//! Extracts the parts of user data that a provider has wrapped in MIME (RFC 2045 and 2046), usually together
//! with its own scripts.

use mail_parser::{HeaderName, MessageParser, MessagePart, PartFlags};
use orama_config::seed::LIMIT_BYTES;
use zeroize::Zeroizing;

/// The deepest nesting of multipart messages that is followed.
const DEPTH_LIMIT: usize = 4;

/// Returns the decoded parts, or `None` if the text is not MIME. Parts that do not decode to text are
/// skipped.
pub fn parts(text: &str) -> Option<Vec<Zeroizing<String>>> {
    // The parser counts the message itself as a level.
    let message = MessageParser::new().max_depth(DEPTH_LIMIT + 1).parse(text.trim_start())?;
    let headers = message.headers();
    if !headers.contains(HeaderName::ContentType) && !headers.contains(HeaderName::MimeVersion) {
        return None;
    }
    Some(message.parts().filter(is_leaf).filter_map(decode).collect())
}

/// The parser presents a container that is nested too deep as a part with content.
fn is_leaf(part: &MessagePart<'_>) -> bool {
    !part.is_multipart() && !part.is_message() && !part.flags().contains(PartFlags::LIMIT_REACHED)
}

fn decode(part: MessagePart<'_>) -> Option<Zeroizing<String>> {
    let bytes = Zeroizing::new(part.decoded().into_owned());
    orama_files::read_secret_from(bytes.as_slice(), LIMIT_BYTES).ok()
}

#[cfg(test)]
#[path = "mime_tests.rs"]
mod tests;
