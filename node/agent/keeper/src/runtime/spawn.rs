//! Clones a child, sets it up, and executes the task's program.
//!
//! The child is created with `clone(CLONE_VM | CLONE_VFORK)`: it shares the keeper's memory on its own stack, and the
//! keeper is suspended until it calls `exec` or exits. The cost of a start is therefore independent of the keeper's
//! size, and the child can report an error through memory. The child makes system calls only. Their arguments are
//! prepared in advance, and it never allocates, locks or frees.

#![expect(unsafe_code, reason = "clone(2) and execve(2) have no safe interface")]

use std::convert::Infallible;
use std::ffi::{CStr, CString, NulError};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::sync::OnceLock;
use std::{io, ptr};

use libc::{c_char, c_int, c_long, c_void};
use rustix::fs::{CWD, Mode, OFlags};
use rustix::io::Errno;
use rustix::mount::MountFlags;
use rustix::net::{AddressFamily, SocketType};
use rustix::process::{Pid, Signal, WaitOptions, waitpid};
use rustix::thread::move_into_link_name_space;

use crate::limits;
use crate::protocol::{Confinement, IpcNamespace, Limit, Mount, Output, Runtime, Seclusion, Spec};
use crate::runtime::fixtures::{self, Fixtures};
use crate::runtime::network::{Namespaces, Network};
use crate::runtime::privileges::{Privileges, Step};
use crate::runtime::rootfs::Root;
use crate::runtime::search_path::programs;
use crate::stdio::terminal::Terminal;
use crate::sys::procfs::{self, MARKER};
use crate::sys::tag::Tag;
use crate::sys::{errno, open_files};

/// Runs a script without a shebang, as in `execvp`.
const SHELL: &CStr = c"/bin/sh";

/// The step at which a start failed, and its error.
#[derive(Debug)]
pub(crate) struct SpawnError {
    pub step: Step,
    pub error: io::Error,
}

/// A launch request, converted to system call arguments.
#[derive(Debug)]
pub(crate) struct Prepared {
    programs: Vec<CString>,
    arguments: Vec<CString>,
    environment: Vec<CString>,
    directory: CString,
    privileges: Privileges,
    umask: u32,
    /// Absent if cgroups or a PID namespace contain the task.
    tag: Option<Tag>,
    limits: Vec<Limit>,
    /// The source, target, type, options and flags of each mount. `None` without private namespaces.
    private: Option<Vec<([CString; 4], u32)>>,
    fixtures: Fixtures,
    no_network: bool,
    /// Spare namespaces for `no_network`. Without them, `clone` creates new ones.
    spare: Option<Namespaces>,
    root: Option<Root>,
    network: Option<Network>,
    has_new_ipc: bool,
    /// The IPC namespace that it joins.
    ipc: Option<OwnedFd>,
    pub terminal: Option<Terminal>,
}

impl Prepared {
    /// # Errors
    /// A string has a NUL byte.
    pub fn new(
        key: &str,
        spec: &Spec,
        confinement: &Confinement,
        seclusion: &Seclusion,
        user_namespace: Option<OwnedFd>,
    ) -> Result<Prepared, NulError> {
        let mut environment = Vec::with_capacity(spec.environment.len() + 1);
        for (name, value) in &spec.environment {
            environment.push(CString::new(format!("{name}={value}"))?);
        }
        environment.push(CString::new(format!("{MARKER}={key}"))?);
        let arguments = spec.arguments.iter().map(|it| CString::new(it.as_str()));
        Ok(Prepared {
            programs: programs(spec)?,
            arguments: arguments.collect::<Result<_, _>>()?,
            environment,
            directory: CString::new(spec.directory.as_str())?,
            privileges: Privileges::new(
                spec.identity.as_ref(),
                confinement.no_new_privileges
                    || (seclusion.root.is_none() && !seclusion.filter.is_empty()),
                seclusion,
                user_namespace,
            )?,
            no_network: seclusion.no_network,
            spare: None,
            umask: spec.umask,
            tag: (confinement.groups.is_empty() && confinement.private.is_none())
                .then(|| Tag::of_key(key)),
            limits: confinement.limits.clone(),
            private: confinement
                .private
                .as_ref()
                .map(|mounts| mounts.iter().map(mount).collect())
                .transpose()?,
            fixtures: Fixtures::new(&seclusion.fixtures)?,
            root: (seclusion.root.as_ref())
                .map(|root| Root::new(root, confinement))
                .transpose()?,
            network: seclusion.network.as_ref().map(Network::new).transpose()?,
            has_new_ipc: false,
            ipc: None,
            terminal: None,
        })
    }

    /// Adds the terminal and the IPC namespace of a runtime.
    pub fn with(mut self, runtime: &Runtime, spec: &Spec) -> io::Result<Prepared> {
        if let Output::Terminal { rows, columns } = runtime.output {
            self.terminal = Some(Terminal::new(rows, columns, spec.identity.as_ref())?);
        }
        match &runtime.ipc {
            Some(IpcNamespace::New) => self.has_new_ipc = true,
            Some(IpcNamespace::At(path)) => self.ipc = Some(std::fs::File::open(path)?.into()),
            None => {}
        }
        Ok(self)
    }

    /// Adds the namespaces and the overlay that were created in advance.
    pub fn with_spares(mut self, spare: Option<Namespaces>, overlay: Option<OwnedFd>) -> Prepared {
        self.root = self.root.map(|root| root.with_overlay(overlay));
        self.spare = spare.map(|Namespaces { network, ipc }| Namespaces {
            network,
            ipc: ipc.filter(|_| self.private.is_some()),
        });
        self
    }

    /// The `CLONE_NEW*` flags of the process.
    fn namespaces(&self) -> c_int {
        let mut namespaces = self.private.as_ref().map_or(0, |_| NAMESPACES);
        if !self.fixtures.is_empty() || self.root.is_some() {
            namespaces |= libc::CLONE_NEWNS;
        }
        if self.spare.is_some() {
            namespaces &= !libc::CLONE_NEWIPC;
        } else if self.no_network {
            namespaces |= libc::CLONE_NEWNET;
        }
        if self.network.is_some() || self.root.is_some() {
            namespaces |= libc::CLONE_NEWUTS;
        }
        if self.has_new_ipc {
            namespaces |= libc::CLONE_NEWIPC;
        }
        namespaces
    }
}

fn mount(mount: &Mount) -> Result<([CString; 4], u32), NulError> {
    let text = |text: &String| CString::new(text.as_str());
    let texts = [
        text(&mount.source)?,
        text(&mount.target)?,
        text(&mount.kind)?,
        text(&mount.options)?,
    ];
    Ok((texts, mount.flags))
}

/// Everything the child touches, in the parent's memory.
struct Child<'a> {
    prepared: &'a Prepared,
    programs: Vec<*const c_char>,
    arguments: Vec<*const c_char>,
    /// The arguments after `ENOEXEC`: the shell, a slot in which the child puts the program, and `argv[1..]`.
    script: Vec<*const c_char>,
    environment: Vec<*const c_char>,
    descriptors: [c_int; 3],
    /// Writing `0` to one of these files joins its cgroup.
    groups: Vec<c_int>,
    /// The signals that the keeper handles or ignores.
    signals: &'static [c_int],
    limits: Vec<(u32, libc::rlimit)>,
    /// When the child began to run, in [`procfs::ticks`].
    began: u64,
    /// Written by a child that fails, and read after `clone` has returned.
    failure: Option<(Step, Errno)>,
}

fn pointers(strings: &[CString]) -> Vec<*const c_char> {
    let mut pointers: Vec<*const c_char> = strings.iter().map(|s| s.as_ptr()).collect();
    pointers.push(ptr::null());
    pointers
}

/// Starts a process in a new session, and returns its pid and its start time in [`procfs::ticks`].
///
/// It first joins the cgroups in `groups`. `input`, `output` and `errors` become its standard streams. The keeper's
/// other descriptors are close-on-exec.
///
/// # Errors
/// A step failed. No child is left to reap.
pub(crate) fn spawn(
    prepared: &Prepared,
    input: &OwnedFd,
    output: &OwnedFd,
    errors: &OwnedFd,
    groups: &[OwnedFd],
) -> Result<(Pid, u64), SpawnError> {
    let mut script = vec![SHELL.as_ptr(), ptr::null()];
    script.extend(pointers(prepared.arguments.get(1..).unwrap_or_default()));
    let own_limits = open_files::for_tasks();
    let mut child = Child {
        prepared,
        programs: pointers(&prepared.programs),
        arguments: pointers(&prepared.arguments),
        script,
        environment: pointers(&prepared.environment),
        descriptors: [input.as_raw_fd(), output.as_raw_fd(), errors.as_raw_fd()],
        groups: groups.iter().map(|group| group.as_raw_fd()).collect(),
        signals: changed_signals(),
        limits: own_limits
            .iter()
            .chain(&prepared.limits)
            .map(limit)
            .collect(),
        began: 0,
        failure: None,
    };
    assert!(
        child.descriptors.iter().all(|&fd| fd > 2),
        "the keeper's own first three descriptors are open"
    );
    let before = procfs::ticks();
    // SAFETY: `child_main` takes a `Child`.
    let pid = unsafe { clone_child(child_main, &mut child, prepared.namespaces()) };
    let pid = pid.map_err(|error| SpawnError {
        step: Step::Clone,
        error,
    })?;
    let Some((step, error)) = child.failure else {
        return Ok((pid, procfs::started(pid, before..=child.began)));
    };
    // The child has exited.
    let reaped = waitpid(Some(pid), WaitOptions::empty());
    assert!(reaped.is_ok(), "a failed child can be reaped");
    let error = error.into();
    Err(SpawnError { step, error })
}

/// The namespaces of [`Confinement::private`].
const NAMESPACES: c_int =
    libc::CLONE_NEWPID | libc::CLONE_NEWNS | libc::CLONE_NEWIPC | libc::CLONE_NEWUTS;

fn limit(limit: &Limit) -> (u32, libc::rlimit) {
    let values = libc::rlimit {
        rlim_cur: limit.soft,
        rlim_max: limit.hard,
    };
    (limit.resource, values)
}

/// The signals whose disposition is not the default. The keeper changes none after its start.
fn changed_signals() -> &'static [c_int] {
    static CHANGED: OnceLock<Vec<c_int>> = OnceLock::new();
    let is_changed = |signal: &c_int| {
        let mut action = MaybeUninit::<libc::sigaction>::zeroed();
        // SAFETY: the call only writes the struct. If it fails, all zeroes are valid and mean `SIG_DFL`.
        unsafe {
            libc::sigaction(*signal, ptr::null(), action.as_mut_ptr());
            action.assume_init().sa_sigaction != libc::SIG_DFL
        }
    };
    CHANGED.get_or_init(|| (1..=64).filter(is_changed).collect())
}

/// Clones a child that shares this process' memory, and waits until it calls `exec` or exits.
///
/// # Safety
/// `main` must take a `T`, and make system calls only.
unsafe fn clone_child<T>(
    main: extern "C" fn(*mut c_void) -> c_int,
    argument: &mut T,
    flags: c_int,
) -> io::Result<Pid> {
    // Every supported ABI aligns its stack to 16 bytes. A stack needs no initialization.
    let length = limits::CHILD_STACK_BYTES / size_of::<u128>();
    let mut stack = Vec::<u128>::with_capacity(length);
    let mut all = MaybeUninit::<libc::sigset_t>::uninit();
    let mut before = MaybeUninit::<libc::sigset_t>::uninit();
    // SAFETY: the sets are written by `sigfillset` and `sigprocmask` before they are read. The stack
    // and `argument` outlive the call, as CLONE_VFORK holds this thread until the child has executed or
    // exited; the keeper has no other thread that could touch them meanwhile. All signals are blocked
    // so that no handler of this process runs in the child on the borrowed memory.
    let pid = unsafe {
        libc::sigfillset(all.as_mut_ptr());
        libc::sigprocmask(libc::SIG_SETMASK, all.as_ptr(), before.as_mut_ptr());
        let top = stack.as_mut_ptr().add(length);
        let pid = libc::clone(
            main,
            top.cast::<c_void>(),
            libc::CLONE_VM | libc::CLONE_VFORK | libc::SIGCHLD | flags,
            ptr::from_mut(argument).cast::<c_void>(),
        );
        let error = io::Error::last_os_error();
        libc::sigprocmask(libc::SIG_SETMASK, before.as_ptr(), ptr::null_mut());
        if pid < 0 {
            return Err(error);
        }
        pid
    };
    Ok(Pid::from_raw(pid).expect("a pid is positive"))
}

/// The child's entry point. It runs in the suspended parent's memory, so it makes system calls only.
extern "C" fn child_main(argument: *mut c_void) -> c_int {
    // SAFETY: `argument` is the parent's `Child`, and the parent is suspended.
    let child = unsafe { &mut *argument.cast::<Child<'_>>() };
    child.began = procfs::ticks();
    // SAFETY: this is the child. The write is volatile because only the parent reads it, after `_exit`.
    unsafe {
        let failure = set_up_and_execute(child).err();
        ptr::write_volatile(&raw mut child.failure, failure);
        libc::_exit(127)
    }
}

/// Runs the steps of a start in order. Returns only if one fails.
///
/// # Safety
/// For the child only.
unsafe fn set_up_and_execute(child: &mut Child<'_>) -> Result<Infallible, (Step, Errno)> {
    let failed = |step| move |error| (step, error);
    let prepared = child.prepared;
    prepared.tag.into_iter().for_each(Tag::apply);
    // SAFETY: all pointers in `child` lead to strings and null-terminated arrays that the suspended parent owns. Each
    // call is a system call, or a wrapper that takes no lock.
    unsafe {
        for &group in &child.groups {
            if libc::write(group, c"0".as_ptr().cast::<c_void>(), 1) != 1 {
                return Err((Step::Group, errno()));
            }
        }
        // This precedes the mounts, because sysfs shows the network namespace in which it was mounted.
        join_namespaces(prepared).map_err(failed(Step::Network))?;
        let mut mounts = prepared.private.iter().flatten();
        mounts
            .try_for_each(make_mount)
            .map_err(failed(Step::Mount))?;
        prepared.fixtures.set_up()?;
        if prepared.namespaces() & libc::CLONE_NEWNET != 0 {
            raise_loopback().map_err(failed(Step::Network))?;
        }
        libc::setsid();
        for &signal in child.signals {
            libc::signal(signal, libc::SIG_DFL);
        }
        libc::umask(prepared.umask);
        for (target, &descriptor) in child.descriptors.iter().enumerate() {
            if libc::dup2(descriptor, target as c_int) < 0 {
                return Err((Step::Output, errno()));
            }
        }
        // Earlier steps resolve paths on the host, and later ones in the image.
        if let Some(root) = &prepared.root {
            root.enter().map_err(failed(Step::Root))?;
        }
        finish_descriptors(prepared).map_err(failed(Step::Output))?;
        if libc::chdir(prepared.directory.as_ptr()) < 0 {
            return Err((Step::Directory, errno()));
        }
        for (resource, values) in &child.limits {
            if libc::prlimit(0, *resource as _, values, ptr::null_mut()) < 0 {
                return Err((Step::Limit, errno()));
            }
        }
        prepared.privileges.apply()?;
        let mut none = MaybeUninit::<libc::sigset_t>::uninit();
        libc::sigemptyset(none.as_mut_ptr());
        libc::sigprocmask(libc::SIG_SETMASK, none.as_ptr(), ptr::null_mut());
        execute(child);
        Err((Step::Exec, errno()))
    }
}

/// Attaches the terminal, and closes the keeper's descriptors in a container.
///
/// # Safety
/// For the child only.
unsafe fn finish_descriptors(prepared: &Prepared) -> Result<(), Errno> {
    (prepared.terminal.as_ref()).map_or(Ok(()), Terminal::attach)?;
    if let Some(root) = &prepared.root {
        let bound = root.descriptor_bound.ok_or(Errno::MFILE)?;
        // SAFETY: the later steps use only the descriptor of the user namespace.
        unsafe { crate::sys::descriptors::close_others(bound, prepared.privileges.descriptor()) };
    }
    Ok(())
}

/// Enters the namespaces that exist before the process does.
fn join_namespaces(prepared: &Prepared) -> Result<(), Errno> {
    (prepared.network.as_ref()).map_or(Ok(()), Network::enter)?;
    (prepared.spare.as_ref()).map_or(Ok(()), Namespaces::enter)?;
    (prepared.ipc.as_ref()).map_or(Ok(()), |ipc| move_into_link_name_space(ipc.as_fd(), None))
}

/// A bind mount follows no symlinks, because the task's user already owns the sandbox and may have put some there.
fn make_mount(([source, target, kind, options], flags): &([CString; 4], u32)) -> Result<(), Errno> {
    let (source, target) = (source.as_c_str(), target.as_c_str());
    let flags = MountFlags::from_bits_retain(*flags);
    match flags.contains(MountFlags::BIND) {
        true => fixtures::bind(source, target, flags),
        false => rustix::mount::mount(source, target, kind.as_c_str(), flags, options.as_c_str()),
    }
}

/// Brings up `lo` in a new network namespace.
fn raise_loopback() -> Result<(), Errno> {
    let socket = rustix::net::socket(AddressFamily::INET, SocketType::DGRAM, None)?;
    // SAFETY: all zeroes are a valid `ifreq`, and the kernel only reads it.
    unsafe {
        let mut request: libc::ifreq = std::mem::zeroed();
        request.ifr_name[0] = b'l' as c_char;
        request.ifr_name[1] = b'o' as c_char;
        request.ifr_ifru.ifru_flags = libc::IFF_UP as libc::c_short;
        match libc::ioctl(socket.as_raw_fd(), libc::SIOCSIFFLAGS, &request) {
            0 => Ok(()),
            _ => Err(errno()),
        }
    }
}

/// Creates a network and an IPC namespace. Each exists while a descriptor or a process refers to it.
pub(crate) fn create_namespaces() -> io::Result<Namespaces> {
    let mut made: Result<Namespaces, Errno> = Err(Errno::CANCELED);
    // With `CLONE_FILES`, the child opens descriptors for the keeper.
    let flags = libc::CLONE_FILES | libc::CLONE_NEWNET | libc::CLONE_NEWIPC;
    // SAFETY: `namespaces_main` takes this type.
    let pid = unsafe { clone_child(namespaces_main, &mut made, flags) }?;
    waitpid(Some(pid), WaitOptions::empty())?;
    made.map_err(io::Error::from)
}

/// The entry point of that child. It makes system calls only.
extern "C" fn namespaces_main(argument: *mut c_void) -> c_int {
    // SAFETY: `argument` is the parent's result, and the parent is suspended.
    let made = unsafe { &mut *argument.cast::<Result<Namespaces, Errno>>() };
    let flags = OFlags::RDONLY | OFlags::CLOEXEC;
    let open = |path: &CStr| rustix::fs::openat(CWD, path, flags, Mode::empty());
    *made = raise_loopback().and_then(|()| {
        Ok(Namespaces {
            network: open(c"/proc/self/ns/net")?,
            ipc: Some(open(c"/proc/self/ns/ipc")?),
        })
    });
    0
}

/// Creates a user namespace whose id 0 is the host's id `first`. It exists while a descriptor or a process refers to
/// it.
pub(crate) fn create_user_namespace(first: u32) -> io::Result<OwnedFd> {
    // SAFETY: like `fork`, this shares no memory. Until it is killed, the child makes two system calls that take no
    // lock.
    let pid = unsafe {
        let (flags, none) = (
            c_long::from(libc::CLONE_NEWUSER | libc::SIGCHLD),
            c_long::from(0),
        );
        let pid = libc::syscall(libc::SYS_clone, flags, none, none, none, none);
        if pid == 0 {
            libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL, 0, 0, 0);
            loop {
                libc::pause();
            }
        }
        pid
    };
    if pid < 0 {
        return Err(io::Error::last_os_error());
    }
    let pid = i32::try_from(pid).ok().and_then(Pid::from_raw);
    let pid = pid.expect("a pid is positive");
    let about = |name: &str| format!("/proc/{}/{name}", pid.as_raw_nonzero());
    let map = format!("0 {first} {}", limits::USERS);
    let made = ["uid_map", "gid_map"]
        .iter()
        .try_for_each(|name| std::fs::write(about(name), &map))
        .and_then(|()| std::fs::File::open(about("ns/user")));
    // A child's pid cannot be reused until it is reaped.
    rustix::process::kill_process(pid, Signal::KILL)?;
    waitpid(Some(pid), WaitOptions::empty())?;
    made.map(OwnedFd::from)
}

/// Tries each candidate path, like `execvp`. If it returns, `errno` has the most informative error.
///
/// # Safety
/// For the child only.
unsafe fn execute(child: &mut Child<'_>) {
    let mut denied = false;
    let (arguments, environment) = (child.arguments.as_ptr(), child.environment.as_ptr());
    for &program in &child.programs {
        if program.is_null() {
            break;
        }
        // SAFETY: the arrays end with a null and live in the parent; `script` has two slots at least.
        unsafe {
            libc::execve(program, arguments, environment);
            match *libc::__errno_location() {
                libc::ENOEXEC => {
                    *child.script.as_mut_ptr().add(1) = program;
                    libc::execve(SHELL.as_ptr(), child.script.as_ptr(), environment);
                    return;
                }
                libc::EACCES => denied = true,
                libc::ENOENT | libc::ENOTDIR => {}
                _ => return,
            }
        }
    }
    if denied {
        // SAFETY: `errno` is thread-local.
        unsafe { *libc::__errno_location() = libc::EACCES };
    }
}

/// Executes a program in this process, which keeps its children. Returns only on failure, with the process unchanged.
pub(crate) fn exec(program: &CStr, arguments: &[CString], environment: &[CString]) -> io::Error {
    let (arguments, environment) = (pointers(arguments), pointers(environment));
    // SAFETY: all strings and both arrays, which end with a null, live until the call has returned; the kernel only
    // reads them.
    unsafe { libc::execve(program.as_ptr(), arguments.as_ptr(), environment.as_ptr()) };
    io::Error::last_os_error()
}
