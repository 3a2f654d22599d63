//! The mode and the size of the user's terminal.

pub use system::{Raw, is_input_a_file, prepare, size};

#[cfg(unix)]
mod system {
    use std::io;

    use rustix::fs::{FileType, fstat};
    use rustix::termios::{OptionalActions, Termios, tcgetattr, tcgetwinsize, tcsetattr};

    /// While it lives, the terminal passes on every key, without echo.
    #[derive(Debug)]
    pub struct Raw(Termios);

    impl Raw {
        /// `None` if standard input is not a terminal.
        pub fn set() -> Option<Raw> {
            let before = tcgetattr(io::stdin()).ok()?;
            let mut raw = before.clone();
            raw.make_raw();
            tcsetattr(io::stdin(), OptionalActions::Flush, &raw).ok()?;
            Some(Raw(before))
        }
    }

    impl Drop for Raw {
        fn drop(&mut self) {
            let _closed = tcsetattr(io::stdin(), OptionalActions::Flush, &self.0);
        }
    }

    /// The columns and the rows.
    pub fn size() -> Option<(u16, u16)> {
        let size = tcgetwinsize(io::stdout()).or_else(|_| tcgetwinsize(io::stdin()));
        let size = size.ok().map(|it| (it.ws_col, it.ws_row));
        size.filter(|(columns, rows)| *columns > 0 && *rows > 0)
    }

    /// Whether standard input is a regular file.
    pub fn is_input_a_file() -> bool {
        fstat(io::stdin())
            .is_ok_and(|it| FileType::from_raw_mode(it.st_mode) == FileType::RegularFile)
    }

    /// Makes the terminal interpret escape sequences, which it already does.
    pub fn prepare() {}
}

/// Source: Microsoft, `SetConsoleMode`.
#[cfg(windows)]
mod system {
    use crossterm_winapi::{ConsoleMode, Handle, ScreenBuffer};

    /// `ENABLE_PROCESSED_INPUT`, `ENABLE_LINE_INPUT` and `ENABLE_ECHO_INPUT`.
    const COOKED: u32 = 0x1 | 0x2 | 0x4;
    const VIRTUAL_TERMINAL_INPUT: u32 = 0x200;
    const VIRTUAL_TERMINAL_PROCESSING: u32 = 0x4;

    /// While it lives, the console passes on every key, without echo.
    #[derive(Debug)]
    pub struct Raw(ConsoleMode, u32);

    impl Raw {
        /// `None` if the process has no console.
        pub fn set() -> Option<Raw> {
            let input = ConsoleMode::from(Handle::current_in_handle().ok()?);
            let before = input.mode().ok()?;
            let raw = (before & !COOKED) | VIRTUAL_TERMINAL_INPUT;
            input.set_mode(raw).ok()?;
            Some(Raw(input, before))
        }
    }

    impl Drop for Raw {
        fn drop(&mut self) {
            let _closed = self.0.set_mode(self.1);
        }
    }

    /// The columns and the rows.
    pub fn size() -> Option<(u16, u16)> {
        let window = ScreenBuffer::current().ok()?.info().ok()?.terminal_window();
        let length = |first: i16, last: i16| u16::try_from(last - first + 1).ok();
        length(window.left, window.right).zip(length(window.top, window.bottom))
    }

    /// Always false: on Windows, the standard library cannot tell a file from a pipe.
    pub fn is_input_a_file() -> bool {
        false
    }

    /// Makes the console interpret escape sequences.
    pub fn prepare() {
        if let Ok(output) = ConsoleMode::new()
            && let Ok(mode) = output.mode()
        {
            let _too_old = output.set_mode(mode | VIRTUAL_TERMINAL_PROCESSING);
        }
    }
}
