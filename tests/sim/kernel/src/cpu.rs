//! Switches between this kernel and a guest thread. While a guest runs, Linux's syscall user dispatch turns each system
//! call into SIGSYS. The handler never returns: it switches to our stack, and leaves the guest's vector registers in the
//! signal frame, from which the next switch restores them.

use std::arch::global_asm;
use std::cell::UnsafeCell;
use std::io;

const PR_SET_SYSCALL_USER_DISPATCH: i32 = 59;
const HWCAP2_FSGSBASE: u64 = 2;

/// A guest thread that does not run.
#[derive(Clone, Default)]
#[repr(C)]
pub struct Registers {
    /// In the order of `gregset_t`, up to the flags.
    general: [u64; 18],
    /// Address of the XSAVE area in the signal frame; 0 for a new thread.
    vectors: u64,
    /// The thread pointer.
    pub fs: u64,
}

impl Registers {
    /// A thread that begins at `entry`, with up to three arguments.
    pub fn starting(entry: u64, stack: u64, fs: u64, arguments: [u64; 3]) -> Self {
        let mut new = Self { fs, ..Self::default() };
        let names = [libc::REG_RIP, libc::REG_RSP, libc::REG_RDI, libc::REG_RSI, libc::REG_RDX];
        for (name, value) in names.into_iter().zip([entry, stack].into_iter().chain(arguments)) {
            new.general[name as usize] = value;
        }
        new
    }

    /// The child of `clone`.
    pub fn cloned(&self, stack: u64, fs: u64) -> Self {
        let mut child = Self { general: self.general, vectors: 0, fs };
        child.general[libc::REG_RSP as usize] = stack;
        child.set_result(0);
        child
    }

    /// Number and arguments of the system call that stopped it.
    pub fn call(&self) -> (i64, [u64; 6]) {
        let names = [libc::REG_RDI, libc::REG_RSI, libc::REG_RDX, libc::REG_R10, libc::REG_R8, libc::REG_R9];
        (self.general[libc::REG_RAX as usize] as i64, names.map(|name| self.general[name as usize]))
    }

    pub fn set_result(&mut self, result: i64) {
        self.general[libc::REG_RAX as usize] = result as u64;
    }
}

thread_local! {
    /// The dispatch selector (1: trap), our stack pointer and our thread pointer. The handler finds it through GS.
    static OURS: UnsafeCell<[u64; 3]> = const { UnsafeCell::new([0; 3]) };
}

// RCX and R11 are not restored: `syscall` clobbers them. 0xe7 selects the x87, SSE, AVX and AVX-512 state.
global_asm!(
    ".globl orama_sim_enter, orama_sim_trap",
    "orama_sim_enter:",
    "push rbx; push rbp; push r12; push r13; push r14; push r15",
    "wrgsbase rsi",
    "mov gs:[8], rsp",
    "rdfsbase rax; mov gs:[16], rax",
    "mov rax, [rdi + 152]; wrfsbase rax",
    "mov rcx, [rdi + 144]; test rcx, rcx; jz 2f",
    "mov eax, 0xe7; xor edx, edx; xrstor64 [rcx]",
    "2:",
    "mov byte ptr gs:[0], 1",
    "push qword ptr [rdi + 136]; popfq",
    "mov r8, [rdi]; mov r9, [rdi + 8]; mov r10, [rdi + 16]",
    "mov r12, [rdi + 32]; mov r13, [rdi + 40]; mov r14, [rdi + 48]; mov r15, [rdi + 56]",
    "mov rsi, [rdi + 72]; mov rbp, [rdi + 80]; mov rbx, [rdi + 88]; mov rdx, [rdi + 96]; mov rax, [rdi + 104]",
    "mov rsp, [rdi + 120]; mov rcx, [rdi + 128]; mov rdi, [rdi + 64]",
    "jmp rcx",
    "orama_sim_trap:",
    "mov byte ptr gs:[0], 0",
    "mov rax, gs:[16]; wrfsbase rax",
    "mov rsp, gs:[8]",
    "mov rax, rdx",
    "pop r15; pop r14; pop r13; pop r12; pop rbp; pop rbx",
    "ret",
);

unsafe extern "C" {
    fn orama_sim_enter(guest: *const Registers, ours: *mut [u64; 3]) -> *const libc::ucontext_t;
    fn orama_sim_trap();
}

/// Prepares the calling thread for [`run`].
pub fn prepare() -> io::Result<()> {
    // SAFETY: `sigaction` is plain data, and the handler has the calling convention of SA_SIGINFO. The selector is
    // thread-local, so it lives as long as the thread whose calls it selects.
    let prepared = unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        action.sa_sigaction = orama_sim_trap as *const () as usize;
        action.sa_flags = libc::SA_SIGINFO | libc::SA_NODEFER;
        // Rust's handler for these would run with a guest's thread pointer.
        libc::signal(libc::SIGSEGV, libc::SIG_DFL);
        libc::signal(libc::SIGBUS, libc::SIG_DFL);
        libc::getauxval(libc::AT_HWCAP2) & HWCAP2_FSGSBASE != 0
            && libc::sigaction(libc::SIGSYS, &action, std::ptr::null_mut()) == 0
            && libc::prctl(PR_SET_SYSCALL_USER_DISPATCH, 1_u64, 0_u64, 0_u64, OURS.with(UnsafeCell::get)) == 0
    };
    let lacking = "cannot trap system calls: the simulation needs Linux 5.11 and a processor with FSGSBASE";
    prepared.then_some(()).ok_or_else(|| io::Error::other(lacking))
}

/// Runs the guest until its next system call.
///
/// # Safety
/// [`prepare`] has succeeded on this thread, and `guest` belongs to a loaded program whose memory is still mapped.
pub unsafe fn run(guest: &mut Registers) {
    // SAFETY: by the caller's promise the guest runs on its own stack and memory until the trap, which restores our
    // callee-saved registers and returns the context that Linux wrote below the guest's stack pointer.
    let context = unsafe { &(*orama_sim_enter(guest, OURS.with(UnsafeCell::get))).uc_mcontext };
    guest.general = std::array::from_fn(|index| context.gregs[index] as u64);
    guest.vectors = context.fpregs as u64;
}
