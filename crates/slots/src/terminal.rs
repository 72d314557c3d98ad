//! The terminals on which an operator may watch a boot. A machine may lack any of them.

use std::fs::File;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;

/// The kernel's console, which is the first serial port, and the first screen.
const PATHS: [&str; 2] = ["/dev/console", "/dev/tty1"];

/// Those that open. Without a serial port the console opens too, and then fails every write.
pub fn open() -> Vec<File> {
    let mut options = File::options();
    options.read(true).write(true).custom_flags(nix::fcntl::OFlag::O_NOCTTY.bits());
    PATHS.iter().filter_map(|path| options.open(path).ok()).collect()
}

/// Writes a line to each. Unlike `eprintln!`, it does not panic when one fails.
pub fn say(line: &str) {
    for mut terminal in open() {
        // There is nowhere else to report it.
        let _ = terminal.write_all(format!("{line}\r\n").as_bytes());
    }
}
