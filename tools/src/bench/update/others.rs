//! What other tools would make a node fetch for the same change of the root file system.

use std::collections::HashSet;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use orama_release::Manifest;
use sha2::{Digest, Sha256};

use super::{UpdateError, make, read, run_tool};
use crate::image::Image;

/// What RAUC compares, and how much of its index stands for it, bytes.
const BLOCK: usize = 4096;
const HASH: usize = 32;

/// The root file system as it lies in a slot, or its tree, whichever is less.
pub fn fetch(
    folder: &Path,
    [old, new]: [(&Image, &Manifest); 2],
) -> Result<Vec<(&'static str, u64)>, UpdateError> {
    let images = [data(old, &folder.join("old.squashfs"))?, data(new, &folder.join("new.squashfs"))?];
    let trees = [old, new].map(|(image, _)| image.folder.join("work/rootfs"));
    let (images, trees) = (images.each_ref().map(PathBuf::as_path), trees.each_ref().map(PathBuf::as_path));
    let casync = casync(&folder.join("casync-image"), images, "caibx")?;
    let of_trees = self::casync(&folder.join("casync-tree"), trees, "caidx")?;
    Ok(vec![
        ("casync", casync.min(of_trees)),
        ("zchunk", zchunk(&folder.join("zchunk"), images)?),
        ("ostree", ostree(&folder.join("ostree"), trees)?),
        ("RAUC (its index, and new blocks)", rauc(&folder.join("rauc"), images)?),
    ])
}

/// The image without its verity tree, which a node makes itself and which is another one each time.
fn data((image, manifest): (&Image, &Manifest), to: &Path) -> Result<PathBuf, UpdateError> {
    let cut = fs::copy(&image.rootfs, to).and_then(|_| {
        let file = File::options().write(true).open(to)?;
        file.set_len(manifest.layout().root_bytes)
    });
    cut.map(|()| to.to_owned()).map_err(|source| UpdateError::File { path: to.to_owned(), source })
}

/// Chunks that the second has and the first has not, and its index.
fn casync(folder: &Path, [old, new]: [&Path; 2], index: &str) -> Result<u64, UpdateError> {
    make(folder)?;
    let store = folder.join("store");
    let pack = |what: &Path, name: &str| {
        let index = folder.join(name).with_extension(index);
        let mut casync = Command::new("casync");
        casync.arg("make").arg("--without=all").arg("--store").arg(&store).arg(&index).arg(what);
        run_tool(&mut casync)?;
        size(&index)
    };
    pack(old, "old")?;
    let before = size_of_tree(&store)?;
    let index = pack(new, "new")?;
    Ok(size_of_tree(&store)? - before + index)
}

fn zchunk(folder: &Path, images: [&Path; 2]) -> Result<u64, UpdateError> {
    make(folder)?;
    let packed = ["old.zck", "new.zck"].map(|name| folder.join(name));
    for (image, to) in images.iter().zip(&packed) {
        run_tool(Command::new("zck").arg(image).arg("-o").arg(to))?;
    }
    let said = run_tool(Command::new("zck_delta_size").args(&packed))?;
    // "Would download 123 of 456 bytes"
    let number = said.split_whitespace().find_map(|word| word.parse().ok());
    number.ok_or_else(|| UpdateError::Failed("zck_delta_size".into(), said))
}

/// A static delta between two commits.
fn ostree(folder: &Path, trees: [&Path; 2]) -> Result<u64, UpdateError> {
    make(folder)?;
    let repository = format!("--repo={}", folder.join("repository").display());
    let ostree = |arguments: &[&str]| {
        run_tool(Command::new("ostree").arg(arguments[0]).arg(&repository).args(&arguments[1..]))
    };
    ostree(&["init", "--mode=archive"])?;
    let mut commits = vec![];
    for tree in trees {
        let tree = format!("--tree=dir={}", tree.display());
        commits.push(ostree(&["commit", "--branch=x", "--no-xattrs", &tree])?.trim().to_owned());
    }
    let delta = folder.join("delta");
    let (from, to) = (format!("--from={}", commits[0]), format!("--to={}", commits[1]));
    let file = format!("--filename={}", delta.display());
    ostree(&["static-delta", "generate", "--inline", "--min-fallback-size=0", &from, &to, &file])?;
    size(&delta)
}

/// RAUC needs a device-mapper to do it; this is what it would fetch at best: the hash of every block, and the blocks that are
/// new, packed as one.
fn rauc(folder: &Path, [old, new]: [&Path; 2]) -> Result<u64, UpdateError> {
    make(folder)?;
    let (old, new) = (read(old)?, read(new)?);
    let known: HashSet<[u8; 32]> = old.chunks(BLOCK).map(|block| Sha256::digest(block).into()).collect();
    let fresh = new.chunks(BLOCK).filter(|block| !known.contains(&<[u8; 32]>::from(Sha256::digest(block))));
    let (blocks, packed) = (folder.join("blocks"), folder.join("blocks.zst"));
    fs::write(&blocks, fresh.collect::<Vec<_>>().concat())
        .map_err(|source| UpdateError::File { path: blocks.clone(), source })?;
    run_tool(Command::new("zstd").args(["-q", "-19", "-o"]).args([&packed, &blocks]))?;
    Ok(size(&packed)? + (new.len().div_ceil(BLOCK) * HASH) as u64)
}

fn size(path: &Path) -> Result<u64, UpdateError> {
    let metadata =
        fs::metadata(path).map_err(|source| UpdateError::File { path: path.to_owned(), source })?;
    Ok(metadata.len())
}

fn size_of_tree(folder: &Path) -> Result<u64, UpdateError> {
    let entries =
        fs::read_dir(folder).map_err(|source| UpdateError::File { path: folder.to_owned(), source })?;
    entries.flatten().try_fold(0, |sum, entry| {
        let path = entry.path();
        Ok(sum + if path.is_dir() { size_of_tree(&path)? } else { size(&path)? })
    })
}
