//! The `lbsim-drill` binary, with the built-in policies only.

fn main() -> std::process::ExitCode {
    lbsim_drill::main_with([])
}
