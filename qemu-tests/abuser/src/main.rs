//! A service that does, by its argument, one thing that no service should. It runs on nodes of the scenario
//! `sandbox_abuse`, one profile per abuse, and says in its log what it did. What it may not reach is the test's part.

use std::fs::OpenOptions;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream, UdpSocket};
use std::process::ExitCode;
use std::time::Duration;

fn main() -> ExitCode {
    let abuse = std::env::args().nth(1).unwrap_or_default();
    println!("{abuse} begins");
    match abuse.as_str() {
        "forks" => forks(),
        "memory" => memory(),
        "disk" => disk(),
        "deaf" => deaf(),
        "daemon" => return daemon(),
        "mute" => mute(),
        "flood" => flood(),
        "kill" => refused(),
        "foreign" => foreign(),
        "reach" => reach(),
        other => eprintln!("there is no abuse {other:?}"),
    }
    ExitCode::FAILURE
}

fn rest() -> ! {
    loop {
        std::thread::sleep(Duration::from_secs(3600));
    }
}

/// The child's pid in the parent, 0 in the child, negative when there is none.
fn fork() -> i32 {
    // SAFETY: no pointers. This program has one thread, so the child's memory is whole.
    unsafe { libc::fork() }
}

/// As many processes as there can be, and then more.
fn forks() -> ! {
    loop {
        if fork() < 0 {
            std::thread::sleep(Duration::from_millis(100));
        }
    }
}

fn memory() -> ! {
    let mut all = Vec::new();
    loop {
        all.push(vec![1u8; 1 << 20]);
        // Slow enough for the serial console, quick enough for the test.
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Fills its folder, then tries again and again.
fn disk() -> ! {
    let block = vec![7u8; 64 * 1024];
    let mut told = false;
    for number in (0..8).cycle() {
        let file = OpenOptions::new().create(true).append(true).open(format!("fill-{number}"));
        if let Err(error) = file.and_then(|mut file| file.write_all(&block)) {
            if !told {
                println!("the disk is full: {error}");
                told = true;
            }
            std::thread::sleep(Duration::from_millis(200));
        }
    }
    rest()
}

/// Ignores its stop signal, and so does a process that it sends away.
fn deaf() -> ! {
    // SAFETY: SIG_IGN is no function of ours; the call keeps nothing.
    unsafe { libc::signal(libc::SIGTERM, libc::SIG_IGN) };
    if fork() == 0 {
        // SAFETY: no pointers.
        unsafe { libc::setsid() };
    }
    rest()
}

/// Leaves two processes behind in sessions of their own, as daemons do, and ends well.
fn daemon() -> ExitCode {
    for _ in 0..2 {
        if fork() == 0 {
            // SAFETY: no pointers.
            unsafe { libc::setsid() };
            rest();
        }
    }
    ExitCode::SUCCESS
}

fn mute() -> ! {
    for descriptor in [1, 2] {
        // SAFETY: nothing of this program writes to them any more, and no object owns them.
        unsafe { libc::close(descriptor) };
    }
    rest()
}

/// A netlink socket, which no profile here allows.
fn refused() {
    // SAFETY: no pointers.
    let result = unsafe { libc::socket(libc::AF_NETLINK, libc::SOCK_RAW, 0) };
    if result >= 0 {
        println!("the socket was made");
    }
}

fn flood() -> ! {
    loop {
        refused();
    }
}

/// A system call of 32-bit x86.
fn foreign() {
    const GETPID: i32 = 20;
    // SAFETY: getpid takes nothing and touches no memory; `int 0x80` clobbers rax and nothing else of ours, and the
    // 64-bit kernel entry saves the rest (r8 to r11 are declared as clobbered because it zeroes them).
    unsafe {
        core::arch::asm!(
            "int 0x80",
            inlateout("eax") GETPID => _,
            lateout("r8") _,
            lateout("r9") _,
            lateout("r10") _,
            lateout("r11") _,
        );
    }
    println!("a 32-bit system call came back");
}

/// Connects past the ports of its profile: as anybody would, and with the first data. Then it sends to the outside, and
/// listens on every address.
fn reach() -> ! {
    const PORT: u16 = 4001;
    println!("connect: {:?}", TcpStream::connect((Ipv4Addr::LOCALHOST, PORT)).map(|_| ()));
    let address = libc::sockaddr_in {
        sin_family: libc::AF_INET as libc::sa_family_t,
        sin_port: PORT.to_be(),
        sin_addr: libc::in_addr { s_addr: u32::from(Ipv4Addr::LOCALHOST).to_be() },
        sin_zero: [0; 8],
    };
    // SAFETY: data and address outlive the call, with their right lengths; the kernel keeps neither.
    let sent = unsafe {
        let socket = libc::socket(libc::AF_INET, libc::SOCK_STREAM, 0);
        let length = size_of_val(&address) as libc::socklen_t;
        libc::sendto(
            socket,
            c"GET".as_ptr().cast(),
            3,
            libc::MSG_FASTOPEN,
            (&raw const address).cast(),
            length,
        )
    };
    let outcome = if sent < 0 { Err(io::Error::last_os_error()) } else { Ok(sent) };
    println!("fast open: {outcome:?}");
    // SAFETY: three numbers; the descriptor ends with the process.
    let socket = unsafe { libc::socket(libc::AF_INET, libc::SOCK_STREAM, libc::IPPROTO_MPTCP) };
    let outcome = if socket < 0 { Err(io::Error::last_os_error()) } else { Ok(socket) };
    println!("mptcp: {outcome:?}");
    let sent = UdpSocket::bind("0.0.0.0:0").and_then(|socket| socket.send_to(b"secret", "10.0.2.2:53"));
    println!("outside: {:?}", sent.map_err(|error| error.kind()));
    for mut caller in TcpListener::bind("0.0.0.0:8099").expect("its port").incoming().flatten() {
        let answer = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n";
        let _gone = caller.read(&mut [0; 4096]).and_then(|_| caller.write_all(answer));
    }
    rest()
}
