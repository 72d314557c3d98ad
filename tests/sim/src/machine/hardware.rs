//! Answers the hypercalls of a machine's agent: what its kernel and firmware would do.

use orama_sim_kernel::{Call, Exec, Exit, Output};

use super::{Event, HeaderWrites, Inner, Machine, VOLUME};
use crate::calls::{Ended, Request, Spawn, reply};
use crate::image::{BROKEN, SEALED};

/// Where systemd-boot names the entry whose tries it counts.
const COUNTED: &str = "/sys/firmware/efi/efivars/LoaderBootCountPath-4a67b082-0a4c-41cf-b6c7-440b29bb8c4f";

impl Machine {
    pub(crate) fn answer(&self, call: Call) {
        // The power was cut while the call waited.
        if call.process.exit().is_some() {
            return;
        }
        let Inner { sim, host, boot, header_writes, is_mounted, .. } = &*self.0;
        match serde_json::from_slice(&call.request).expect("a hypercall is a request") {
            Request::Booted { os_release, counted } => return reply(call, self.booted(os_release, counted)),
            Request::Address => return reply(call, host.address()),
            Request::Spawn(spawn) => {
                let started = self.spawn(&call, spawn);
                return reply(call, started);
            }
            Request::Mesh(request) => return self.answer_mesh(call, request),
            Request::NextPanic => return boot.borrow_mut().panics = Some(call),
            Request::NextVisit { last } => return boot.borrow_mut().visit = Some((call, last)),
            Request::Name => return reply(call, self.name()),
            Request::Wait { pid } => {
                let child =
                    boot.borrow_mut().children.remove(&pid).expect("the agent waits once for a child");
                sim.spawn(async move {
                    match child.wait().await {
                        Exit::Code(code) => reply(call, Ended::Code(code)),
                        Exit::Signal(signal) => reply(call, Ended::Signal(signal)),
                        Exit::PowerCut => {}
                    }
                });
                return;
            }
            Request::Feed { loops } => {
                let mut boot = boot.borrow_mut();
                (boot.fed, boot.loops) = (sim.now(), loops);
            }
            Request::Mount if is_mounted.replace(true) => {}
            Request::Mount => {
                // On a real node the mount point is read-only, so nothing can be left in it.
                host.remove(VOLUME);
                host.rename(SEALED, VOLUME);
                host.separate(VOLUME);
            }
            Request::Unmount => self.unmount(),
            Request::HeaderWritten { bytes } => {
                let before = header_writes.get();
                header_writes.set(HeaderWrites { count: before.count + 1, bytes: before.bytes + bytes });
            }
        }
        reply(call, ());
    }

    pub(super) fn unmount(&self) {
        if self.0.is_mounted.take() {
            self.0.host.rename(VOLUME, SEALED);
        }
    }

    /// Returns the boot id.
    fn booted(&self, os_release: String, counted: Option<String>) -> String {
        let host = &self.0.host;
        host.write("/etc/os-release", &os_release);
        self.0.os_release.replace(os_release);
        host.remove(COUNTED);
        if let Some(entry) = counted {
            // Four bytes of attributes, then UTF-16.
            let text = format!("\0\0\\EFI\\Linux\\{entry}\0");
            host.write(COUNTED, text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>());
        }
        self.emit(&Event::Booted);
        let mut id = [0; 16];
        self.0.sim.fill(&mut id);
        orama_volume::uuid_text(id)
    }

    fn spawn(&self, call: &Call, spawn: Spawn) -> Result<u32, String> {
        let Spawn { service, binary, args, env, uid, cwd, output: (stdout, stderr) } = spawn;
        let programs = &self.0.programs;
        let (program, subcommand) = match binary.strip_prefix("/opt/orama/bin/") {
            Some("orama-gateway") if self.0.os_release.borrow().contains(BROKEN) => {
                (&programs.guest, Some("fail"))
            }
            Some("orama-gateway") => (&programs.gateway, None),
            Some("vault-guardian") => (&programs.guardian, None),
            Some(name @ ("rqlited" | "echo" | "store")) => (&programs.guest, Some(name)),
            _ => return Err(format!("cannot start {binary}: no such file")),
        };
        let args = [service.clone()].into_iter().chain(subcommand.map(Into::into)).chain(args).collect();
        let output = Output::Inherit { parent: call.process.pid(), stdout, stderr };
        let exec = Exec { program: program.clone(), args, env, uid, cwd, stdin: Vec::new(), output };
        let child = self.0.host.exec(exec);
        let pid = child.pid().unsigned_abs();
        let mut boot = self.0.boot.borrow_mut();
        boot.services.insert(service.clone(), child.clone());
        boot.children.insert(pid, child.clone());
        drop(boot);
        self.emit(&Event::Started { service: service.clone() });
        let machine = self.clone();
        self.0.sim.spawn(async move {
            let exit = child.wait().await;
            machine.emit(&Event::Ended { program: service, exit });
        });
        Ok(pid)
    }
}
