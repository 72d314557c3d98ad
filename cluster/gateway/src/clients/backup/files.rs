//! The data folder of a service on one node, as a tar file that the node's agent makes or unpacks. It travels in
//! pieces, so that a slow bucket or CLI holds no connection to the agent open.

use std::io::{Cursor, Read, Result};

use orama_backup::Checked;
use orama_protocol::backup::{AGENT_FILES_PATH, FILES_PIECE_BYTES, FilesStep, Part, UNPLACED_FILES_FORMAT};

use super::{Endpoint, LONG_PATIENCE};

pub struct Folder {
    pub agent: Endpoint,
    pub service: String,
}

impl Folder {
    /// Stops the service until the agent has copied its files. Call [`Self::discard`] afterwards, also after an error.
    pub fn export(&self) -> Result<impl Read + Send + '_> {
        let part: Part =
            self.agent.with_patience(LONG_PATIENCE).call("POST", &self.path(FilesStep::Pack, ""))?.json()?;
        Ok(Checked::new(Pieces { folder: self, offset: 0, piece: Cursor::default() }, &part))
    }

    pub fn stage(&self, part: &Part, mut data: impl Read) -> Result<()> {
        let (mut offset, mut piece) = (0, Vec::new());
        while data.by_ref().take(FILES_PIECE_BYTES as u64).read_to_end(&mut piece)? > 0 {
            let path = self.path(FilesStep::Write, &format!("&offset={offset}"));
            self.agent.post(&path, "application/x-tar", &mut &piece[..])?.text()?;
            offset += piece.len();
            piece.clear();
        }
        self.long_step(FilesStep::Check, &format!("&sha256={}", part.sha256))
    }

    pub fn switch(&self, part: &Part) -> Result<()> {
        let condition = if part.format == UNPLACED_FILES_FORMAT { "&unplaced=true" } else { "" };
        self.long_step(FilesStep::Switch, &format!("&sha256={}{condition}", part.sha256))
    }

    pub fn discard(&self) -> Result<()> {
        self.long_step(FilesStep::Discard, "")
    }

    fn long_step(&self, step: FilesStep, more: &str) -> Result<()> {
        self.agent.with_patience(LONG_PATIENCE).call("POST", &self.path(step, more))?.text().map(drop)
    }

    fn path(&self, step: FilesStep, more: &str) -> String {
        format!(
            "{AGENT_FILES_PATH}?service={}&step={}{more}",
            self.service,
            format!("{step:?}").to_lowercase()
        )
    }
}

struct Pieces<'a> {
    folder: &'a Folder,
    offset: usize,
    piece: Cursor<Vec<u8>>,
}

impl Read for Pieces<'_> {
    fn read(&mut self, into: &mut [u8]) -> Result<usize> {
        if self.piece.position() == self.piece.get_ref().len() as u64 {
            let (path, mut piece) =
                (self.folder.path(FilesStep::Read, &format!("&offset={}", self.offset)), Vec::new());
            let body = self.folder.agent.call("POST", &path)?.body()?;
            self.offset += body.take(FILES_PIECE_BYTES as u64).read_to_end(&mut piece)?;
            self.piece = Cursor::new(piece);
        }
        self.piece.read(into)
    }
}
