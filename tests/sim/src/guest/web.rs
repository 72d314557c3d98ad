//! The least HTTP server: one GET a connection.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};

use crate::Failure;

/// `content` gets the path without its query; `None` is 404.
pub fn serve(address: &str, content: impl Fn(&str) -> Option<Vec<u8>> + Sync) -> Result<(), Failure> {
    let listener = TcpListener::bind(address)?;
    std::thread::scope(|scope| {
        for stream in listener.incoming().flatten() {
            let content = &content;
            scope.spawn(move || answer(stream, content));
        }
    });
    Ok(())
}

fn answer(mut stream: TcpStream, content: impl Fn(&str) -> Option<Vec<u8>>) -> io::Result<()> {
    let lines = BufReader::new(&stream).lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let body = head.first().and_then(|line| content(line.split([' ', '?']).nth(1)?));
    let (status, body) = body.map_or(("404 Not Found", Vec::new()), |body| ("200 OK", body));
    let head = format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\nConnection: close\r\n\r\n", body.len());
    stream.write_all(&[head.as_bytes(), &body].concat())
}
