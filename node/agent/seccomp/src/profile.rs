//! Compiles a seccomp profile in Docker's JSON format, which Mesos reads from `--seccomp_config_dir` too.
//!
//! The first rule that matches a call decides. Calls of another architecture kill the process.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use libc::{BPF_JEQ, BPF_JGE, BPF_JGT};
use serde::Deserialize;
use shoal_api::isolation::CapabilitySet;
use syscalls::Sysno;

use super::builtin::{self, ARCHITECTURE, ARGUMENT, NUMBER, PROCESSOR, Program};

/// The built-in filter replaces a profile of this name if the agent has no such file.
const DEFAULT: &str = "default.json";
/// From this number on, calls belong to the x32 ABI, which would bypass a list of denied calls.
const X32: u32 = 0x4000_0000;

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Profile {
    default_action: String,
    default_errno_ret: Option<u16>,
    syscalls: Option<Vec<Rule>>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Rule {
    name: Option<String>,
    names: Option<Vec<String>>,
    action: String,
    errno_ret: Option<u16>,
    args: Option<Vec<Argument>>,
    includes: Option<Scope>,
    excludes: Option<Scope>,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Argument {
    index: u32,
    value: u64,
    #[serde(default)]
    value_two: u64,
    op: String,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Scope {
    arches: Option<Vec<String>>,
    caps: Option<Vec<String>>,
    min_kernel: Option<String>,
}

/// The file of a profile, or `None` for the built-in filter.
///
/// # Errors
/// The agent has no such profile.
pub fn locate(directory: Option<&Path>, name: &str) -> Result<Option<PathBuf>, String> {
    match directory.map(|directory| directory.join(name)) {
        Some(path) if path.is_file() => Ok(Some(path)),
        _ if name == DEFAULT => Ok(None),
        Some(path) => Err(format!(
            "seccomp profile `{name}` does not exist; create {}",
            path.display()
        )),
        None => Err(format!(
            "cannot load seccomp profile `{name}`: `seccomp_config_dir` is not set on this agent"
        )),
    }
}

/// The filter of a profile for a task with these capabilities, in the keeper's encoding.
///
/// # Errors
/// The profile is missing or invalid.
pub fn load(directory: Option<&Path>, name: &str, caps: CapabilitySet) -> Result<Vec<u64>, String> {
    let Some(path) = locate(directory, name)? else {
        return Ok(builtin::filter());
    };
    let text = fs::read_to_string(&path).map_err(|error| error.to_string());
    text.and_then(|text| compile(&text, caps))
        .map_err(|why| format!("cannot load seccomp profile {}: {why}", path.display()))
}

fn compile(text: &str, caps: CapabilitySet) -> Result<Vec<u64>, String> {
    let profile = serde_json::from_str(text.trim_start_matches('\u{feff}'));
    let profile: Profile = profile.map_err(|error| error.to_string())?;
    let rules = profile.syscalls.unwrap_or_default();
    let default = action(&profile.default_action, profile.default_errno_ret)?;
    let mut program = Program::default();
    let mut next = program.end(default);
    let newest = rules.iter().flat_map(Rule::numbers).max();
    if let Some(newest) = newest.filter(|_| profile.default_action == "SCMP_ACT_ERRNO") {
        // As in runc: libc falls back to an older call only if a newer one fails with ENOSYS.
        let missing = program.end(libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32);
        let test = program.test(BPF_JGT, newest, missing, next);
        next = program.load(NUMBER, test);
    }
    for rule in rules.iter().rev().filter(|rule| rule.applies(caps)) {
        let answer = action(&rule.action, rule.errno_ret)?;
        for number in rule.numbers() {
            for arguments in rule.alternatives() {
                let mut matched = program.end(answer);
                for argument in arguments {
                    matched = argument.compile(&mut program, matched, next)?;
                }
                let test = program.test(BPF_JEQ, number, matched, next);
                next = program.load(NUMBER, test);
            }
        }
    }
    let killed = program.end(libc::SECCOMP_RET_KILL_PROCESS);
    let test = program.test(BPF_JGE, X32, killed, next);
    let number = program.load(NUMBER, test);
    let test = program.test(BPF_JEQ, PROCESSOR, number, killed);
    program.load(ARCHITECTURE, test);
    let instructions = program.finish();
    match instructions.len() > libc::BPF_MAXINSNS as usize {
        true => Err("it has more rules than the kernel accepts".to_owned()),
        false => Ok(instructions),
    }
}

fn action(name: &str, errno: Option<u16>) -> Result<u32, String> {
    let errno = errno.map_or(libc::EPERM as u32, u32::from);
    Ok(match name {
        "SCMP_ACT_ALLOW" => libc::SECCOMP_RET_ALLOW,
        "SCMP_ACT_ERRNO" => libc::SECCOMP_RET_ERRNO | errno,
        "SCMP_ACT_KILL" | "SCMP_ACT_KILL_THREAD" => libc::SECCOMP_RET_KILL_THREAD,
        "SCMP_ACT_KILL_PROCESS" => libc::SECCOMP_RET_KILL_PROCESS,
        "SCMP_ACT_LOG" => libc::SECCOMP_RET_LOG,
        "SCMP_ACT_TRACE" => libc::SECCOMP_RET_TRACE | errno,
        "SCMP_ACT_TRAP" => libc::SECCOMP_RET_TRAP,
        _ => return Err(format!("action `{name}` is not supported")),
    })
}

impl Rule {
    /// Profiles also name the calls of other architectures, which are skipped.
    fn numbers(&self) -> impl Iterator<Item = u32> {
        let names = self.name.iter().chain(self.names.iter().flatten());
        // The crate has the kernel's internal name for this call on some architectures.
        let find = |name: &String| match name.as_str() {
            "newfstatat" => name.parse().or_else(|()| "fstatat".parse::<Sysno>()).ok(),
            name => name.parse::<Sysno>().ok(),
        };
        names.filter_map(find).map(|call| call.id().unsigned_abs())
    }

    /// The sets of conditions of which one must hold. As in runc, two conditions on one argument are alternatives.
    fn alternatives(&self) -> impl Iterator<Item = &[Argument]> {
        let all = self.args.as_deref().unwrap_or_default();
        let indexes: BTreeSet<u32> = all.iter().map(|argument| argument.index).collect();
        let size = if indexes.len() < all.len() {
            1
        } else {
            all.len().max(1)
        };
        all.chunks(size).chain(all.is_empty().then_some(all))
    }

    fn applies(&self, caps: CapabilitySet) -> bool {
        let mut includes = self.includes.iter().flat_map(|scope| scope.facts(caps));
        let mut excludes = self.excludes.iter().flat_map(|scope| scope.facts(caps));
        includes.all(|holds| holds) && !excludes.any(|holds| holds)
    }
}

impl Scope {
    /// Whether each of its conditions holds.
    fn facts(&self, caps: CapabilitySet) -> Vec<bool> {
        let own = match std::env::consts::ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => other,
        };
        let arches = self.arches.iter().filter(|arches| !arches.is_empty());
        let arches = arches.map(|arches| arches.iter().any(|arch| arch == own));
        let has = |name: &String| {
            let named = CapabilitySet::named(name.trim_start_matches("CAP_"));
            named.is_some_and(|one| one.is_within(caps))
        };
        let version = |text: &str| -> Vec<u32> {
            let parts = text.split(|c: char| !c.is_ascii_digit()).take(2);
            parts.filter_map(|part| part.parse().ok()).collect()
        };
        let kernel = self.min_kernel.iter().map(|least| {
            version(&rustix::system::uname().release().to_string_lossy()) >= version(least)
        });
        let caps = self.caps.iter().flatten().map(has);
        arches.chain(caps).chain(kernel).collect()
    }
}

impl Argument {
    /// Compares both halves of the 64-bit argument, and continues at `yes` or `no`.
    fn compile(&self, program: &mut Program, yes: usize, no: usize) -> Result<usize, String> {
        if self.index > 5 {
            return Err(format!("argument index {} is above 5", self.index));
        }
        let plain = (u64::MAX, self.value);
        let (how, (mask, value), yes, no) = match self.op.as_str() {
            "SCMP_CMP_EQ" => (BPF_JEQ, plain, yes, no),
            "SCMP_CMP_NE" => (BPF_JEQ, plain, no, yes),
            "SCMP_CMP_GT" => (BPF_JGT, plain, yes, no),
            "SCMP_CMP_LE" => (BPF_JGT, plain, no, yes),
            "SCMP_CMP_GE" => (BPF_JGE, plain, yes, no),
            "SCMP_CMP_LT" => (BPF_JGE, plain, no, yes),
            "SCMP_CMP_MASKED_EQ" => (BPF_JEQ, (self.value, self.value & self.value_two), yes, no),
            other => return Err(format!("operator `{other}` is not supported")),
        };
        let (offset, high) = (ARGUMENT + 8 * self.index, (value >> 32) as u32);
        let test = program.test(how, value as u32, yes, no);
        let low = program.load_masked(offset, mask as u32, test);
        let mut test = program.test(BPF_JEQ, high, low, no);
        if how != BPF_JEQ {
            test = program.test(BPF_JGT, high, yes, test);
        }
        Ok(program.load_masked(offset + 4, (mask >> 32) as u32, test))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::builtin::tests::answer;
    use super::*;

    #[test]
    fn rules_decide_by_name_argument_and_capability() {
        let argument = |op: &str, value: u64| json!({ "index": 0, "op": op, "value": value });
        let allow =
            |name: &str, args| json!({ "name": name, "action": "SCMP_ACT_ALLOW", "args": args });
        let profile = json!({
            "defaultAction": "SCMP_ACT_ERRNO",
            "syscalls": [
                { "names": ["read", "no_such_call"], "action": "SCMP_ACT_ALLOW", "args": null },
                { "names": ["mkdirat"], "action": "SCMP_ACT_ERRNO", "errnoRet": 13 },
                { "names": ["mount"], "action": "SCMP_ACT_ALLOW", "includes": { "caps": ["CAP_SYS_ADMIN"] } },
                { "names": ["kill"], "action": "SCMP_ACT_ALLOW", "excludes": { "minKernel": "4.8" } },
                allow("personality", vec![argument("SCMP_CMP_EQ", 0), argument("SCMP_CMP_EQ", 8)]),
                allow("clone", vec![argument("SCMP_CMP_MASKED_EQ", 0xf0)]),
                allow("socket", vec![argument("SCMP_CMP_LT", 3)]),
                allow("close", vec![argument("SCMP_CMP_GE", 1 << 32)]),
            ],
        });
        let (yes, errno) = (libc::SECCOMP_RET_ALLOW, libc::SECCOMP_RET_ERRNO);
        let plain = compile(&profile.to_string(), CapabilitySet(0)).unwrap();
        for (call, argument, expected) in [
            (libc::SYS_read, 0, yes),
            (libc::SYS_write, 0, errno | 1),
            (libc::SYS_mkdirat, 0, errno | 13),
            (libc::SYS_mount, 0, errno | 1),
            (libc::SYS_kill, 0, errno | 1),
            (libc::SYS_personality, 8, yes),
            (libc::SYS_personality, 4, errno | 1),
            (libc::SYS_clone, 0x0f, yes),
            (libc::SYS_clone, 0x1f, errno | 1),
            (libc::SYS_socket, 2, yes),
            (libc::SYS_socket, 3, errno | 1),
            (libc::SYS_close, u32::MAX, errno | 1),
            (libc::SYS_clone3, 0, errno | 38),
            (X32.into(), 0, libc::SECCOMP_RET_KILL_PROCESS),
        ] {
            let found = answer(&plain, PROCESSOR, call as u32, argument);
            assert_eq!(found, expected, "call {call} with {argument}");
        }
        let admin = compile(
            &profile.to_string(),
            CapabilitySet::named("SYS_ADMIN").unwrap(),
        );
        assert_eq!(
            answer(&admin.unwrap(), PROCESSOR, libc::SYS_mount as u32, 0),
            yes
        );
    }

    #[test]
    fn only_the_default_profile_needs_no_file() {
        let none = CapabilitySet(0);
        assert_eq!(load(None, DEFAULT, none), Ok(builtin::filter()));
        let why = load(None, "web.json", none).unwrap_err();
        assert!(why.contains("seccomp_config_dir"), "{why}");
        let why = compile(r#"{"defaultAction": "SCMP_ACT_NOTIFY"}"#, none).unwrap_err();
        assert!(why.contains("SCMP_ACT_NOTIFY"), "{why}");
    }
}
