//! A streaming HTTP/1.0 client. HTTP/1.0 has no chunked responses, so Go's servers try `sendfile`.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};

use super::service::PATIENCE;

pub struct Request<'a> {
    address: SocketAddr,
    head: String,
    length: u64,
    body: Box<dyn Read + Send + 'a>,
}

impl<'a> Request<'a> {
    pub fn get(address: SocketAddr, path: &str) -> Self {
        let head = format!("GET {path} HTTP/1.0\r\nHost: {address}\r\n");
        Self { address, head, length: 0, body: Box::new(io::empty()) }
    }

    pub fn post(address: SocketAddr, path: &str, length: u64, body: impl Read + Send + 'a) -> Self {
        let head = format!("POST {path} HTTP/1.0\r\nHost: {address}\r\n");
        Self { address, head, length, body: Box::new(body) }
    }

    pub fn header(mut self, line: &str) -> Self {
        self.head += &format!("{line}\r\n");
        self
    }

    /// Sends the request, copies the response body to `answer`, and returns the status.
    pub fn try_send(mut self, answer: &mut dyn Write) -> io::Result<u16> {
        let stream = TcpStream::connect(self.address)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.set_write_timeout(Some(PATIENCE))?;
        (&stream).write_all(format!("{}Content-Length: {}\r\n\r\n", self.head, self.length).as_bytes())?;
        // A failed send is not an error yet, since a server that refuses the request responds without reading
        // it.
        let sent = io::copy(&mut self.body, &mut &stream);
        let mut reader = BufReader::new(&stream);
        let mut lines = reader.by_ref().lines().map_while(Result::ok).take_while(|line| !line.is_empty());
        let status = lines.next().and_then(|line| line.split(' ').nth(1)?.parse().ok());
        let status = status.ok_or_else(|| io::Error::other(format!("no answer; sent {sent:?}")))?;
        lines.for_each(drop);
        match io::copy(&mut reader, answer) {
            Err(error) if status == 200 => Err(error),
            _ => Ok(status),
        }
    }

    pub fn text(self) -> (u16, String) {
        let mut answer = Vec::new();
        let status = self.try_send(&mut answer).unwrap();
        (status, String::from_utf8_lossy(&answer).into_owned())
    }

    /// Returns the response body, and panics unless the status is 200.
    pub fn expect(self) -> String {
        let (status, text) = self.text();
        assert_eq!(status, 200, "{text}");
        text
    }
}

/// Counts what is written to it.
#[derive(Default)]
pub struct Counter(pub u64);

impl Write for Counter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
