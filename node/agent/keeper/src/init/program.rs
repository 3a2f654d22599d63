//! The init process of containers: `init -- PROGRAM [ARGUMENT]...` starts the program, forwards signals to it, reaps
//! orphans, and exits with the program's status.
//!
//! It must run in any image, so it is linked statically and without a C library. This file is no module of the keeper:
//! `build.rs` compiles it as a program of its own. Nothing in it can panic or calls `memcpy`.

#![no_std]
#![no_main]
#![no_builtins]
#![expect(unsafe_code, reason = "it makes its own system calls")]

use core::arch::{asm, naked_asm};
use core::mem::MaybeUninit;

/// The numbers of system calls. Source: the kernel's `syscall_64.tbl`.
#[cfg(target_arch = "x86_64")]
mod number {
    pub const CLONE: usize = 56;
    pub const EXECVE: usize = 59;
    pub const EXIT_GROUP: usize = 231;
    pub const GETPID: usize = 39;
    pub const IOCTL: usize = 16;
    pub const KILL: usize = 62;
    pub const PRCTL: usize = 157;
    pub const SETPGID: usize = 109;
    pub const SIGPROCMASK: usize = 14;
    pub const SIGTIMEDWAIT: usize = 128;
    pub const WAIT4: usize = 61;
    pub const WRITE: usize = 1;
}

/// The numbers of system calls. Source: the kernel's `asm-generic/unistd.h`.
#[cfg(not(target_arch = "x86_64"))]
mod number {
    pub const CLONE: usize = 220;
    pub const EXECVE: usize = 221;
    pub const EXIT_GROUP: usize = 94;
    pub const GETPID: usize = 172;
    pub const IOCTL: usize = 29;
    pub const KILL: usize = 129;
    pub const PRCTL: usize = 167;
    pub const SETPGID: usize = 154;
    pub const SIGPROCMASK: usize = 135;
    pub const SIGTIMEDWAIT: usize = 137;
    pub const WAIT4: usize = 260;
    pub const WRITE: usize = 64;
}

const ENOENT: isize = -2;
const ENOEXEC: isize = -8;
const EACCES: isize = -13;
const ENOTDIR: isize = -20;
const PR_SET_CHILD_SUBREAPER: usize = 36;
const SIG_SETMASK: usize = 2;
const SIGCHLD: usize = 17;
const TIOCSPGRP: usize = 0x5410;
const WNOHANG: usize = 1;
const PATH_BYTES: usize = 4096;

/// A string that ends with a NUL byte.
type Text = *const u8;

/// Passes the initial stack to [`main`].
#[unsafe(naked)]
#[unsafe(no_mangle)]
extern "C" fn _start() -> ! {
    #[cfg(target_arch = "x86_64")]
    naked_asm!("mov rdi, rsp", "call {}", sym main);
    #[cfg(target_arch = "aarch64")]
    naked_asm!("mov x0, sp", "bl {}", sym main);
    #[cfg(target_arch = "riscv64")]
    naked_asm!("mv a0, sp", "call {}", sym main);
}

/// Makes a system call. An error is a negative result.
///
/// # Safety
/// The arguments must be valid for that call.
unsafe fn call(number: usize, a: usize, b: usize, c: usize, d: usize) -> isize {
    let result;
    // SAFETY: these are the registers of each architecture's system calls.
    unsafe {
        #[cfg(target_arch = "x86_64")]
        asm!("syscall", inlateout("rax") number => result, in("rdi") a, in("rsi") b, in("rdx") c, in("r10") d,
            lateout("rcx") _, lateout("r11") _, options(nostack));
        #[cfg(target_arch = "aarch64")]
        asm!("svc 0", in("x8") number, inlateout("x0") a => result, in("x1") b, in("x2") c, in("x3") d,
            options(nostack));
        #[cfg(target_arch = "riscv64")]
        asm!("ecall", in("a7") number, inlateout("a0") a => result, in("a1") b, in("a2") c, in("a3") d,
            options(nostack));
    }
    result
}

/// # Safety
/// `stack` holds the number of arguments, the arguments and the environment, as the kernel leaves them.
unsafe extern "C" fn main(stack: *mut usize) -> ! {
    // SAFETY: both arrays end with a null pointer, and each call gets pointers to live values.
    unsafe {
        let (count, arguments) = (*stack, stack.add(1).cast::<Text>());
        if count < 3 {
            print(c"usage: init -- PROGRAM [ARGUMENT]...\n".as_ptr().cast());
            exit(2);
        }
        // PID 1 receives a signal without a handler only while it blocks that signal.
        let (all, mut before) = (u64::MAX, 0_u64);
        let (all, before) = (&raw const all as usize, &raw mut before as usize);
        call(number::SIGPROCMASK, SIG_SETMASK, all, before, 8);
        call(number::PRCTL, PR_SET_CHILD_SUBREAPER, 1, 0, 0);
        match call(number::CLONE, SIGCHLD, 0, 0, 0) {
            ..0 => {
                print(c"init: cannot create a process\n".as_ptr().cast());
                exit(1)
            }
            0 => {
                take_terminal();
                call(number::SIGPROCMASK, SIG_SETMASK, before, 0, 8);
                execute(arguments.add(2), arguments.add(count + 1))
            }
            child => supervise(child, all),
        }
    }
}

/// Moves the caller to a process group of its own, which becomes the foreground of its terminal if it has one.
fn take_terminal() {
    // SAFETY: the only pointer leads to a live `pid_t`.
    unsafe {
        call(number::SETPGID, 0, 0, 0, 0);
        let own = call(number::GETPID, 0, 0, 0, 0) as i32;
        call(number::IOCTL, 0, TIOCSPGRP, &raw const own as usize, 0);
    }
}

/// # Safety
/// `signals` is the address of a signal set.
unsafe fn supervise(child: isize, signals: usize) -> ! {
    // SAFETY: the other pointer leads to a live status.
    unsafe {
        loop {
            let signal = call(number::SIGTIMEDWAIT, signals, 0, 0, 8);
            if signal > 0 && signal as usize != SIGCHLD {
                call(number::KILL, child as usize, signal as usize, 0, 0);
            }
            let (any, mut status) = (usize::MAX, 0_u32);
            while let pid @ 1.. = call(number::WAIT4, any, &raw mut status as usize, WNOHANG, 0) {
                match status & 0x7f {
                    _ if pid != child => {}
                    0 => exit(status >> 8),
                    signal => exit(128 + signal),
                }
            }
        }
    }
}

/// Executes a program as `execvp` does. If that fails, it exits as a shell does.
///
/// # Safety
/// Both arrays end with a null pointer, and the slot before `arguments` is writable.
unsafe fn execute(arguments: *mut Text, environment: *const Text) -> ! {
    // SAFETY: every string ends with a NUL byte, and the length of a path is checked before it is written.
    unsafe {
        let name = *arguments;
        let (size, mut error) = (span(name, 0), ENOENT);
        let mut buffer = MaybeUninit::<[u8; PATH_BYTES]>::uninit();
        let path = buffer.as_mut_ptr().cast::<u8>();
        // An empty entry leaves the name as it is.
        let mut entry = match span(name, b'/') < size {
            true => c"".as_ptr().cast(),
            false => search_path(environment),
        };
        loop {
            let length = span(entry, b':');
            if length + size + 2 <= PATH_BYTES {
                let end = append(path, entry, length);
                let end = append(end, c"/".as_ptr().cast(), length.min(1));
                append(end, name, size + 1);
                match try_path(path, arguments, environment) {
                    ENOENT | ENOTDIR => {}
                    EACCES => error = EACCES,
                    other => fail(name, other),
                }
            }
            if *entry.add(length) == 0 {
                fail(name, error);
            }
            entry = entry.add(length + 1);
        }
    }
}

/// Returns only if the file cannot be executed. `/bin/sh` runs a script without a shebang.
///
/// # Safety
/// As for [`execute`].
unsafe fn try_path(path: Text, arguments: *mut Text, environment: *const Text) -> isize {
    // SAFETY: see above.
    unsafe {
        let run = |path: Text, arguments: *mut Text| {
            let (path, arguments) = (path as usize, arguments as usize);
            call(number::EXECVE, path, arguments, environment as usize, 0)
        };
        let error = run(path, arguments);
        if error == ENOEXEC {
            let script = arguments.sub(1);
            (*script, *arguments) = (c"/bin/sh".as_ptr().cast(), path);
            run(*script, script);
        }
        error
    }
}

/// The value of `PATH`, or the default of the C library.
///
/// # Safety
/// The array ends with a null pointer.
unsafe fn search_path(mut environment: *const Text) -> Text {
    // SAFETY: a comparison stops at the first difference, so at the latest at the NUL byte.
    unsafe {
        while !(*environment).is_null() {
            let (variable, prefix) = (*environment, b"PATH=");
            if (prefix.iter().enumerate()).all(|(at, byte)| *variable.add(at) == *byte) {
                return variable.add(prefix.len());
            }
            environment = environment.add(1);
        }
    }
    c"/bin:/usr/bin".as_ptr().cast()
}

/// The number of bytes before `stop`, or before the end.
///
/// # Safety
/// `text` is a [`Text`].
unsafe fn span(text: Text, stop: u8) -> usize {
    let mut length = 0;
    // SAFETY: it stops at the NUL byte.
    while unsafe { *text.add(length) != 0 && *text.add(length) != stop } {
        length += 1;
    }
    length
}

/// Copies bytes, and returns the end of the copy.
///
/// # Safety
/// Both pointers are valid for `length` bytes.
unsafe fn append(to: *mut u8, from: Text, length: usize) -> *mut u8 {
    // SAFETY: see above.
    unsafe {
        (0..length).for_each(|at| *to.add(at) = *from.add(at));
        to.add(length)
    }
}

/// # Safety
/// `name` is a [`Text`].
unsafe fn fail(name: Text, error: isize) -> ! {
    let (cause, status) = match error {
        ENOENT => (c"': no such file or directory\n", 127),
        EACCES => (c"': permission denied\n", 126),
        _ => (c"': it is no program for this machine\n", 126),
    };
    // SAFETY: all three end with a NUL byte.
    unsafe {
        print(c"init: cannot execute '".as_ptr().cast());
        print(name);
        print(cause.as_ptr().cast());
    }
    exit(status)
}

/// # Safety
/// `text` is a [`Text`].
unsafe fn print(text: Text) {
    // SAFETY: the kernel reads only the string.
    unsafe { call(number::WRITE, 2, text as usize, span(text, 0), 0) };
}

fn exit(status: u32) -> ! {
    loop {
        // SAFETY: the call takes no pointer.
        unsafe { call(number::EXIT_GROUP, status as usize, 0, 0, 0) };
    }
}

#[panic_handler]
fn panic(_: &core::panic::PanicInfo<'_>) -> ! {
    exit(1)
}
