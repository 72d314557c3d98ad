//! Switches between this kernel and a guest thread. While a guest runs, Linux's syscall user dispatch turns each system
//! call into SIGSYS. The handler never returns: it switches to our stack, and leaves the guest's vector registers in the
//! signal frame, from which the next switch restores them.

use std::arch::global_asm;
use std::cell::UnsafeCell;
use std::io;

const PR_SET_SYSCALL_USER_DISPATCH: i32 = 59;
const HWCAP2_FSGSBASE: u64 = 2;
/// After so many in a row the vDSO makes a system call, so that a loop that polls the clock sees it advance.
const CLOCK_READINGS: u64 = 64;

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
    /// The dispatch selector (1: trap), our stack pointer, our thread pointer, and for the vDSO the wall clock, the
    /// monotonic clock and the readings left. Code that runs with a guest's thread pointer finds it through GS.
    static OURS: UnsafeCell<[u64; 6]> = const { UnsafeCell::new([0; 6]) };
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
    ".globl orama_sim_clock_gettime",
    "orama_sim_clock_gettime:",
    "cmp edi, 1; ja 3f",
    "dec qword ptr gs:[40]; js 3f",
    "mov edi, edi; mov rax, gs:[24 + 8 * rdi]",
    "xor edx, edx; mov ecx, 1000000000; div rcx",
    "mov [rsi], rax; mov [rsi + 8], rdx",
    "xor eax, eax; ret",
    "3:",
    "mov eax, 228; syscall; ret",
);

unsafe extern "C" {
    fn orama_sim_enter(guest: *const Registers, ours: *mut [u64; 6]) -> *const libc::ucontext_t;
    fn orama_sim_trap();
    fn orama_sim_clock_gettime();
}

/// The least ELF file that glibc takes for a vDSO, to be put at `base`. Reading a clock is the commonest system call.
pub fn vdso(base: u64) -> Vec<u64> {
    let function = (orama_sim_clock_gettime as *const () as u64).wrapping_sub(base);
    let header = [0x0001_0102_464c_457f, 0, 0x1_003e_0003, 0, 64, 0, 56 << 48 | 64 << 32, 2];
    let (load, dynamic) = ([1 | 4 << 32, 0, 0, 0, 4096, 4096, 4096], [2 | 4 << 32, 176, 176, 176, 64, 64, 8]);
    // DT_HASH, DT_SYMTAB, DT_STRTAB and DT_NULL; one bucket with the one symbol, a global function.
    let (tags, hash) = ([4, 240, 6, 264, 5, 312, 0, 0], [1 | 2 << 32, 1, 0]);
    let symbols = [0, 0, 0, 1 | 0x12 << 32 | 1 << 48, function, 0];
    let names = b"\0__vdso_clock_gettime\0\0\0".as_chunks().0.iter().map(|word| u64::from_le_bytes(*word));
    [&header[..], &load, &dynamic, &tags, &hash, &symbols].concat().into_iter().chain(names).collect()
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

/// Runs the guest until its next system call. Meanwhile its wall and monotonic clocks stand at these nanoseconds.
///
/// # Safety
/// [`prepare`] has succeeded on this thread, and `guest` belongs to a loaded program whose memory is still mapped.
pub unsafe fn run(guest: &mut Registers, [wall, monotonic]: [u64; 2]) {
    let ours = OURS.with(UnsafeCell::get);
    // SAFETY: no reference to this thread's value exists.
    unsafe { ours.write([0, 0, 0, wall, monotonic, CLOCK_READINGS]) };
    // SAFETY: by the caller's promise the guest runs on its own stack and memory until the trap, which restores our
    // callee-saved registers and returns the context that Linux wrote below the guest's stack pointer.
    let context = unsafe { &(*orama_sim_enter(guest, ours)).uc_mcontext };
    guest.general = std::array::from_fn(|index| context.gregs[index] as u64);
    guest.vectors = context.fpregs as u64;
}
