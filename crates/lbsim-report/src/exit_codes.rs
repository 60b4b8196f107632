//! The exit codes of `lbsim`. The program `selftest` also uses them.

use std::process::ExitCode;

/// Exit code if a test failed, such as an `[expect]` assertion or an SLO that the user has set.
/// lbsim itself worked correctly.
pub const EXIT_TEST_FAILED: u8 = 1;
/// Exit code for invalid input. The same command will fail again.
pub const EXIT_BAD_INPUT: u8 = 2;
/// Exit code if lbsim itself failed: a run crashed, or an internal error occurred.
pub const EXIT_INTERNAL: u8 = 3;
/// Exit code for a temporary failure (`EX_TEMPFAIL`). The same command may succeed later.
pub const EXIT_TEMPORARY: u8 = 75;
/// Exit code after Ctrl-C: by convention, 128 plus the number of SIGINT.
pub const EXIT_INTERRUPTED: u8 = 130;

/// Every exit code of lbsim, with its description in `--help`.
pub const EXIT_CODES: [(u8, &str); 6] = [
    (0, "Success"),
    (
        EXIT_TEST_FAILED,
        "An expectation or a test failed, or `lbsim run` did not meet an SLO that you set",
    ),
    (EXIT_BAD_INPUT, "Invalid input"),
    (
        EXIT_INTERNAL,
        "lbsim failed: a run crashed, or an internal error occurred",
    ),
    (
        EXIT_TEMPORARY,
        "Temporary failure, such as a full disk; the same command may succeed later",
    ),
    (EXIT_INTERRUPTED, "Interrupted by Ctrl-C"),
];

/// Returns the exit code of a command that has finished its tests: 0 if all tests passed, and
/// otherwise [`EXIT_TEST_FAILED`].
pub fn test_exit_code(all_passed: bool) -> ExitCode {
    ExitCode::from(if all_passed { 0 } else { EXIT_TEST_FAILED })
}
