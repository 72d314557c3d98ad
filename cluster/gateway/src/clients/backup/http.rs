//! One streamed HTTP/1.1 request to a service in the mesh. It is not ureq's, which drops trailers: kubo and
//! ipfs-cluster report a failed export only there, after status 200. It also limits silence instead of total time.

use std::io::{BufRead, BufReader, Error, ErrorKind, Read, Result, Write as _};
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4, TcpStream};
use std::time::Duration;

use base64::Engine as _;
use orama_backup::context;
use orama_protocol::Redacted;
use orama_protocol::errors::ErrorResponse;
use socket2::{Domain, Socket, TcpKeepalive, Type};
use zeroize::Zeroizing;

const CONNECT_LIMIT: Duration = Duration::from_secs(5);
/// Longest silence of a service. kubo queues a request for up to 30 s.
const PATIENCE: Duration = Duration::from_secs(60);
/// The same while it checks or replaces all its data. Keepalive probes find a dead node sooner.
pub const LONG_PATIENCE: Duration = Duration::from_secs(3600);
const KEEPALIVE: Duration = Duration::from_secs(5);
const HEAD_LIMIT_BYTES: u64 = 16 * 1024;
/// Of a response that is read whole: the status of one pin on 250 nodes.
const TEXT_LIMIT_BYTES: u64 = 1 << 20;
/// Of a response that is no success. It has room for the JSON around the 500 characters that are shown.
const REFUSAL_LIMIT_BYTES: u64 = 16 * 1024;
const CHUNK_BYTES: usize = 64 * 1024;

#[derive(Clone)]
pub struct Endpoint {
    own: Ipv4Addr,
    pub address: SocketAddrV4,
    /// Scheme and credentials.
    authorization: Option<(&'static str, Redacted)>,
    patience: Duration,
}

pub struct Response {
    pub status: u16,
    pub location: Option<String>,
    from: SocketAddrV4,
    body: Body,
}

impl Endpoint {
    /// `own` is this host's mesh address.
    pub fn new(own: Ipv4Addr, address: SocketAddrV4) -> Self {
        Self { own, address, authorization: None, patience: PATIENCE }
    }

    /// As user `gateway`.
    pub(crate) fn with_password(self, password: &str) -> Self {
        let pair = Zeroizing::new(format!("gateway:{password}"));
        let encoded = Redacted::new(base64::engine::general_purpose::STANDARD.encode(pair.as_bytes()));
        Self { authorization: Some(("Basic", encoded)), ..self }
    }

    /// For an agent.
    pub(crate) fn with_token(self, token: &str) -> Self {
        Self { authorization: Some(("Bearer", Redacted::new(token.into()))), ..self }
    }

    pub fn with_patience(&self, patience: Duration) -> Self {
        Self { patience, ..self.clone() }
    }

    pub fn call(&self, method: &str, path: &str) -> Result<Response> {
        self.receive(self.open(method, path, "Content-Length: 0")?)
    }

    /// If `content` fails, the request is left unfinished, so the service cannot take it for complete.
    pub fn post(&self, path: &str, content_type: &str, content: &mut dyn Read) -> Result<Response> {
        let headers = format!("Content-Type: {content_type}\r\nTransfer-Encoding: chunked");
        let (mut stream, mut chunk) =
            (self.open("POST", path, &headers)?, Vec::with_capacity(CHUNK_BYTES + 2));
        loop {
            chunk.clear();
            let length = content.take(CHUNK_BYTES as u64).read_to_end(&mut chunk)?;
            chunk.extend(b"\r\n");
            let size = format!("{length:x}\r\n");
            if let Err(error) = stream.write_all(size.as_bytes()).and_then(|()| stream.write_all(&chunk)) {
                // The service may have said why it stopped reading.
                let refusal = self.receive(stream).ok().filter(|response| response.status >= 300);
                return refusal.ok_or_else(|| context(format!("cannot send to {}", self.address))(error));
            }
            if length == 0 {
                return self.receive(stream);
            }
        }
    }

    fn open(&self, method: &str, path: &str, headers: &str) -> Result<TcpStream> {
        // Paths come from profiles, which a node reports.
        if !path.starts_with('/') || !path.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Error::new(ErrorKind::InvalidInput, "the path of the request is not valid"));
        }
        let address = self.address;
        let mut head = Zeroizing::new(String::with_capacity(path.len() + 512));
        head.push_str(&format!(
            "{method} {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n{headers}\r\n"
        ));
        if let Some((scheme, credentials)) = &self.authorization {
            head.extend(["Authorization: ", *scheme, " ", credentials.expose(), "\r\n"]);
        }
        head.push_str("\r\n");
        let connect = || {
            let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
            // Without the mesh, the default route would carry the data in the clear.
            if let Some(interface) = orama_mesh::interface_to(self.own, *address.ip())? {
                socket.bind_device(Some(interface.as_bytes()))?;
            }
            socket.connect_timeout(&SocketAddr::from(address).into(), CONNECT_LIMIT)?;
            socket.set_tcp_nodelay(true)?;
            socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE))?;
            socket.set_read_timeout(Some(self.patience))?;
            socket.set_write_timeout(Some(self.patience.max(PATIENCE)))?;
            let mut stream = TcpStream::from(socket);
            stream.write_all(head.as_bytes()).map(|()| stream)
        };
        connect().map_err(context(format!("cannot connect to {address}")))
    }

    fn receive(&self, stream: TcpStream) -> Result<Response> {
        let read = || {
            let mut input = BufReader::with_capacity(CHUNK_BYTES, stream);
            let (head, mut headers) = (read_section(&mut input)?, [httparse::EMPTY_HEADER; 64]);
            let mut parsed = httparse::Response::new(&mut headers);
            parsed.parse(head.as_bytes()).map_err(|_| malformed())?;
            let (status, header) = (parsed.code.ok_or_else(malformed)?, |name| header(&head, name).next());
            let (chunked, left) = match (header("transfer-encoding"), header("content-length")) {
                _ if status == 204 => (false, 0),
                (Some(_), _) => (true, 0),
                (None, Some(length)) => (false, length.parse().map_err(|_| malformed())?),
                (None, None) => return Err(Error::other("it has no length, so it might be cut short")),
            };
            let (location, body) = (header("location").map(str::to_owned), Body { input, chunked, left });
            Ok(Response { status, location, from: self.address, body })
        };
        read().map_err(context(format!("cannot read the response of {}", self.address)))
    }
}

impl Response {
    /// The body of a success; any other status is an error with the start of the body.
    pub fn body(self) -> Result<Body> {
        if (200..300).contains(&self.status) {
            return Ok(self.body);
        }
        let mut bytes = Vec::new();
        let _partly = self.body.take(REFUSAL_LIMIT_BYTES).read_to_end(&mut bytes);
        let text = match serde_json::from_slice::<ErrorResponse>(&bytes) {
            // This is how an agent refuses a step, with a reason that is meant for the operator.
            Ok(refusal) if self.status == 409 => format!("{}: {:.500}", self.from.ip(), refusal.error),
            Ok(_) | Err(_) => {
                format!(
                    "{} answered {}: {:.500}",
                    self.from,
                    self.status,
                    String::from_utf8_lossy(&bytes).trim()
                )
            }
        };
        let kind = if self.status == 404 { ErrorKind::NotFound } else { ErrorKind::Other };
        Err(Error::new(kind, text.replace(char::is_control, " ")))
    }

    pub fn text(self) -> Result<String> {
        std::io::read_to_string(self.body()?.take(TEXT_LIMIT_BYTES))
    }

    pub fn json<T: serde::de::DeserializeOwned>(self) -> Result<T> {
        serde_json::from_str(&self.text()?).map_err(|_| malformed())
    }
}

fn malformed() -> Error {
    Error::other("the response is malformed")
}

fn cut_short() -> Error {
    Error::new(ErrorKind::UnexpectedEof, "the connection ended in the middle of the response")
}

fn silent(error: Error) -> Error {
    match error.kind() {
        ErrorKind::WouldBlock => Error::new(ErrorKind::TimedOut, "the service does not answer"),
        _ => error,
    }
}

fn header<'a>(section: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    let fields = section.lines().filter_map(|line| line.split_once(':'));
    fields.filter(move |(found, _)| found.eq_ignore_ascii_case(name)).map(|(_, value)| value.trim())
}

fn read_line(input: &mut impl BufRead) -> Result<String> {
    let mut line = Vec::new();
    input.take(HEAD_LIMIT_BYTES).read_until(b'\n', &mut line).map_err(silent)?;
    if line.ends_with(b"\n") { Ok(String::from_utf8_lossy(&line).into_owned()) } else { Err(cut_short()) }
}

/// A head or a trailer, with its empty last line.
fn read_section(input: &mut impl BufRead) -> Result<String> {
    let (mut input, mut section) = (input.take(HEAD_LIMIT_BYTES), String::new());
    loop {
        let line = read_line(&mut input)?;
        section.push_str(&line);
        if line.trim().is_empty() {
            return Ok(section);
        }
    }
}

/// Ends only where the service said that the response is complete.
pub struct Body {
    input: BufReader<TcpStream>,
    /// More chunks follow.
    chunked: bool,
    /// Of this chunk, or of the whole body.
    left: u64,
}

impl Read for Body {
    fn read(&mut self, into: &mut [u8]) -> Result<usize> {
        if self.left == 0 && self.chunked {
            let mut line = read_line(&mut self.input)?;
            if line.trim().is_empty() {
                line = read_line(&mut self.input)?;
            }
            let size = line.split(';').next().unwrap_or_default().trim();
            self.left = u64::from_str_radix(size, 16).map_err(|_| malformed())?;
            if self.left == 0 {
                let trailer = read_section(&mut self.input)?;
                if let Some(why) = header(&trailer, "x-stream-error").find(|why| !why.is_empty()) {
                    return Err(Error::other(format!("{why:.300}").replace(char::is_control, " ")));
                }
                self.chunked = false;
            }
        }
        if self.left == 0 || into.is_empty() {
            return Ok(0);
        }
        let read = self.input.by_ref().take(self.left).read(into).map_err(silent)?;
        self.left -= read as u64;
        if read == 0 { Err(cut_short()) } else { Ok(read) }
    }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    /// Answers one request with `response`, and returns what followed the request's head.
    fn serve(response: &'static str) -> (Endpoint, std::thread::JoinHandle<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = SocketAddrV4::new(Ipv4Addr::LOCALHOST, listener.local_addr().unwrap().port());
        let server = std::thread::spawn(move || {
            let mut stream = BufReader::new(listener.accept().unwrap().0);
            read_section(&mut stream).unwrap();
            stream.get_mut().write_all(response.as_bytes()).unwrap();
            stream.get_ref().shutdown(std::net::Shutdown::Write).unwrap();
            std::io::read_to_string(stream).unwrap()
        });
        (Endpoint::new(Ipv4Addr::LOCALHOST, address), server)
    }

    #[test]
    fn a_body_that_is_not_complete_is_an_error() {
        macro_rules! chunked {
            ($rest:literal) => {
                concat!("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n", $rest)
            };
        }
        for (response, expected) in [
            (chunked!("1\r\nc\r\n0\r\nX-Stream-Error: \r\n\r\n"), Ok("abc")),
            (
                chunked!("0\r\nX-Stream-Error: \r\nX-Stream-Error: block not found\r\n\r\n"),
                Err("block not found"),
            ),
            (chunked!(""), Err("in the middle")),
            (chunked!("5\r\nc"), Err("in the middle")),
            ("HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nab", Err("in the middle")),
            ("HTTP/1.1 200 OK\r\n\r\nab", Err("no length")),
            ("HTTP/1.1 204 No Content\r\n\r\n", Ok("")),
            ("HTTP/1.1 500 Oops\r\nContent-Length: 2\r\n\r\nno", Err("answered 500: no")),
            ("HTTP/1.1 409 X\r\nContent-Length: 14\r\n\r\n{\"error\":\"no\"}", Err("127.0.0.1: no")),
        ] {
            match (serve(response).0.call("GET", "/").and_then(Response::text), expected) {
                (Ok(text), Ok(expected)) => assert_eq!(text, expected),
                (Err(error), Err(expected)) => assert!(error.to_string().contains(expected), "{error}"),
                (found, _) => panic!("{response:?}: {found:?}"),
            }
        }
    }

    #[test]
    fn a_request_whose_content_fails_is_not_finished() {
        let (endpoint, server) = serve("");
        let mut content = std::io::repeat(b'x').take(70_000).chain(std::fs::File::open("/").unwrap());
        assert!(endpoint.post("/", "text/plain", &mut content).is_err());
        assert!(server.join().unwrap().ends_with("xxx\r\n"));
    }
}
