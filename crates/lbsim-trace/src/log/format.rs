//! Describes how one file is read: its syntax, and the field of each part of a request.

use std::ops::{Index, IndexMut};

use serde::{Deserialize, Serialize};
use sim_core::model::trace::Stamp;
use sim_core::util::table::NumberStyle;
use sim_core::util::time::{Nanos, SECOND};

use super::backend_filter::BackendPlace;
use super::fields::{Part, Program};
use super::records::{Place, Syntax};
use super::values::DateOrder;

/// The cell that holds a part of a request.
#[derive(Clone, Debug)]
pub struct Field {
    /// The name by which a scenario selects the cell.
    pub name: String,
    /// Where a line has the cell.
    pub place: Place,
    /// For a cell such as `0/0/0/27/27` or `shop/web1`, the start and the exclusive end of the items to use.
    pub items: Option<(usize, usize)>,
    /// The time unit of bare numbers, or `None` if each value shows its own.
    pub unit_ns: Option<Nanos>,
    /// How much too short a duration is on average, because it was rounded down.
    pub bias_ns: Nanos,
    /// What the commas and points in a number mean.
    pub style: NumberStyle,
}

/// The field of each [`Part`] that a file has.
#[derive(Clone, Debug, Default)]
pub struct Fields([Option<Field>; Part::COUNT]);

impl Fields {
    /// Returns whether `part` has a field.
    pub const fn has(&self, part: Part) -> bool {
        self.0[part as usize].is_some()
    }

    /// Returns the field that gives the service times, if there is one.
    pub fn main_duration(&self) -> Option<&Field> {
        self[Part::Service]
            .as_ref()
            .or(self[Part::Latency].as_ref())
    }

    /// Returns the [`Field::items`] of the part with this `index`.
    pub fn items(&self, index: usize) -> Option<(usize, usize)> {
        self.0[index].as_ref()?.items
    }

    /// Returns all fields, each with its part as an index.
    pub fn iter(&self) -> impl Iterator<Item = (usize, &Field)> {
        let slots = self.0.iter().enumerate();
        slots.filter_map(|(index, field)| Some((index, field.as_ref()?)))
    }
}

impl Index<Part> for Fields {
    type Output = Option<Field>;

    fn index(&self, part: Part) -> &Option<Field> {
        &self.0[part as usize]
    }
}

impl IndexMut<Part> for Fields {
    fn index_mut(&mut self, part: Part) -> &mut Option<Field> {
        &mut self.0[part as usize]
    }
}

/// What shows whether the time of a request is its start or its end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StampSource {
    /// The name of the field, the format or the scenario.
    #[default]
    Stated,
    /// The other reading needs more workers.
    Workers,
    /// Nothing does, so the usual reading of the syntax holds.
    Assumed,
}

/// How the rows of a series give request rates.
#[derive(Clone, Debug)]
pub struct SeriesFormat {
    /// The field with the rates or the counts.
    pub rate: Field,
    /// The time to which a value refers. It is `None` if a value counts the requests of its row.
    pub per_ns: Option<Nanos>,
    /// In a history of Locust, where a row names its endpoint.
    pub locust_name: Option<Place>,
}

/// How the lines of one file become requests.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent")]
pub struct LogFormat {
    /// The program that wrote the file. Its name is empty if it is unknown.
    pub program: &'static Program,
    /// Splits the lines.
    pub syntax: Syntax,
    /// The field of each part.
    pub fields: Fields,
    /// The places of the `fields`.
    pub selection: Vec<(usize, Place)>,
    /// Whether timestamps mark the start or the end of a request.
    pub stamp: Stamp,
    /// What shows that.
    pub stamp_source: StampSource,
    /// Whether only the name of one field suggests the program, from which `stamp` follows.
    pub is_stamp_inferred: bool,
    /// The durations between the timestamp and the arrival of a request.
    pub time_offsets: Vec<Part>,
    /// The durations between the start of the response time and that arrival.
    pub latency_offsets: Vec<Part>,
    /// The resolution of the timestamps.
    pub resolution_ns: Nanos,
    /// Whether dates start with the day or the month.
    pub date_order: DateOrder,
    /// Whether the first lines are valid in the other order too.
    pub is_date_order_open: bool,
    /// Whether a proxy wrote the log, so that a line without a server never reached one.
    pub is_from_proxy: bool,
    /// Whether a success has status 0 or none, as in gRPC. If not, both mean that there was no response.
    pub is_zero_success: bool,
    /// Whether the statuses are codes of gRPC.
    pub is_grpc: bool,
    /// Whether an application wrote the log, whose lines can also describe other events and outgoing calls.
    pub is_from_application: bool,
    /// Whether a request that fails may leave only an event in the log. A known program logs each of its requests.
    pub has_error_events: bool,
    /// The part that is the key of a request, if requests have one.
    pub key: Option<Part>,
    /// The prefix of the paths of each request class.
    pub class_paths: Vec<String>,
    /// Whether the durations become service times. If not, they only tell when a request arrived.
    pub has_service_times: bool,
    /// Whether the scenario has replaced the field of the time at the server.
    pub is_service_stated: bool,
    /// If JSON follows a prefix, the letters of the first request's prefix.
    pub prefix: Option<String>,
    /// Where the lines name their backend, if they do.
    pub backend_place: Option<BackendPlace>,
    /// Present if each row is an interval, and not a request. The time is then the only one of the `fields`.
    pub series: Option<SeriesFormat>,
}

impl LogFormat {
    /// Returns the part that has the path of a request. In a file without paths, the key stands in.
    pub fn path(&self) -> Option<Part> {
        [Part::Path, Part::Key]
            .into_iter()
            .find(|part| self.fields.has(*part))
    }

    /// Returns the resolution of the timestamps, if it is so coarse that each request gets a random time within it.
    pub fn spread_ns(&self) -> Option<Nanos> {
        (self.resolution_ns >= SECOND).then_some(self.resolution_ns)
    }
}
