//! The fields that have been chosen so far. They start as those of the program that wrote the log.

use sim_core::model::trace::Stamp;

use super::sample::{Column, Sample};
use crate::log::fields::{CompiledFormat, Part, Program, normalize_name, programs};
use crate::log::format::{Field, Fields};
use crate::log::records::{PATH, Place};

/// A program with a marker needs it in more than this share of the lines. Fewer are strays in another log.
const MIN_MARKED_SHARE: f64 = 0.01;

/// The program that wrote a log, and the fields of the log.
#[derive(Default)]
pub struct Choice {
    /// The program, if it is known.
    pub program: Option<&'static Program>,
    /// Whether only the name of one field suggests the program.
    pub is_program_inferred: bool,
    /// The field of each part.
    pub fields: Fields,
    /// Whether the format says that the time is the start or the end of a request.
    pub stamp: Option<Stamp>,
    /// See [`LogFormat::time_offsets`](crate::log::LogFormat::time_offsets).
    pub time_offsets: Vec<Part>,
    /// The same for the response time.
    pub latency_offsets: Vec<Part>,
    /// See [`CompiledFormat::is_time_vague`].
    pub is_time_vague: bool,
    /// Whether the scenario has replaced the field of the time at the server.
    pub is_service_stated: bool,
}

impl Choice {
    /// Returns the fields of the `format` that the lines of `sample` match.
    pub fn of_format(format: &CompiledFormat, sample: &Sample<'_>) -> Self {
        let mut fields = Fields::default();
        for variable in &format.parts {
            let column = sample.find_at(&Place::Variable(variable.index));
            fields[variable.part] = column.map(|column| Field {
                unit_ns: variable.unit_ns,
                ..column.to_field()
            });
        }
        if let Some(path) = &mut fields[Part::Path] {
            PATH.clone_into(&mut path.name);
        }

        let find_offsets = |part| {
            let variable = format.parts.iter().find(|variable| variable.part == part);
            variable.map_or_default(|variable| variable.offsets.clone())
        };
        Self {
            time_offsets: find_offsets(Part::Time),
            latency_offsets: find_offsets(Part::Latency),
            is_time_vague: format.is_time_vague,
            program: Some(format.program),
            fields,
            stamp: format.stamp,
            ..Self::default()
        }
    }

    /// Returns the fields of the first program whose signature the names in `sample` have. Without such a program,
    /// there are no fields.
    pub fn of_signature(sample: &Sample<'_>) -> Self {
        let has_marker = |program: &Program| {
            let column = program
                .fields
                .get(&Part::Marker)
                .and_then(|name| find_named(sample, name));
            let values = column.into_iter().flat_map(Column::values);
            let marked = values.filter(|value| program.is_marker(value));
            program.markers.is_empty()
                || marked.count() as f64 > MIN_MARKED_SHARE * sample.records().len() as f64
        };
        let names = sample.columns.iter().map(|column| column.name.as_str());
        let Some(program) = find_program(names, has_marker) else {
            return Self::default();
        };

        let mut fields = Fields::default();
        for (part, name) in &program.fields {
            fields[*part] = find_named(sample, name).map(Column::to_field);
        }
        Self {
            program: Some(program),
            is_program_inferred: program.signatures.iter().all(|names| names.len() == 1),
            fields,
            ..Self::default()
        }
    }

    /// Gives `part` the field of `column`, unless it has a field.
    pub fn assign_if_missing(&mut self, part: Part, column: &Column) {
        self.fields[part].get_or_insert_with(|| column.to_field());
    }
}

/// Returns the first program that `is_possible`, and whose signature is among the `names` of a log's fields.
pub fn find_program<'n>(
    names: impl Iterator<Item = &'n str>,
    is_possible: impl Fn(&Program) -> bool,
) -> Option<&'static Program> {
    let names: Vec<String> = names.map(|name| normalize_name(name).0).collect();
    let is_present = |end: &String| names.iter().any(|name| name.ends_with(end));
    programs().iter().find(|program| {
        program
            .signatures
            .iter()
            .any(|ends| ends.iter().all(is_present))
            && is_possible(program)
    })
}

/// Returns the least nested column that is called `name`, in any case.
fn find_named<'s>(sample: &'s Sample<'_>, name: &str) -> Option<&'s Column> {
    let has_name = |column: &&Column| {
        let last_segment = column.name.rsplit('.').next().unwrap_or_default();
        column.place != Place::RequestLine
            && normalize_name(last_segment).0 == normalize_name(name).0
    };
    let columns = sample.columns.iter().filter(has_name);
    columns.min_by_key(|column| column.name.len())
}
