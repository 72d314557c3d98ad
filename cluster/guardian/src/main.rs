//! The vault-guardian executable; see `program` in the library.

#![forbid(unsafe_code)]

fn main() -> std::process::ExitCode {
    vault_guardian::program::main(std::env::args_os())
}
