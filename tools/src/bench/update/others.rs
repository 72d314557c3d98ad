//! What a node downloads for one step, beside the patches that zstd and bsdiff make from the same root and UKI.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use orama_release::make::Folder;
use orama_release::{Hash, Manifest};

use super::{UpdateError, aim, cost, delta, read, run_tool};

/// Of the better peer.
const OF_BEST: f64 = 0.5;

pub fn compare(
    (folder, level): (&Path, i32),
    releases: &Folder,
    [old, new]: [&Manifest; 2],
    missed: &mut Vec<String>,
) -> Result<(), UpdateError> {
    let (file, layout) = (delta(new)?, new.layout());
    let recipe = releases.recipe(new, file)?;
    let steps = recipe.steps.iter().enumerate();
    let steps = steps.filter(|(index, _)| layout.chunk(*index).start >= layout.uki_at());
    let pieces: BTreeMap<Hash, u64> = steps.filter_map(|(_, step)| step.piece()).collect();
    let (ours, ours_uki) = (cost(releases, file)?, pieces.values().sum::<u64>());
    let row =
        |what: &str, root: u64, uki: u64| println!("{what:<40} {root:>12} {uki:>12} {:>12}", root + uki);
    println!("\n{:<40} {:>12} {:>12} {:>12}", "bytes to fetch", "root", "UKI", "both");
    row("ours (recipe and manifest count as root)", ours - ours_uki, ours_uki);

    let (old, new) = (releases.content(old)?, releases.content(new)?);
    let uki = patches(folder, level, [old.uki(), new.uki()])?;
    let root = patches(folder, level, [old.root(), new.root()])?;
    row("zstd --patch-from", root[0], uki[0]);
    row("bsdiff", root[1], uki[1]);
    let share = ours as f64 / (root[0] + uki[0]).min(root[1] + uki[1]) as f64;
    aim(missed, format!("{share:.2} of the better peer (aim {OF_BEST})"), share <= OF_BEST);
    Ok(())
}

/// The sizes of zstd's patch and of bsdiff's, bytes. Both run at once, as each takes minutes for a root.
fn patches(folder: &Path, level: i32, contents: [&[u8]; 2]) -> Result<[u64; 2], UpdateError> {
    let [old, new, by_zstd, by_bsdiff] =
        ["part.old", "part.new", "patch.zst", "patch.bsdiff"].map(|name| folder.join(name));
    for (path, bytes) in [&old, &new].into_iter().zip(contents) {
        fs::write(path, bytes).map_err(|source| UpdateError::File { path: path.clone(), source })?;
    }
    let mut zstd = Command::new("zstd");
    // The window holds two slots, and zstd itself recommends one thread for small patches.
    zstd.args(["-q", "-f", "--long=30", "--single-thread"]).arg(format!("-{level}"));
    zstd.arg("--patch-from").args([&old, &new]).arg("-o").arg(&by_zstd);
    let cannot_run = |error| UpdateError::Run("zstd".into(), error);
    let zstd = zstd.stderr(Stdio::piped()).spawn().map_err(cannot_run)?;
    let bsdiff = run_tool(Command::new("bsdiff").args([&old, &new, &by_bsdiff]));
    let zstd = zstd.wait_with_output().map_err(cannot_run)?;
    if !zstd.status.success() {
        return Err(UpdateError::Failed("zstd".into(), String::from_utf8_lossy(&zstd.stderr).into_owned()));
    }
    bsdiff?;
    Ok([read(&by_zstd)?.len() as u64, read(&by_bsdiff)?.len() as u64])
}
