//! An HTTP proxy on loopback whose handler injects faults. Each connection carries one request.

#![allow(dead_code)]

use std::io::{BufRead as _, BufReader, Read, Result, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;

use orama_backup::Bucket;

pub struct Request {
    pub head: String,
    pub body: Vec<u8>,
    server: SocketAddr,
}

impl Request {
    pub fn read(input: impl Read, server: SocketAddr) -> Result<Self> {
        let (mut input, mut head) = (BufReader::new(input), String::new());
        while input.read_line(&mut head)? > 2 {}
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
        let mut body = vec![0; length.unwrap_or(0)];
        input.read_exact(&mut body).map(|()| Self { head, body, server })
    }

    /// Whether the head contains each of these words.
    pub fn has(&self, words: &str) -> bool {
        words.split(' ').all(|word| self.head.contains(word))
    }

    /// The real server's response.
    pub fn forward(&self) -> Vec<u8> {
        let (mut server, mut response) = (TcpStream::connect(self.server).unwrap(), Vec::new());
        // HTTP/1.0 gets no chunks, so that handlers can edit the body.
        server.write_all(self.head.replacen("HTTP/1.1", "HTTP/1.0", 1).as_bytes()).unwrap();
        let _refused_early = (server.write_all(&self.body), server.read_to_end(&mut response));
        let headers_at = response.iter().position(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        [&response[..headers_at], b"connection: close\r\n", &response[headers_at..]].concat()
    }
}

/// Each of `headers` ends with CRLF.
pub fn response(status: u16, headers: &str, body: &str) -> Vec<u8> {
    format!("HTTP/1.1 {status} X\r\nconnection: close\r\n{headers}\r\n{body}").into()
}

pub fn error(status: u16, headers: &str, code: &str) -> Vec<u8> {
    response(status, headers, &format!("<?xml version='1.0'?>\n <Error><Code>{code}</Code></Error>"))
}

pub fn listen(serve: impl Fn(TcpStream) -> Result<()> + Send + Sync + 'static) -> SocketAddr {
    let (listener, serve) = (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::new(serve));
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || {
        for client in listener.incoming().map_while(Result::ok).take(10_000) {
            let serve = serve.clone();
            std::thread::spawn(move || serve(client));
        }
    });
    address
}

/// `handler` returns what is sent before the connection closes. Returns the `[backup]` section for the proxy.
pub fn start(server: SocketAddr, handler: impl Fn(Request) -> Vec<u8> + Send + Sync + 'static) -> String {
    crate::s3::settings(listen(move |client| (&client).write_all(&handler(Request::read(&client, server)?))))
}

pub fn bucket(server: SocketAddr, handler: impl Fn(Request) -> Vec<u8> + Send + Sync + 'static) -> Bucket {
    let settings = toml::from_str(&start(server, handler)).unwrap();
    Bucket::new(&settings, ureq::tls::RootCerts::PlatformVerifier, None).unwrap()
}
