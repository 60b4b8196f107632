//! The `lbsim` binary, with the built-in policies only.

/// With the allocator of musl, a simulation takes 10% to 30% longer than with that of glibc.
#[cfg(target_env = "musl")]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    lbsim_cli::main_with([], [])
}
