//! The streamed response of a backup or a switch: progress, the objects of a download, and the result.
//! A frame is one byte for its kind, four for its length, and that many bytes. A stream without a result has failed.

use std::io::{Error, ErrorKind, Read, Result};

use crate::{Sink, fill, invalid};

const DATA_BYTES: usize = 256 * 1024;

#[derive(Debug, PartialEq, Eq)]
pub enum Frame {
    /// Text for the operator; empty if it only keeps the connection alive.
    Progress(String),
    /// The key of the next object.
    Begin(String),
    Data(Vec<u8>),
    End,
    /// The object that began is to be dropped.
    Abort,
    /// The result, as JSON.
    Done(Vec<u8>),
    Failed(String),
}

impl Frame {
    pub fn encode(&self) -> Vec<u8> {
        let (kind, bytes): (u8, &[u8]) = match self {
            Self::Progress(text) => (b'P', text.as_bytes()),
            Self::Begin(key) => (b'B', key.as_bytes()),
            Self::Data(bytes) => (b'D', bytes),
            Self::End => (b'E', &[]),
            Self::Abort => (b'A', &[]),
            Self::Done(json) => (b'R', json),
            Self::Failed(why) => (b'F', why.as_bytes()),
        };
        [&[kind][..], &(bytes.len() as u32).to_be_bytes(), bytes].concat()
    }

    pub fn read(input: &mut impl Read) -> Result<Self> {
        let cut = || Error::new(ErrorKind::UnexpectedEof, "the connection ended before the result");
        let mut head = [0; 5];
        if fill(input, &mut head)? < head.len() {
            return Err(cut());
        }
        let [kind, length @ ..] = head;
        let length = u32::from_be_bytes(length) as usize;
        if length > DATA_BYTES {
            return Err(invalid("the response has a frame that is too long"));
        }
        let mut bytes = vec![0; length];
        if fill(input, &mut bytes)? < length {
            return Err(cut());
        }
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Ok(match kind {
            b'P' => Self::Progress(text(&bytes)),
            b'B' => Self::Begin(text(&bytes)),
            b'D' => Self::Data(bytes),
            b'E' => Self::End,
            b'A' => Self::Abort,
            b'R' => Self::Done(bytes),
            b'F' => Self::Failed(text(&bytes)),
            _ => return Err(invalid("the response has a frame of an unknown kind")),
        })
    }
}

/// Hands objects to a function, as frames.
pub struct FrameSink<F>(pub F);

impl<F: Fn(Frame) -> Result<()>> Sink for FrameSink<F> {
    fn put(&self, key: &str, content: &mut (dyn Read + Send)) -> Result<()> {
        let Self(send) = self;
        send(Frame::Begin(key.into()))?;
        loop {
            let mut data = vec![0; DATA_BYTES];
            match fill(content, &mut data) {
                Ok(0) => return send(Frame::End),
                Ok(length) => data.truncate(length),
                Err(error) => return send(Frame::Abort).and(Err(error)),
            }
            send(Frame::Data(data))?;
        }
    }
}
