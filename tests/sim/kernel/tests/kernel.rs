//! This program is its own guest. The tests in `like_linux` run on the real kernel, and again in the simulation.

use std::fs::{self, File};
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use orama_sim_kernel::{Exec, Exit, Host, Link, Mesh, Output, Peer, Process, Program, Sim};

const SECOND: Duration = Duration::from_secs(1);

mod like_linux {
    use std::os::fd::AsRawFd as _;
    use std::os::unix::fs::{FileExt as _, MetadataExt as _};
    use std::os::unix::net::UnixStream;
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn files_and_directories() {
        let root = std::env::temp_dir().join(format!("orama-sim-kernel-{}", std::process::id()));
        let path = |name: &str| root.join(name);
        fs::create_dir_all(path("a/b")).unwrap();
        fs::write(path("a/b/file"), [7; 5000]).unwrap();
        std::os::unix::fs::symlink("a/b", path("link")).unwrap();
        assert_eq!(
            fs::canonicalize(path("link/../b/file")).unwrap(),
            fs::canonicalize(path("a/b/file")).unwrap()
        );
        let file = File::options().append(true).open(path("link/file")).unwrap();
        file.set_len(2).and_then(|()| file.set_len(3)).and_then(|()| (&file).write_all(&[9])).unwrap();
        assert_eq!(fs::read(path("a/b/file")).unwrap(), [7, 7, 0, 9]);
        file.lock().unwrap();
        assert!(File::open(path("a/b/file")).unwrap().try_lock().is_err());
        drop(file);
        File::open(path("a/b/file")).unwrap().try_lock().unwrap();
        assert_eq!(File::create_new(path("link")).unwrap_err().kind(), ErrorKind::AlreadyExists);
        assert_eq!(fs::remove_dir(path("a")).unwrap_err().kind(), ErrorKind::DirectoryNotEmpty);
        assert_eq!(fs::read(path("link/file/x")).unwrap_err().kind(), ErrorKind::NotADirectory);
        fs::rename(path("a/b"), path("c")).unwrap();
        assert_eq!(fs::read(path("link/file")).unwrap_err().kind(), ErrorKind::NotFound);
        assert_eq!(fs::read_dir(&root).unwrap().count(), 3);
        fs::remove_dir_all(&root).unwrap();
        assert!(!root.exists());
    }

    #[test]
    fn holes_links_and_times() {
        const MIB: u64 = 1 << 20;
        let root = std::env::temp_dir().join(format!("orama-sim-kernel-holes-{}", std::process::id()));
        fs::create_dir_all(&root).unwrap();
        let file = File::create_new(root.join("file")).unwrap();
        file.set_len(32 * MIB).and_then(|()| file.write_all_at(&[7; 4096], 8 * MIB)).unwrap();
        // SAFETY: the descriptor is open, and the call takes no pointer.
        let seek = |from: u64, what| unsafe { libc::lseek(file.as_raw_fd(), from as i64, what) };
        assert_eq!([seek(5, libc::SEEK_HOLE), seek(5, libc::SEEK_DATA)], [5, 8 << 20]);
        assert!(((8 << 20) + 4096..16 << 20).contains(&seek(8 * MIB, libc::SEEK_HOLE)));
        assert_eq!([seek(16 * MIB, libc::SEEK_DATA), seek(32 * MIB, libc::SEEK_HOLE)], [-1, -1]);

        fs::hard_link(root.join("file"), root.join("link")).unwrap();
        assert_eq!(file.metadata().unwrap().nlink(), 2);
        fs::rename(root.join("link"), root.join("other")).unwrap();
        fs::remove_file(root.join("file")).unwrap();
        assert_eq!(file.metadata().unwrap().nlink(), 1);

        let changed = || file.metadata().map(|it| (it.ctime(), it.ctime_nsec())).unwrap();
        let write = || file.write_all_at(&[8], 8 * MIB);
        let backdate = || file.set_modified(std::time::UNIX_EPOCH + 7 * SECOND);
        for change in [&write as &dyn Fn() -> _, &|| file.set_len(MIB), &backdate] {
            let before = changed();
            // Linux takes these times from a clock that ticks every few milliseconds.
            std::thread::sleep(SECOND / 50);
            change().unwrap();
            assert!(changed() > before);
        }
        assert_eq!(file.metadata().unwrap().mtime(), 7);
        fs::remove_dir_all(&root).unwrap();
    }

    #[test]
    fn connections() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        assert_eq!(TcpListener::bind(address).unwrap_err().kind(), ErrorKind::AddrInUse);
        let client = TcpStream::connect_timeout(&address, 60 * SECOND).unwrap();
        let (mut server, from) = listener.accept().unwrap();
        assert_eq!(from, client.local_addr().unwrap());
        server.set_read_timeout(Some(SECOND / 100)).unwrap();
        assert_eq!(server.read(&mut [0]).unwrap_err().kind(), ErrorKind::WouldBlock);
        server.write_all(b"unread").unwrap();
        assert!(client.peek(&mut [0]).is_ok());
        drop(client);
        server.set_read_timeout(None).unwrap();
        assert_eq!(server.read(&mut [0]).unwrap_err().kind(), ErrorKind::ConnectionReset);
        drop(listener);
        assert_eq!(TcpStream::connect(address).unwrap_err().kind(), ErrorKind::ConnectionRefused);
        let (mut left, right) = UnixStream::pair().unwrap();
        left.write_all(b"last").and_then(|()| left.shutdown(std::net::Shutdown::Write)).unwrap();
        assert_eq!(std::io::read_to_string(right).unwrap(), "last");
        assert_eq!(
            UnixStream::pair().map(|(only, _)| only).unwrap().write(b"x").unwrap_err().kind(),
            ErrorKind::BrokenPipe
        );
    }

    #[test]
    fn clocks() {
        let (start, wall) = (Instant::now(), std::time::SystemTime::now());
        while start.elapsed() < SECOND / 1000 {}
        assert!(wall.duration_since(std::time::UNIX_EPOCH).unwrap() > 1_700_000_000 * SECOND);
    }

    #[test]
    fn threads() {
        let (sender, numbers) = mpsc::sync_channel(1);
        let send = |number: f64| (0..100).for_each(|_| sender.send(number.sqrt()).unwrap());
        let sum: f64 = std::thread::scope(|scope| {
            let _threads = [4.0, 9.0].map(|number| scope.spawn(move || send(number)));
            numbers.iter().take(200).sum()
        });
        assert_eq!(sum, 500.0);
        assert_eq!(numbers.recv_timeout(SECOND / 100), Err(mpsc::RecvTimeoutError::Timeout));
    }
}

/// Runs the tests with `name` on `host`, where [`role`] returns `role`.
fn start(host: &Host, name: &str, role: &str) -> Process {
    host.power_on();
    host.exec(Exec {
        program: Program::open(std::env::current_exe().unwrap()).unwrap(),
        args: ["guest", name, "--nocapture", "--test-threads=3"].map(String::from).into(),
        env: vec![("ORAMA_SIM_ROLE".into(), role.into())],
        uid: 0,
        cwd: "/".into(),
        stdin: Vec::new(),
        output: Output::Capture,
    })
}

fn role() -> Option<String> {
    std::env::var("ORAMA_SIM_ROLE").ok()
}

fn hosts(seed: u64) -> (Sim, Host, Host) {
    let sim = Sim::new(seed).unwrap();
    let [a, b] = [1, 2].map(|last| sim.add_host(format!("host-{last}"), Ipv4Addr::new(192, 0, 2, last)));
    (sim, a, b)
}

#[track_caller]
fn finish(sim: &Sim, guest: &Process) -> String {
    assert_eq!(sim.run(guest.wait()), Exit::Code(0), "{}{}", guest.stdout(), guest.stderr());
    guest.stdout()
}

#[test]
#[cfg_attr(not(target_feature = "crt-static"), ignore = "needs the static build of `cargo xtask test`")]
fn what_passes_on_linux_passes_in_the_simulation() {
    for seed in 0..20 {
        let (sim, host, _) = hosts(seed);
        assert!(finish(&sim, &start(&host, "like_linux::", "")).contains("5 passed"));
    }
}

#[test]
#[cfg_attr(not(target_feature = "crt-static"), ignore = "needs the static build of `cargo xtask test`")]
fn a_power_cut_at_any_write_keeps_only_what_is_sure_after_a_sync() {
    if let Some(role) = role() {
        fs::write("/new", "new").unwrap();
        if role == "careful" {
            File::open("/new").unwrap().sync_all().unwrap();
        }
        fs::rename("/new", "/file").unwrap();
        return File::open("/").unwrap().sync_all().unwrap();
    }
    let outcomes = |role| {
        let outcome = |seed| {
            let (sim, host, _) = hosts(seed);
            host.write("/file", "old");
            host.cut_power_at_write(1 + seed % 8);
            let has_finished = sim.run(start(&host, "a_power_cut", role).wait()) == Exit::Code(0);
            host.power_cut();
            (has_finished, String::from_utf8(host.read("/file").unwrap()).unwrap())
        };
        (0..256).map(outcome).collect::<std::collections::BTreeSet<_>>()
    };
    assert_eq!(
        outcomes("careful"),
        [(false, "old".into()), (false, "new".into()), (true, "new".into())].into()
    );
    assert!(["", "ne"].iter().all(|left| outcomes("careless").contains(&(true, (*left).into()))));
}

#[test]
#[cfg_attr(not(target_feature = "crt-static"), ignore = "needs the static build of `cargo xtask test`")]
fn a_full_disk_refuses_growth_below_its_prefix() {
    if role().is_some() {
        assert_eq!(fs::write("/data/file", "x").unwrap_err().kind(), ErrorKind::StorageFull);
        return fs::write("/data2", "x").unwrap();
    }
    let (sim, host, _) = hosts(0);
    host.make_directory("/data");
    host.set_full(Some("/data"));
    finish(&sim, &start(&host, "a_full_disk", ""));
}

#[test]
#[cfg_attr(not(target_feature = "crt-static"), ignore = "needs the static build of `cargo xtask test`")]
fn a_one_way_partition_delays_the_reply_and_a_reboot_resets_the_connection() {
    match role().as_deref() {
        Some("server") => {
            let stream = TcpListener::bind("10.0.0.2:80").unwrap().accept().unwrap().0;
            std::io::copy(&mut &stream, &mut &stream).unwrap();
        }
        Some(_) => {
            let mut stream = TcpStream::connect("10.0.0.2:80").unwrap();
            let mut ask_after = |pause| {
                std::thread::sleep(pause);
                let asked = Instant::now();
                stream.write_all(b"x").and_then(|()| stream.read_exact(&mut [0])).map(|()| asked.elapsed())
            };
            assert!(ask_after(5 * SECOND).unwrap() > 20 * SECOND);
            assert_eq!(ask_after(3600 * SECOND).unwrap_err().kind(), ErrorKind::ConnectionReset);
            assert_eq!(TcpStream::connect("10.0.0.3:80").unwrap_err().kind(), ErrorKind::HostUnreachable);
        }
        None => {
            let (sim, a, b) = hosts(0);
            let join = |host: &Host, own: u8, other: u8| {
                let endpoint = format!("192.0.2.{other}:51820").parse().ok();
                let peer = Peer::new(endpoint, vec![(Ipv4Addr::new(10, 0, 0, other), 32)], 25);
                let (addresses, peers) = (vec![Ipv4Addr::new(10, 0, 0, own)], [([other; 32], peer)].into());
                host.power_on();
                host.mesh(|mesh| {
                    *mesh = Some(Mesh { key: [own; 32], addresses, port: 51820, peers, ..Mesh::default() })
                });
            };
            join(&a, 1, 2);
            assert!(sim.reaches(&a, "10.0.0.2:80".parse().unwrap()).is_none());
            join(&b, 2, 1);
            start(&b, "a_one_way", "server");
            sim.run(sim.sleep(SECOND));
            let client = start(&a, "a_one_way", "client");
            sim.run(sim.sleep(SECOND));
            sim.set_link(&b, &a, Link { up: false, ..Link::GOOD });
            sim.run(sim.sleep(30 * SECOND));
            sim.set_link(&b, &a, Link::GOOD);
            sim.run(sim.sleep(600 * SECOND));
            b.power_cut();
            join(&b, 2, 1);
            finish(&sim, &client);
        }
    }
}

#[test]
#[cfg_attr(not(target_feature = "crt-static"), ignore = "needs the static build of `cargo xtask test`")]
fn a_signal_runs_its_handler_or_ends_the_process() {
    if role().is_some() {
        extern "C" fn handler(signal: i32) {
            orama_sim_kernel::hypercall(&[signal as u8]);
        }
        // SAFETY: the handler runs while every other thread sleeps, so it may allocate.
        unsafe { libc::signal(libc::SIGTERM, handler as *const () as usize) };
        return std::thread::sleep(60 * SECOND);
    }
    let (sim, host, _) = hosts(0);
    let guest = start(&host, "a_signal", "");
    sim.run(sim.sleep(SECOND));
    guest.signal(libc::SIGTERM);
    let call = sim.run(sim.next_call());
    assert_eq!(call.request, [libc::SIGTERM as u8]);
    call.reply([]);
    assert_eq!(sim.run(sim.timeout(SECOND, guest.wait())), None);
    guest.signal(libc::SIGINT);
    assert_eq!(guest.exit(), Some(Exit::Signal(libc::SIGINT)));
}

#[test]
#[cfg_attr(not(target_feature = "crt-static"), ignore = "needs the static build of `cargo xtask test`")]
fn computing_takes_no_time_and_a_clock_step_moves_only_the_wall_clock() {
    if role().is_some() {
        let (start, wall) = (Instant::now(), std::time::SystemTime::now());
        assert_eq!(start.elapsed(), Duration::ZERO);
        std::thread::sleep(10 * SECOND);
        return assert_eq!((start.elapsed().as_secs(), wall.elapsed().unwrap().as_secs()), (10, 70));
    }
    let (sim, host, _) = hosts(0);
    let guest = start(&host, "computing", "");
    sim.run(sim.sleep(SECOND));
    host.step_clock(60);
    finish(&sim, &guest);
}

#[test]
fn a_snapshot_brings_back_the_disk_without_its_volatile_files() {
    let (_sim, host, _) = hosts(1);
    host.write("/data/kept", "old");
    host.write("/run/volatile", "old");
    let snapshot = host.snapshot();
    host.write_at("/data/kept", 0, "new");
    host.write("/data/later", "new");
    host.restore(snapshot);
    assert!(!host.is_on());
    assert_eq!(host.read_synced("/data/kept").unwrap(), b"old");
    assert_eq!((host.read("/data/later"), host.read("/run/volatile")), (None, None));
}
