//! The data of a service on one node: a tar file that the node's agent makes or unpacks, or what the service's own
//! programs export and import. It travels in pieces, so that a slow bucket or CLI holds no connection to the agent open.

use std::io::{Cursor, Error, Read, Result};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::time::Duration;

use orama_backup::Checked;
use orama_protocol::backup::{
    AGENT_FILES_PATH, EXPORT_FORMAT, FILES_FORMAT, FILES_PIECE_BYTES, FilesReply, FilesStep, PROGRAM_LIMIT,
    Part, split_format,
};

use super::{Endpoint, LONG_PATIENCE};

/// The interval at which a wait for the agent checks whether its job was cancelled.
const CHECK_EVERY: Duration = Duration::from_secs(1);
const WARNING_CHARS: usize = 500;

/// Fails once the job is cancelled.
pub type GoOn<'a> = &'a (dyn Fn() -> Result<()> + Sync);

#[derive(Clone)]
pub struct Folder {
    pub agent: Endpoint,
    pub service: String,
}

pub struct Exported<'a> {
    /// [`FILES_FORMAT`] or [`EXPORT_FORMAT`].
    pub format: &'static str,
    /// Why a service with an export program was copied as files.
    pub warning: Option<String>,
    /// It ends without an error only if it is complete.
    pub data: Box<dyn Read + Send + 'a>,
}

impl Folder {
    /// The agent starts the export program if it can, and else stops the service until it has copied its files.
    /// Call [`Self::finish`] afterwards, also after an error.
    pub fn export<'a>(&self, go_on: GoOn<'a>) -> Result<Exported<'a>> {
        let reply = self.step(FilesStep::Pack, "&stream=true", LONG_PATIENCE)?;
        let part = reply.part.ok_or_else(|| Error::other("the node's reply names no part"))?;
        let is_export = part.format == EXPORT_FORMAT;
        let pieces = Pieces { fetched: Some(self.fetch(is_export)?), piece: Cursor::default(), go_on };
        Ok(match is_export {
            true => Exported { format: EXPORT_FORMAT, warning: reply.warning, data: Box::new(pieces) },
            false => Exported {
                format: FILES_FORMAT,
                warning: reply.warning,
                data: Box::new(Checked::new(pieces, &part)),
            },
        })
    }

    /// Fetches each piece while the one before it is encrypted. The last is empty, or an error.
    fn fetch(&self, is_export: bool) -> Result<Receiver<Result<Vec<u8>>>> {
        let (folder, (sender, fetched)) = (self.clone(), sync_channel(0));
        // An export program may be silent for long, as when it waits for a lock.
        let agent = if is_export { self.agent.with_patience(PROGRAM_LIMIT) } else { self.agent.clone() };
        let read = move |offset: usize| {
            let path = folder.path(FilesStep::Read, &format!("&offset={offset}&stream={is_export}"));
            let mut piece = Vec::with_capacity(FILES_PIECE_BYTES);
            agent.call("POST", &path)?.body()?.take(FILES_PIECE_BYTES as u64).read_to_end(&mut piece)?;
            Ok(piece)
        };
        orama_runtime::thread("backup-fetch", move || {
            let mut offset = 0;
            loop {
                let piece: Result<Vec<u8>> = read(offset);
                let length = piece.as_ref().map_or(0, Vec::len);
                if sender.send(piece).is_err() || length == 0 {
                    return;
                }
                offset += length;
            }
        })?;
        Ok(fetched)
    }

    /// For an export this includes its import, into a folder beside the service's data.
    pub fn stage(&self, part: &Part, mut data: impl Read, go_on: GoOn<'_>) -> Result<()> {
        let (mut offset, mut piece) = (0, Vec::new());
        while data.by_ref().take(FILES_PIECE_BYTES as u64).read_to_end(&mut piece)? > 0 {
            let path = self.path(FilesStep::Write, &format!("&offset={offset}"));
            self.agent.post(&path, "application/x-tar", &mut &piece[..])?.text()?;
            offset += piece.len();
            piece.clear();
        }
        // If the job is cancelled meanwhile, its clean-up ends the import, and so this thread.
        let (folder, query, (sender, checked)) = (self.clone(), query_of(part), sync_channel(1));
        let check = move || drop(sender.send(folder.step(FilesStep::Check, &query, PROGRAM_LIMIT)));
        orama_runtime::thread("backup-check", check)?;
        receive(&checked, go_on).map(drop)
    }

    pub fn switch(&self, part: &Part) -> Result<()> {
        self.step(FilesStep::Switch, &query_of(part), LONG_PATIENCE).map(drop)
    }

    /// Ends a backup. Returns a warning if the node has no room to restore it.
    pub fn finish(&self) -> Result<Option<String>> {
        self.step(FilesStep::Discard, "", LONG_PATIENCE).map(|reply| reply.warning)
    }

    /// Removes what a restore has staged.
    pub fn discard(&self) -> Result<()> {
        self.finish().map(drop)
    }

    fn step(&self, step: FilesStep, more: &str, patience: Duration) -> Result<FilesReply> {
        let mut reply: FilesReply =
            self.agent.with_patience(patience).call("POST", &self.path(step, more))?.json()?;
        // The text reaches the operator's terminal.
        let plain = |text: String| text.chars().filter(|it| !it.is_control()).take(WARNING_CHARS).collect();
        reply.warning = reply.warning.map(plain);
        Ok(reply)
    }

    fn path(&self, step: FilesStep, more: &str) -> String {
        format!(
            "{AGENT_FILES_PATH}?service={}&step={}{more}",
            self.service,
            format!("{step:?}").to_lowercase()
        )
    }
}

fn query_of(part: &Part) -> String {
    let (format, is_unplaced) = split_format(&part.format);
    format!("&sha256={}&export={}&unplaced={is_unplaced}", part.sha256, format == EXPORT_FORMAT)
}

fn receive<T>(from: &Receiver<Result<T>>, go_on: GoOn<'_>) -> Result<T> {
    loop {
        match from.recv_timeout(CHECK_EVERY) {
            Ok(result) => return result,
            Err(RecvTimeoutError::Timeout) => go_on()?,
            Err(RecvTimeoutError::Disconnected) => return Err(Error::other("the transfer was interrupted")),
        }
    }
}

struct Pieces<'a> {
    /// `None` after the end of the data.
    fetched: Option<Receiver<Result<Vec<u8>>>>,
    piece: Cursor<Vec<u8>>,
    go_on: GoOn<'a>,
}

impl Read for Pieces<'_> {
    fn read(&mut self, into: &mut [u8]) -> Result<usize> {
        if let Some(fetched) = &self.fetched
            && self.piece.position() == self.piece.get_ref().len() as u64
        {
            self.piece = Cursor::new(receive(fetched, self.go_on)?);
            self.fetched.take_if(|_| self.piece.get_ref().is_empty());
        }
        self.piece.read(into)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Write as _};
    use std::net::{Ipv4Addr, SocketAddr, TcpListener};

    use super::*;

    const STARTED: (u16, &str) = (200, r#"{"name":"db","format":"export","bytes":0,"sha256":""}"#);

    /// An agent that gives these answers, one for each request.
    fn folder(answers: &'static [(u16, &'static str)]) -> Folder {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let SocketAddr::V4(address) = listener.local_addr().unwrap() else { unreachable!("it is IPv4") };
        std::thread::spawn(move || {
            for ((status, body), stream) in answers.iter().zip(listener.incoming()) {
                let mut stream = stream.unwrap();
                BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
                write!(stream, "HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{body}", body.len())
                    .unwrap();
            }
        });
        Folder { agent: Endpoint::new(Ipv4Addr::LOCALHOST, address), service: "db".into() }
    }

    #[test]
    fn an_export_ends_only_with_an_empty_piece() {
        let read = |answers| {
            let exported = folder(answers).export(&|| Ok(())).unwrap();
            assert_eq!(exported.format, EXPORT_FORMAT);
            std::io::read_to_string(exported.data).map_err(|error| error.to_string())
        };
        assert_eq!(read(&[STARTED, (200, "ab"), (200, "c"), (200, "")]).unwrap(), "abc");
        assert!(
            read(&[STARTED, (200, "ab"), (409, "exit status: 1")]).unwrap_err().contains("exit status: 1")
        );
        assert!(read(&[STARTED, (200, "ab")]).is_err(), "the agent has died");
    }
}
