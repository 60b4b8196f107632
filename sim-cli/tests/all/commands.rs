//! Compares the output of the cases in `tests/commands.toml` with snapshots.

crate::support::command_cases::groups!(check, help, list, new, run, sweep, ui);
