//! The shell script that `lbsim-drill import --queries` prints. It saves the metrics and the manifests of
//! a Deployment to files.
//!
//! `queries.sh` is its template. The placeholders stand for the exporter's entry in `metrics.toml`.

use sim_core::UserError;
use sim_core::util::time::SECOND;

use crate::metrics::{EXPORTERS, unit_ns};

/// Returns a shell script that collects the data with the metrics of the named exporter.
///
/// # Errors
/// The exporter is unknown. The message lists the known ones.
pub fn queries(name: &str) -> Result<String, UserError> {
    let Some(exporter) = EXPORTERS.iter().find(|known| known.name == name) else {
        let names: Vec<&str> = EXPORTERS.iter().map(|known| &*known.name).collect();
        return Err(format!("expected one of {}", names.join(", ")).into());
    };
    let unit = if unit_ns(&exporter.latency) == SECOND {
        "s"
    } else {
        "ms"
    };
    Ok(include_str!("queries.sh")
        .replace("RATE", &exporter.requests)
        .replace("TIMES", &exporter.latency)
        .replace("UNIT", unit)
        .replace("LABELS", &exporter.labels))
}
