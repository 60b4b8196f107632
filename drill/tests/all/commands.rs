//! Compares the output of the cases in `tests/commands.toml` with snapshots.

crate::command_cases::groups!(
    drill,
    help,
    import,
    list,
    #[cfg_attr(not(target_os = "linux"), ignore = "needs Linux")]
    verify
);
