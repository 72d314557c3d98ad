//! Sends an alarm by email through the operator's SMTP server.

use std::time::Duration;

use lettre::message::header::ContentType;
use lettre::message::{Mailbox, MessageBuilder};
use lettre::transport::smtp::extension::ClientId;
use lettre::{AsyncSmtpTransport, AsyncTransport as _, Tokio1Executor};
use url::{Host, Url};

use crate::token;

/// For the whole conversation.
const LIMIT: Duration = Duration::from_secs(20);
const FORM: &str = "url is not like smtps://USER:PASSWORD@HOST?from=ADDRESS&to=ADDRESS";

pub struct Mail {
    pub host: String,
    server: AsyncSmtpTransport<Tokio1Executor>,
    from: Mailbox,
    message: MessageBuilder,
}

impl Mail {
    /// `smtps://` is TLS, `smtp://` insists on STARTTLS unless it says `tls=none`. No error repeats the text.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut url = Url::parse(text).map_err(|_| FORM)?;
        let (mut from, mut to, mut plain) = (None::<Mailbox>, Vec::new(), false);
        // A plus belongs to an address, and is no space.
        let query = url.query().unwrap_or_default().replace('+', "%2B");
        for (name, value) in url::form_urlencoded::parse(query.as_bytes()) {
            match (&*name, &*value) {
                ("from", address) => from = address.parse().ok(),
                ("to", address) => to.push(address.parse().map_err(|_| FORM)?),
                ("tls", "none") => plain = true,
                _ => return Err(FORM.into()),
            }
        }
        if plain && url.password().is_some() {
            return Err("a password is not sent with tls=none".into());
        }
        url.set_query((!plain).then_some("tls=required"));
        url.set_fragment(None);
        let from = from.filter(|_| !to.is_empty()).ok_or(FORM)?;
        // The default, `EHLO [127.0.0.1]`, is rejected by relays that require a domain name.
        let hello = match Host::parse(from.email.domain()) {
            Ok(Host::Domain(ascii)) => ascii,
            Ok(Host::Ipv4(_) | Host::Ipv6(_)) | Err(_) => from.email.domain().to_owned(),
        };
        let server = AsyncSmtpTransport::<Tokio1Executor>::from_url(url.as_str()).map_err(|_| FORM)?;
        // lettre takes a path in the URL as the name to greet with.
        let server = if url.path().len() > 1 { server } else { server.hello_name(ClientId::Domain(hello)) };
        Ok(Self {
            host: url.host_str().ok_or(FORM)?.into(),
            server: server.build(),
            from,
            message: to.into_iter().fold(MessageBuilder::new(), MessageBuilder::to),
        })
    }

    pub async fn send(self, text: String) -> Result<(), String> {
        let unique = token::generate().map_err(|error| error.to_string())?;
        let id = format!("<{:.32}@{}>", unique.expose(), self.from.email.domain());
        let subject = format!("OramaOS: {:.100}", text.lines().next().unwrap_or_default());
        let message = self
            .message
            .from(self.from)
            .message_id(Some(id))
            .subject(subject)
            .header(ContentType::TEXT_PLAIN);
        let message = message.body(text).map_err(|error| error.to_string())?;
        let sent = tokio::time::timeout(LIMIT, self.server.send(message)).await;
        sent.map_err(|_| format!("{} did not answer in time", self.host))?
            .map(drop)
            .map_err(|error| error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};

    use super::*;

    #[actix_web::test]
    async fn a_fragment_is_ignored() {
        assert!(Mail::parse("smtps://example.com?from=a@example.com&to=b@example.com#note").is_ok());
    }

    #[actix_web::test]
    async fn the_greeting_names_the_domain_of_the_sender_unless_the_url_names_a_host() {
        for (path, expected) in [("", "EHLO example.com\r\n"), ("/mx.example.org", "EHLO mx.example.org\r\n")]
        {
            let server = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = server.local_addr().unwrap();
            let url = format!("smtp://{address}{path}?from=a@example.com&to=b@example.com&tls=none");
            let greeting = async {
                let (mut stream, mut line) =
                    (BufReader::new(server.accept().await.unwrap().0), String::new());
                stream.write_all(b"220 test\r\n").await.unwrap();
                stream.read_line(&mut line).await.unwrap();
                line
            };
            let (greeting, _hung_up) = tokio::join!(greeting, Mail::parse(&url).unwrap().send("x".into()));
            assert_eq!(greeting, expected);
        }
    }
}
