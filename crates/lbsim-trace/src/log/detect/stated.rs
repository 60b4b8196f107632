//! Applies the fields that a scenario names.

use sim_core::UserError;
use sim_core::config::{TraceConfig, TraceField};

use super::choice::Choice;
use super::refusals::no_such_field;
use super::sample::{Column, Sample};
use crate::log::fields::Part;
use crate::log::format::{Field, Fields};
use crate::log::records::{CLIENT, PATH, Place};

/// Replaces the fields of the time, the service time, the status and the server with those that `config` names.
pub fn assign(
    choice: &mut Choice,
    sample: &Sample<'_>,
    config: &TraceConfig,
) -> Result<(), UserError> {
    let named = |field: &TraceField| match field {
        TraceField::Named(name) => Some(name.clone()),
        TraceField::Detected | TraceField::Off => None,
    };
    for (part, key, name) in [
        (Part::Time, "time", config.time.clone()),
        (Part::Service, "service_time", named(&config.service_time)),
        (Part::Status, "status", named(&config.layout.status)),
        (Part::Server, "server", named(&config.layout.server)),
    ] {
        let Some(name) = name else { continue };
        let field = find(&name, &choice.fields, sample).ok_or_else(|| no_such_field(&name, key))?;
        let is_other = choice.fields[part]
            .as_ref()
            .is_none_or(|old| old.place != field.place);
        choice.is_service_stated |= part == Part::Service && is_other;
        if part == Part::Time && is_other {
            choice.stamp = None;
            choice.time_offsets.clear();
            choice.is_time_vague = false;
            choice.fields[Part::Fraction] = None;
            choice.fields[Part::End] = None;
        }
        choice.fields[part] = Some(field);
    }
    Ok(())
}

/// Returns the part that is the key of the requests, and removes the fields of any other key but the path. A part
/// counts only if some line has a value for it.
pub fn select_key(
    fields: &mut Fields,
    sample: &Sample<'_>,
    stated: &TraceField,
) -> Result<Option<Part>, UserError> {
    let has_value = |field: &Field| sample.column(field).values().next().is_some();
    let (part, field) = match stated {
        TraceField::Off => (Part::Key, None),
        TraceField::Detected if fields.has(Part::Key) => (Part::Key, fields[Part::Key].clone()),
        TraceField::Detected => (Part::Path, fields[Part::Path].clone()),
        TraceField::Named(name) => {
            let is_at = |part: Part, field: &Field| {
                let known = fields[part].as_ref();
                known.is_some_and(|known| known.place == field.place)
            };
            match find(name, fields, sample) {
                // `Part::Client` drops the port of an address, which `Part::Key` would keep.
                Some(field) if name == CLIENT || is_at(Part::Client, &field) => {
                    (Part::Client, Some(field))
                }
                Some(field) if field.items.is_none() && is_at(Part::Path, &field) => {
                    (Part::Path, Some(field))
                }
                None if name == CLIENT => (Part::Client, fields[Part::Client].clone()),
                None if name == PATH && fields.has(Part::Path) => {
                    (Part::Path, fields[Part::Path].clone())
                }
                None if name == PATH => (Part::Key, fields[Part::Key].clone()),
                field => (Part::Key, field),
            }
        }
    };

    fields[Part::Key] = None;
    fields[Part::Client] = None;
    fields[Part::Path].take_if(|path| !has_value(path));
    fields[part] = field.filter(has_value);
    match stated {
        TraceField::Named(name) if !fields.has(part) => Err(no_such_field(name, "key")),
        _ => Ok(fields.has(part).then_some(part)),
    }
}

/// Finds the field that a scenario calls `name`. A variable can keep its `$` or `%`, and a name such as `3/0-2`
/// selects items 0 and 1 of the field `3`. One of the chosen `fields` comes with its unit.
fn find(name: &str, fields: &Fields, sample: &Sample<'_>) -> Option<Field> {
    let mut chosen = fields.iter().map(|(_, field)| field);
    if let Some(field) = chosen.find(|field| field.name == name && field.items.is_none()) {
        return Some(field.clone());
    }

    let column = sample
        .find_named(name)
        .or_else(|| sample.find_at(&Place::Word(name.parse().ok()?)))
        .or_else(|| sample.find_named(name.trim_matches(['$', '%'])));
    if let Some(Column { place, .. }) = column {
        let mut chosen = fields.iter().map(|(_, field)| field);
        let same = chosen.find(|field| field.place == *place && field.items.is_none());
        return same.cloned().or(column.map(Column::to_field));
    }

    let (name, items) = name.rsplit_once('/')?;
    let (first, end) = items.split_once('-')?;
    let column = sample.find_named(name)?;
    Some(Field {
        items: Some((first.parse().ok()?, end.parse().ok()?)),
        ..column.to_field()
    })
}
