//! Signal names and numbers, as in `stop_signal` and an image's `STOPSIGNAL`.

/// In the order of their numbers, from 1. Source: signal(7).
const NAMES: [&str; 31] = [
    "HUP", "INT", "QUIT", "ILL", "TRAP", "ABRT", "BUS", "FPE", "KILL", "USR1", "SEGV", "USR2",
    "PIPE", "ALRM", "TERM", "STKFLT", "CHLD", "CONT", "STOP", "TSTP", "TTIN", "TTOU", "URG",
    "XCPU", "XFSZ", "VTALRM", "PROF", "WINCH", "IO", "PWR", "SYS",
];
/// The real-time signals as glibc and Docker number them.
const RTMIN: u8 = 34;
const RTMAX: u8 = 64;

/// The number of a signal such as `SIGQUIT`, `quit`, `3` or `SIGRTMIN+3`.
pub fn signal_number(text: &str) -> Option<u8> {
    let text = text.trim().to_ascii_uppercase();
    let name = text.strip_prefix("SIG").unwrap_or(&text);
    let number = match name {
        "IOT" => 6,
        "CLD" => 17,
        "POLL" => 29,
        "RTMIN" => RTMIN,
        "RTMAX" => RTMAX,
        _ => {
            if let Some(offset) = name.strip_prefix("RTMIN+") {
                RTMIN.checked_add(offset.parse().ok()?)?
            } else if let Some(offset) = name.strip_prefix("RTMAX-") {
                let number = RTMAX.checked_sub(offset.parse().ok()?);
                number.filter(|number| *number >= RTMIN)?
            } else {
                let named = (1..).zip(NAMES).find(|(_, known)| *known == name);
                named.map(|(number, _)| number).or(text.parse().ok())?
            }
        }
    };
    (1..=RTMAX).contains(&number).then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_numbers_are_read() {
        let good = ["SIGQUIT", "winch", "9", "SIGRTMIN+3", "RTMAX-1", "SIGSYS"];
        assert_eq!(good.map(signal_number), [3, 28, 9, 37, 63, 31].map(Some));
        for bad in ["", "0", "65", "SIG", "SIGNAL", "RTMIN+31", "RTMAX-40", "-3"] {
            assert_eq!(signal_number(bad), None, "{bad}");
        }
    }
}
