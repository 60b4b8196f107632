//! Lines with named fields: JSON objects, and tables with a header.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;
use serde_json::Value;
use sim_core::base::time::{MICROSECOND, MILLISECOND, Nanos, SECOND};
use sim_core::document::tables::built_in;
use sim_core::model::trace::Stamp;

use super::known::{Program, by_values};
use super::{
    Column, Field, LENGTHS, Log, NamedField, PARTS, Part, Syntax, are_most, parse_length, split,
    unit,
};
use crate::trace::times::parse_stamp;

fn scalar(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Null | Value::Object(_) => None,
        // Only the blocks of a prompt are a list. Headers are lists of texts.
        Value::Array(items) if !items.iter().all(Value::is_number) => None,
        _ => Some(value.to_string()),
    }
}

/// The text of a field that may be within others: `req.latency`. Names may have points themselves.
pub fn text(object: &Value, name: &str) -> Option<String> {
    let inner = |(point, _)| text(object.get(&name[..point])?, &name[point + 1..]);
    object
        .get(name)
        .and_then(scalar)
        .or_else(|| name.match_indices('.').find_map(inner))
}

/// A name without signs and in small letters, and its unit: `responseTime_ms` is `responsetime` in ms.
pub fn plain(name: &str) -> (String, Option<Nanos>) {
    let mut words = String::new();
    for c in name.chars() {
        if !c.is_alphanumeric() || (c.is_uppercase() && words.ends_with(char::is_lowercase)) {
            words.push(' ');
        }
        words.extend(Some(c).filter(|c| c.is_alphanumeric()));
    }
    let words = words.to_lowercase();
    let mut words: Vec<&str> = words.split_whitespace().collect();
    let unit_ns = words
        .last()
        .filter(|_| words.len() > 1)
        .and_then(|word| unit(word));
    if unit_ns.is_some() {
        words.pop();
    }
    (words.concat(), unit_ns)
}

/// A part, how sure its name is (0 is best), the unit that goes with the name [ns], and which time it is.
type Meaning = (Part, usize, Option<Nanos>, Option<Stamp>);

/// The names of one part of a request: an entry of `names.toml`, which describes the fields.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PartNames {
    part: String,
    names: Vec<String>,
    #[serde(default)]
    units: BTreeMap<String, String>,
    #[serde(default)]
    stamps: BTreeMap<String, String>,
}

/// The meaning of each name in `names.toml`. A name that several parts have belongs to the first.
static MEANINGS: LazyLock<BTreeMap<String, Meaning>> = LazyLock::new(|| {
    let mut meanings = BTreeMap::new();
    for PartNames {
        part,
        names,
        units,
        stamps,
    } in built_in(include_str!("names.toml"), "part")
    {
        let part = Part::named(&part).expect("a part");
        for (rank, name) in names.into_iter().enumerate() {
            let unit_ns = units.get(&name).and_then(|name| unit(name));
            let stamp = stamps.get(&name).and_then(|name| Stamp::named(name));
            meanings.entry(name).or_insert((part, rank, unit_ns, stamp));
        }
    }
    meanings
});

/// What a field is by its name. Whole names come before last words: `url.path` before `path` in another object.
pub fn meaning(name: &str) -> Option<Meaning> {
    [name, name.rsplit('.').next()?]
        .into_iter()
        .find_map(|name| {
            let (name, unit_ns) = plain(name);
            let (part, rank, fixed_ns, stamp) = *MEANINGS.get(&*name)?;
            Some((part, rank, unit_ns.or(fixed_ns), stamp))
        })
}

/// The fields of JSON objects.
pub fn of_objects(lines: &[&str]) -> Vec<Column> {
    let mut columns = BTreeMap::new();
    for object in lines
        .iter()
        .filter_map(|line| serde_json::from_str(line).ok())
    {
        flatten(&object, "", &mut columns);
    }
    columns.into_iter().collect()
}

fn flatten(object: &Value, around: &str, found: &mut BTreeMap<String, Vec<String>>) {
    for (key, value) in object.as_object().into_iter().flatten() {
        let name = format!("{around}{key}");
        match scalar(value) {
            Some(text) => found.entry(name).or_default().push(text),
            None => flatten(value, &(name + "."), found),
        }
    }
}

/// The names of columns where they are no first line: W3C logs, such as those of IIS and CloudFront, have them in a comment.
pub fn hidden_header(lines: &[&str]) -> Option<String> {
    let row = lines.iter().find(|line| !line.starts_with('#'))?;
    if let Some(names) = lines.iter().find_map(|line| line.strip_prefix("#Fields:")) {
        let separator = if row.contains('\t') { "\t" } else { " " };
        let names = names.split_whitespace().collect::<Vec<_>>().join(separator);
        return Some(names.replacen(&format!("date{separator}time"), "datetime", 1));
    }
    // `vegeta encode --to csv` writes none.
    let names = "start_ns,code,latency_ns,out,in,error,body,attack,seq,method,url";
    let columns = split::table(row, b',');
    let is_vegeta = columns.len() > 10 && columns[0].len() == 19 && columns[1].len() < 4;
    is_vegeta.then(|| names.to_owned())
}

/// The separator of a table whose header has a name for the time. Blanks are one only where it is sure that there is a header.
pub fn separator(header: &str, named: &[NamedField], is_sure: bool) -> Option<u8> {
    let is_time = |column: &&str| {
        named.iter().any(|field| field.name == *column)
            || meaning(column).is_some_and(|(part, ..)| part == Part::Time)
    };
    [b',', b';', b'\t', b' '].into_iter().find(|separator| {
        let columns = split::table(header, *separator);
        (*separator != b' ' || is_sure) && columns.len() > 1 && columns.iter().any(is_time)
    })
}

/// The columns of a table with a header.
pub fn of_table(lines: &[&str], separator: u8) -> Vec<Column> {
    let rows: Vec<Vec<&str>> = lines
        .iter()
        .map(|line| split::table(line, separator))
        .collect();
    let values = |number: usize| rows[1..].iter().filter_map(move |row| row.get(number));
    let column = |(number, name): (usize, &&str)| {
        (
            (*name).to_owned(),
            values(number).map(|value| (*value).to_owned()).collect(),
        )
    };
    rows[0].iter().enumerate().map(column).collect()
}

/// The field with a name, or some numbers in it: `3/0-2`.
pub fn field(name: &str, columns: &[Column], unit_ns: Nanos) -> Result<Field, String> {
    let number = |name: &str| columns.iter().position(|column| column.0 == name);
    let whole = number(name).map(|number| (number, None));
    let inner = || {
        let (name, inner) = name.split_once('/')?;
        let (first, end) = inner.split_once('-')?;
        Some((
            number(name)?,
            Some((first.parse().ok()?, end.parse().ok()?)),
        ))
    };
    let (number, inner) = whole.or_else(inner).ok_or_else(|| {
        let names: Vec<&str> = columns.iter().map(|column| &*column.0).collect();
        format!("no field `{name}`; there are `{:.500}`", names.join("`, `"))
    })?;
    Ok(Field {
        inner,
        ..Field::new(columns, number, unit_ns)
    })
}

/// A format from its columns: what the user names counts first, then what the program writes, then names, then values.
pub fn log(
    columns: &[Column],
    syntax: Syntax,
    lines: &[&str],
    by_user: &[NamedField],
) -> Result<Log, String> {
    let mut program = Program::of(columns).unwrap_or_default();
    let places = program
        .parts
        .iter()
        .map(|place| place.parse().expect("a field"));
    let all: Vec<NamedField> = by_user.iter().cloned().chain(places).collect();
    let meanings = columns.iter().filter_map(|(name, values)| {
        let (part, rank, unit_ns, _) = meaning(name)?;
        // Text has its time in brackets: `time=0.031` is a length.
        let says = says(part, values) && (part != Part::Time || syntax != Syntax::Text);
        says.then(|| (part, (rank, name.split('.').count()), name, unit_ns))
    });
    let meanings: Vec<_> = meanings.collect();
    let mut fields = [const { None }; PARTS];
    for part in Part::WORDS.iter().filter_map(|name| Part::named(name)) {
        let stated = || all.iter().filter(|field| field.part == part);
        // Without a name only the unit is stated.
        let name = stated()
            .map(|field| &field.name)
            .find(|name| !name.is_empty());
        let best = meanings
            .iter()
            .filter(|found| found.0 == part)
            .min_by_key(|found| found.1);
        let best = best.map(|(.., name, unit_ns)| (*name, *unit_ns));
        let Some((name, unit_ns)) = name.map(|name| (name, None)).or(best) else {
            continue;
        };
        let mut field = field(name, columns, 0)?;
        field.unit_ns = match stated().find_map(|field| field.unit_ns).or(unit_ns) {
            Some(unit_ns) => unit_ns,
            None if !LENGTHS.contains(&part) => 0,
            None if program.system == "envoy" => MILLISECOND,
            None => likely_unit(&columns[field.number].1, syntax == Syntax::Text),
        };
        fields[part as usize] = Some(field);
    }
    if syntax == Syntax::Json && fields.iter().flatten().count() == 1 {
        return Err("has times, and nothing else of requests: snapshots of a status page are none; name a field that requests \
                    have, as in --field took=NAME"
            .to_owned());
    }
    if syntax == Syntax::Text && program.parts.is_empty() {
        program = by_values(columns, &mut fields);
        // Who states only the unit of the response time has one, if only as the last field.
        let took = by_user.iter().find(|field| field.part == Part::Took);
        if let Some(unit_ns) = took.and_then(|field| field.unit_ns) {
            let last = || Field::new(columns, columns.len() - 1, 0);
            fields[Part::Took as usize].get_or_insert_with(last).unit_ns = unit_ns;
        }
    }
    let by_name = fields[Part::Time as usize]
        .as_ref()
        .and_then(|time| meaning(&time.name)?.3);
    let Program {
        name,
        system,
        stamp,
        ..
    } = program;
    let key = Some(Part::Key);
    let mut log = Log {
        name,
        system,
        stamp: Stamp::End,
        resolution_ns: 0,
        key,
        syntax,
        fields,
    };
    log.stamp = stamp.or(by_name).unwrap_or_else(|| by_order(&log, lines));
    Ok(log)
}

/// Whether values are what a part needs.
pub fn says(part: Part, values: &[String]) -> bool {
    let is = |value: &str| match part {
        Part::Time => parse_stamp(value, 0).is_some(),
        Part::Status => matches!(value.parse(), Ok(100..600_u16)),
        _ if LENGTHS.contains(&part) => matches!(parse_length(value, 1), Ok(Some(_))),
        _ => true,
    };
    are_most(values, is)
}

/// The unit [ns] in which half of the requests take longer than some milliseconds and less than some seconds; 0: the values
/// have units. Web servers write decimals of seconds only.
fn likely_unit(values: &[String], is_web: bool) -> Nanos {
    let numbers = values
        .iter()
        .flat_map(|value| value.split([',', ' ']))
        .map(str::parse);
    let mut numbers: Vec<f64> = numbers.filter_map(Result::ok).collect();
    numbers.sort_by(f64::total_cmp);
    let Some(&median) = numbers.get(numbers.len() / 2) else {
        return 0;
    };
    match median {
        _ if (is_web || median < 1.0) && values.iter().any(|value| value.contains('.')) => SECOND,
        _ if median < 2e3 => MILLISECOND,
        _ if median < 2e6 => MICROSECOND,
        _ => 1,
    }
}

/// Lines are written at the end of requests: which time is in order?
fn by_order(log: &Log, lines: &[&str]) -> Stamp {
    let entries = lines
        .iter()
        .filter_map(|line| log.parse(line, 0).ok().flatten());
    let times = entries.map(|entry| {
        let took_ns = entry.took_ns.unwrap_or(0);
        (
            entry.stamp_ns,
            entry.stamp_ns.saturating_add_unsigned(took_ns),
        )
    });
    let (stamps, sums): (Vec<i64>, Vec<i64>) = times.unzip();
    let disorder = |times: &[i64]| times.windows(2).filter(|pair| pair[1] < pair[0]).count();
    if disorder(&sums) < disorder(&stamps) {
        Stamp::Start
    } else {
        Stamp::End
    }
}
