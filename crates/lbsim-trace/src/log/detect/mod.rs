//! Decides how a file is read, from its first lines and from the keys of the scenario.
//!
//! What the user states comes first, then the format of a known program, then the names of the fields, and last the
//! only field that can hold a part, or the three assumptions for a web server's log. If none of them decides, the file is refused with the key that would.

mod choice;
mod commas;
mod events;
mod names;
mod only_field;
mod refusals;
mod sample;
mod series;
mod servers;
mod spacing;
mod stated;
mod syntax;
mod timestamps;
mod units;
mod unnamed;

use std::sync::LazyLock;

use sim_core::UserError;
use sim_core::config::{TraceConfig, TraceField};
use sim_core::model::trace::Stamp;
use sim_core::util::time::SECOND;

use self::choice::Choice;
use self::sample::Sample;
use super::backend_filter::BackendPlace;
use super::fields::{CompiledFormat, Part, Program};
use super::format::{Fields, LogFormat};
use super::records::{Syntax, json};

/// Stands for a program about which nothing is known.
static UNKNOWN_PROGRAM: LazyLock<Program> = LazyLock::new(Program::default);

/// Returns the format of the file that starts with `head`.
pub fn detect(head: &str, config: &TraceConfig) -> Result<LogFormat, UserError> {
    let detected = refusals::refuse_json_array(head, &config.file).and_then(|()| {
        let (syntax, format) = syntax::choose(head, config)?;
        let mut sample = Sample::new(head, syntax, &config.file);
        let choice = choose_fields(&mut sample, format, config)?;
        complete(&sample, choice, config)
    });
    detected.map_err(|error| match error.file() {
        Some(_) => error,
        None => error.in_file(&config.file),
    })
}

/// Gives each part of a request its field, and leaves only the requests in `sample`. `format` is the format string
/// that the lines match, if there is one.
fn choose_fields(
    sample: &mut Sample<'_>,
    format: Option<CompiledFormat>,
    config: &TraceConfig,
) -> Result<Choice, UserError> {
    let mut choice = match format {
        Some(format) => Choice::of_format(&format, sample),
        None => Choice::of_signature(sample),
    };
    stated::assign(&mut choice, sample, config)?;
    events::keep_requests(sample, &mut choice, config);
    if is_from_application(sample, choice.program) {
        names::prefer_complete_path(sample, &mut choice);
    }
    names::assign(&mut choice, sample, config)?;
    if sample.syntax.is_text() {
        unnamed::assign(&mut choice, sample, config)?;
    } else {
        refusals::refuse_lines_in_a_field(&choice, sample)?;
        only_field::assign(&mut choice, sample, config);
        names::refuse_invalid_values(&choice, sample, config)?;
    }

    let fields = &mut choice.fields;
    if config.layout.status == TraceField::Off {
        fields[Part::Status] = None;
        fields[Part::Success] = None;
    }
    if config.layout.server == TraceField::Off {
        fields[Part::Server] = None;
    }
    if !fields.has(Part::Backend) {
        fields[Part::Backend] = servers::find_backend_in_server(fields, sample);
    }
    Ok(choice)
}

/// Finds the units and the other properties of the fields in `choice`.
fn complete(
    sample: &Sample<'_>,
    mut choice: Choice,
    config: &TraceConfig,
) -> Result<LogFormat, UserError> {
    let program = choice.program.unwrap_or(&UNKNOWN_PROGRAM);
    if sample.first_record().is_none() {
        return Err("no requests".into());
    }
    if !choice.fields.has(Part::Time) {
        return Err(refusals::no_time_field(sample));
    }

    let known_stamp = timestamps::find_known_stamp(&choice, config);
    let is_stamp_inferred = choice.is_program_inferred
        && timestamps::find_stated_stamp(&choice, config).is_none()
        && known_stamp.is_some();
    let has_service_times = config.service_time != TraceField::Off;
    // If a timestamp marks the end of a request, it takes the duration to find the arrival.
    let needs_durations = has_service_times || known_stamp == Some(Stamp::End);
    let missing_time_unit = units::set_time_unit(&mut choice.fields, sample, program, config)?;
    let series = match missing_time_unit {
        None => series::detect(sample, &mut choice, config)?,
        Some(_) => None,
    };
    let missing_duration_unit =
        units::set_duration_units(&mut choice.fields, sample, program, needs_durations, config)?;
    units::refuse_missing(missing_time_unit, missing_duration_unit)?;

    let mut fields = choice.fields;
    let key = stated::select_key(&mut fields, sample, &config.key)?;
    let times = timestamps::measure(sample, &fields)?;
    let (stamp, stamp_source) = timestamps::choose_stamp(sample, &fields, known_stamp);

    let is_proxy = choice
        .program
        .is_some_and(|program| !program.is_load_generator && !program.is_application);
    let column = |part: Part| fields[part].as_ref().map(|field| sample.column(field));
    let has_addresses = column(Part::Server).is_some_and(servers::are_addresses);
    let has_prefix = matches!(sample.syntax, Syntax::Json { has_prefix: true });
    let is_from_application = is_from_application(sample, choice.program);
    let zero_statuses = column(Part::Status)
        .filter(|it| !is_proxy && program.grpc_marker.is_none() && !events::has_regular_status(it));
    let first_record = sample.first_record().unwrap_or_default();
    Ok(LogFormat {
        program,
        syntax: commas::guard_numbers(sample, &fields),
        selection: fields
            .iter()
            .map(|(slot, field)| (slot, field.place.clone()))
            .collect(),
        stamp,
        stamp_source,
        is_stamp_inferred: is_stamp_inferred && fields.main_duration().is_some(),
        time_offsets: choice.time_offsets,
        latency_offsets: choice.latency_offsets,
        resolution_ns: times
            .resolution_ns
            .max(if choice.is_time_vague { SECOND } else { 0 }),
        date_order: times.date_order,
        is_date_order_open: times.is_date_order_open,
        is_from_proxy: is_proxy || has_addresses || units::has_names_in_seconds(sample),
        is_zero_success: zero_statuses.is_some(),
        is_grpc: zero_statuses
            .is_some_and(|it| it.values().any(|code| matches!(code, "0" | "0.0"))),
        is_from_application,
        has_error_events: is_from_application && config.layout.status != TraceField::Off,
        key,
        class_paths: config.layout.class_paths.clone(),
        has_service_times: has_service_times && fields.main_duration().is_some(),
        is_service_stated: choice.is_service_stated,
        prefix: has_prefix.then(|| json::prefix_letters(first_record).collect()),
        backend_place: locate_backend(sample, &fields),
        fields,
        series,
    })
}

/// Returns whether no known `program` other than an application has written `sample`, and its lines can describe more than requests.
fn is_from_application(sample: &Sample<'_>, program: Option<&Program>) -> bool {
    program.is_none_or(|program| program.is_application) && sample.syntax.has_events()
}

/// Finds where the lines name their backend, if they do.
fn locate_backend(sample: &Sample<'_>, fields: &Fields) -> Option<BackendPlace> {
    let backend = fields[Part::Backend].as_ref()?;
    BackendPlace::new(
        &sample.syntax,
        &backend.place,
        backend.items.is_some(),
        sample.first_record()?,
    )
}
