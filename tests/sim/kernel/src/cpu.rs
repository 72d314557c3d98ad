//! Switches between this kernel and a guest thread. While a guest runs, Linux's syscall user dispatch turns each system
//! call into SIGSYS. The handler never returns: it switches to our stack, and leaves the guest's vector registers in the
//! signal frame, from which the next switch restores them. A signal is slow, so a place that has trapped once is
//! rewritten to jump here ([`Shortcut`]).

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
    /// Address of the XSAVE area in the signal frame, or of an FXSAVE area plus 1; 0 for a new thread.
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

    pub fn instruction(&self) -> u64 {
        self.general[libc::REG_RIP as usize]
    }

    pub fn set_result(&mut self, result: i64) {
        self.general[libc::REG_RAX as usize] = result as u64;
    }
}

thread_local! {
    /// The dispatch selector (1: trap), our stack pointer, our thread pointer, and for the vDSO the wall clock, the
    /// monotonic clock and the readings left; last, the address of the guest's [`Registers`]. Code that runs with a
    /// guest's thread pointer finds it through GS.
    static OURS: UnsafeCell<[u64; 7]> = const { UnsafeCell::new([0; 7]) };
}

// RCX and R11 are not restored: `syscall` clobbers them. 0xe7 selects the x87, SSE, AVX and AVX-512 state.
global_asm!(
    ".globl orama_sim_enter, orama_sim_trap, orama_sim_call",
    "orama_sim_enter:",
    "push rbx; push rbp; push r12; push r13; push r14; push r15",
    "wrgsbase rsi",
    "mov gs:[8], rsp",
    "rdfsbase rax; mov gs:[16], rax",
    "mov rax, [rdi + 152]; wrfsbase rax",
    "mov rcx, [rdi + 144]; test rcx, rcx; jz 2f",
    "btr rcx, 0; jnc 4f",
    "fxrstor64 [rcx]; jmp 2f",
    "4:",
    "mov eax, 0xe7; xor edx, edx; xrstor64 [rcx]",
    "2:",
    "mov byte ptr gs:[0], 1",
    "push qword ptr [rdi + 136]; popfq",
    "mov r8, [rdi]; mov r9, [rdi + 8]; mov r10, [rdi + 16]",
    "mov r12, [rdi + 32]; mov r13, [rdi + 40]; mov r14, [rdi + 48]; mov r15, [rdi + 56]",
    "mov rsi, [rdi + 72]; mov rbp, [rdi + 80]; mov rbx, [rdi + 88]; mov rdx, [rdi + 96]; mov rax, [rdi + 104]",
    "mov rsp, [rdi + 120]; mov rcx, [rdi + 128]; mov rdi, [rdi + 64]",
    "jmp rcx",
    // With the return address in RCX. The programs are compiled for SSE2, and use wider registers only in routines
    // that make no system call. The area lies below the guest's red zone, as a signal frame does.
    "orama_sim_call:",
    "mov r11, gs:[48]",
    "mov [r11], r8; mov [r11 + 8], r9; mov [r11 + 16], r10",
    "mov [r11 + 32], r12; mov [r11 + 40], r13; mov [r11 + 48], r14; mov [r11 + 56], r15",
    "mov [r11 + 64], rdi; mov [r11 + 72], rsi; mov [r11 + 80], rbp; mov [r11 + 88], rbx; mov [r11 + 96], rdx",
    "mov [r11 + 104], rax; mov [r11 + 120], rsp; mov [r11 + 128], rcx",
    "lea rax, [rsp - 128 - 512]; mov rsp, gs:[8]; pushfq; pop qword ptr [r11 + 136]",
    "and rax, -16; fxsave64 [rax]; inc rax; mov [r11 + 144], rax",
    "xor edx, edx",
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
    fn orama_sim_enter(guest: *mut Registers, ours: *mut [u64; 7]) -> *const libc::ucontext_t;
    fn orama_sim_call();
    fn orama_sim_trap();
    fn orama_sim_clock_gettime();
}

/// Replaces the five-byte instruction before a `syscall` with a jump to a stub, which runs it and enters this kernel.
pub struct Shortcut {
    pub place: u64,
    pub jump: Vec<u8>,
    pub stub: Vec<u8>,
}

impl Shortcut {
    /// `code` is the eight bytes before the guest's instruction pointer. The stub will be at `stub`, within 2 GiB.
    pub fn new(guest: &Registers, code: [u8; 8], stub: u64) -> Option<Self> {
        let [prefix, moved @ .., 0x0f, 0x05] = code else { return None };
        // `mov eax, NUMBER` but not `mov r8d`, or `mov r9, [rsp + 8]` in glibc's `syscall`.
        let sets_number =
            prefix != 0x41 && moved[0] == 0xb8 && moved[1..] == guest.call().0.to_le_bytes()[..4];
        (sets_number || moved == [0x4c, 0x8b, 0x4c, 0x24, 0x08]).then_some(())?;
        let (next, entry) = (guest.instruction(), orama_sim_call as *const () as u64);
        let jump = [&[0xe9], &stub.wrapping_sub(next - 2).to_le_bytes()[..4]].concat();
        // `mov rcx, NEXT; mov r11, ENTRY; jmp r11`
        let (rcx, r11, go) = ([0x48, 0xb9], [0x49, 0xbb], [0x41, 0xff, 0xe3]);
        let stub = [&moved[..], &rcx, &next.to_le_bytes(), &r11, &entry.to_le_bytes(), &go].concat();
        Some(Self { place: next - 7, jump, stub })
    }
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
/// Returns whether the call has trapped.
///
/// # Safety
/// [`prepare`] has succeeded on this thread, and `guest` belongs to a loaded program whose memory is still mapped.
pub unsafe fn run(guest: &mut Registers, [wall, monotonic]: [u64; 2]) -> bool {
    let (ours, registers) = (OURS.with(UnsafeCell::get), &raw mut *guest);
    // SAFETY: no reference to this thread's value exists.
    unsafe { ours.write([0, 0, 0, wall, monotonic, CLOCK_READINGS, registers as u64]) };
    // SAFETY: by the caller's promise the guest runs on its own stack and memory until its call, which restores our
    // callee-saved registers. A trap returns the context that Linux wrote below the guest's stack pointer; a shortcut
    // has filled `registers`, and returns null.
    let Some(context) = (unsafe { orama_sim_enter(registers, ours).as_ref() }) else { return false };
    guest.general = std::array::from_fn(|index| context.uc_mcontext.gregs[index] as u64);
    guest.vectors = context.uc_mcontext.fpregs as u64;
    true
}
