//! Requests out of logs, however long these are.
//!
//! Requests are sorted by the moment at which they reached a server. A first pass over them finds those of a wrong clock and
//! how servers work, a second one the work of each request.

use std::collections::BTreeMap;

use sim_core::base::text::{counted, listed};
use sim_core::base::time::{MICROSECOND, Nanos, show};
use sim_core::model::trace::Stamp;

use super::external_sort::ExternalSorter;
use super::fleet::{Fleet, Requests};
use super::work::{self, Servers, Visit};
use super::{CAPACITY, ELSE_BUSY, Input, Known, SLOTS_LEAST, Slots, usable_name, whole};
use crate::proxy;
use crate::trace::log::{Entry, Log, Part};
use crate::trace::reader::Reader;
use crate::trace::{SkippedLines, hash};

/// Share of requests that may have a wrong time.
const STRAYS_MAX: f64 = 0.01;
/// The way between load balancer and server, which no log states: usual within a data centre.
pub const NETWORK_NS: i64 = 100 * MICROSECOND.cast_signed();
/// More servers are something else, such as clients.
const SERVERS_MAX: usize = 100_000;
/// Requests in a row from which it is found how servers work.
const SAMPLE: usize = 1 << 18;

/// Servers as logs name them.
#[derive(Default)]
struct Places {
    /// The backends of the configuration.
    configured: Vec<proxy::Fleet>,
    /// By backend and name.
    numbers: BTreeMap<String, usize>,
    all: Vec<Place>,
    /// The one in the line before.
    last: usize,
}

struct Place {
    backend: String,
    /// False: nobody in the backend was reached.
    is_server: bool,
    requests: u64,
}

#[derive(Default)]
pub struct Logs {
    /// That of the first one.
    pub name: String,
    visits: ExternalSorter<Visit>,
    places: Places,
    /// The program that wrote the first one, as in scenarios.
    pub system: &'static str,
    /// The coarsest of all [ns].
    pub resolution_ns: Nanos,
    /// First and last arrival in each file [ns since 1970].
    spans: Vec<(i64, i64)>,
    pub has_servers: bool,
    /// The one whose requests the scenario repeats.
    pub backend: String,
    pub found: Vec<String>,
    pub open: Vec<String>,
}

fn span_ns(visits: &[Visit]) -> Nanos {
    visits
        .last()
        .map_or(0, |last| last.start_ns.abs_diff(visits[0].start_ns))
}

fn visit(entry: &Entry<'_>, server: u32) -> Visit {
    let arrived_ns = entry.arrived_ns();
    let start_ns = arrived_ns.saturating_add_unsigned(entry.waited_ns) + NETWORK_NS;
    let end_ns = entry.at_server_ns.map_or(start_ns, |ns| {
        (start_ns + 1).max(start_ns.saturating_add_unsigned(ns) - 2 * NETWORK_NS)
    });
    let key = hash(entry.text(Part::Key).as_bytes()).cast_signed();
    let (took_ns, is_good) = (entry.took_ns, entry.is_good());
    Visit {
        start_ns,
        end_ns,
        server,
        arrived_ns,
        took_ns,
        key,
        is_good,
    }
}

impl Places {
    /// The number of the server in a line.
    fn number(&mut self, entry: &Entry<'_>) -> u32 {
        let server = entry.text(Part::Server);
        let backend = match entry.text(Part::Backend) {
            // Nobody was reached: it is one more of the backend before it.
            "" if server.is_empty() => self.all.get(self.last).map_or("", |last| &last.backend),
            backend => backend,
        };
        self.last = *self
            .numbers
            .entry(format!("{backend}/{server}"))
            .or_insert(self.all.len());
        if self.last == self.all.len() {
            // Some lines name only the server, and the configuration knows its backend.
            let is_its = |one: &&proxy::Fleet| backend.is_empty() && one.has(server);
            let backend = self
                .configured
                .iter()
                .find(is_its)
                .map_or(backend, |one| &one.name);
            let backend = backend.to_owned();
            self.all.push(Place {
                backend,
                is_server: !server.is_empty(),
                requests: 0,
            });
        }
        self.all[self.last].requests += 1;
        self.last as u32
    }

    /// The backend with the most requests, of those in the configuration if there are any, and which ones are left out.
    /// `None`: there are no requests. `stated`: the one that is meant.
    fn chosen(&self, stated: Option<&str>) -> Option<(String, Option<String>)> {
        let mut backends = BTreeMap::<&str, u64>::new();
        for Place {
            backend, requests, ..
        } in &self.all
        {
            *backends.entry(backend).or_default() += requests;
        }
        let is_configured = |name: &str| self.configured.iter().any(|fleet| fleet.name == name);
        let rank =
            |(name, count): &(&&str, &u64)| (stated == Some(**name), is_configured(name), **count);
        let most = backends.iter().max_by_key(rank)?;
        let shown = |(name, count): (&&str, &u64)| {
            let name = if name.is_empty() {
                "without a name"
            } else {
                name
            };
            format!("{name} ({})", counted(*count, "request"))
        };
        let others = backends.iter().filter(|other| *other != most);
        let others: Vec<String> = others.map(shown).collect();
        let left_out = (!others.is_empty()).then(|| {
            format!(
                "the logs are of several backends, and the scenario is of {}; left out: {}; for another one: --backend NAME",
                shown(most),
                listed(&others)
            )
        });
        Some(((*most.0).to_owned(), left_out))
    }
}

impl Logs {
    /// Reads files in any known format. Lines that are none of its format are counted; a larger share of them than is
    /// allowed is an error. `fleets`: those of the configuration.
    pub fn read(files: Vec<Input>, known: &Known, fleets: &[proxy::Fleet]) -> Result<Self, String> {
        let places = Places {
            configured: fleets.to_vec(),
            ..Places::default()
        };
        let name = files
            .first()
            .map_or_else(String::new, |file| file.name.clone());
        let mut logs = Self {
            name,
            places,
            has_servers: true,
            ..Self::default()
        };
        for file in files {
            logs.add(file, known)?;
        }
        let chosen = logs.places.chosen(known.backend.as_deref());
        let (backend, left_out) = chosen.ok_or_else(|| format!("{}: has no request", logs.name))?;
        logs.backend = backend;
        logs.open.extend(left_out);
        Ok(logs)
    }

    fn add(&mut self, Input { name, bytes }: Input, known: &Known) -> Result<(), String> {
        let recognise = |head: &str| Log::recognise(head, &known.fields);
        let mut reader = Reader::new(bytes, &name, known.bad_lines_max, recognise)?;
        let (mut count, mut span) = (0, (i64::MAX, i64::MIN));
        while let Some(visit) = reader.next(|entry| visit(entry, self.places.number(entry)))? {
            count += 1;
            span = (span.0.min(visit.arrived_ns), span.1.max(visit.arrived_ns));
            self.visits.push(visit)?;
            if self.places.all.len() > SERVERS_MAX {
                let such = self.places.numbers.keys().next().map_or("", |name| &**name);
                return Err(format!(
                    "{name} names more than {SERVERS_MAX} servers, such as `{such:.60}`; name the right field with \
                     --field server=NAME"
                ));
            }
        }
        let log = &reader.log;
        self.spans.extend((count > 0).then_some(span));
        self.has_servers &= log.has(Part::Server);
        self.resolution_ns = self.resolution_ns.max(log.resolution_ns);
        self.system = if self.system.is_empty() {
            log.system
        } else {
            self.system
        };
        let stamp = if log.stamp == Stamp::End {
            "end"
        } else {
            "start"
        };
        self.found.push(format!(
            "{name}: {}, {}, with the time of their {stamp} to {}; {}",
            log.name,
            counted(count, "request"),
            show(log.resolution_ns),
            log.describe_took()
        ));
        let SkippedLines {
            bad_lines,
            other_lines,
            ..
        } = reader.skipped;
        if bad_lines > 0 {
            self.open.extend(
                reader
                    .skipped
                    .to_string()
                    .lines()
                    .map(|line| line.trim().to_owned()),
            );
        }
        if other_lines > 0 {
            let others = counted(other_lines, "line");
            self.found.push(format!(
                "{name}: {others} left out: answered without a server, or about something else than a request"
            ));
        }
        Ok(())
    }

    /// Load balancers that wrote logs at the same time. Other files are earlier parts of their logs.
    pub fn balancers(&self) -> usize {
        let at_once = |(from, to): &(i64, i64)| {
            let middle = from + (to - from) / 2;
            self.spans
                .iter()
                .filter(|(from, to)| (*from..=*to).contains(&middle))
                .count()
        };
        // Services write logs of their own.
        let is_balancer = !self.system.is_empty();
        self.spans
            .iter()
            .map(at_once)
            .max()
            .filter(|_| is_balancer)
            .unwrap_or(1)
    }

    /// Shows the requests of the chosen backend in the order in which they reached servers.
    fn each(&mut self, mut each: impl FnMut(Visit) -> Result<(), String>) -> Result<(), String> {
        let Self {
            visits,
            places,
            has_servers,
            backend,
            ..
        } = self;
        visits.each(|mut visit| {
            let place = &places.all[visit.server as usize];
            if place.backend != *backend {
                return Ok(());
            }
            if !*has_servers {
                visit.server = 0;
            } else if !place.is_server {
                // Who answered without a server was the load balancer.
                visit.end_ns = visit.start_ns;
            }
            each(visit)
        })
    }

    /// Works out slots and work.
    pub fn fleet(mut self, known: Option<Slots>) -> Result<Fleet, String> {
        let is_ours = |place: &&Place| place.backend == self.backend;
        let ours = self.places.all.iter().filter(is_ours);
        let count = ours.clone().map(|place| place.requests).sum::<u64>();
        let servers = ours
            .filter(|place| place.is_server && self.has_servers)
            .count()
            .max(1);
        // Those of a wrong clock are few, and further from most requests than these are from each other.
        let few = (STRAYS_MAX * count as f64) as u64;
        let (mut before, mut from_ns, mut to_ns) = (0, 0, 0);
        // The visits in a row that took the shortest time tell most of how servers work.
        let (mut busiest, mut recent) = (Vec::new(), Vec::new());
        self.each(|visit| {
            from_ns = if before <= few {
                visit.start_ns
            } else {
                from_ns
            };
            to_ns = if before < count - few {
                visit.start_ns
            } else {
                to_ns
            };
            before += 1;
            recent.extend(Some(visit).filter(|visit| visit.end_ns > visit.start_ns));
            if recent.len() == SAMPLE {
                if busiest.is_empty() || span_ns(&recent) < span_ns(&busiest) {
                    std::mem::swap(&mut recent, &mut busiest);
                }
                recent.clear();
            }
            Ok(())
        })?;
        let most_ns = to_ns - from_ns;
        if most_ns == 0 {
            return Err(format!(
                "{}: all requests arrive at once: take a longer part",
                self.name
            ));
        }
        let valid_ns = from_ns.saturating_sub(most_ns)..=to_ns.saturating_add(most_ns);
        let slots = if let Some(Slots::Number(slots)) = known {
            Some(slots)
        } else {
            None
        };
        let visits = if busiest.is_empty() { recent } else { busiest };
        let mut found = work::find(visits, self.resolution_ns, slots);
        // `access` for `logs/access.log.1.gz`.
        let name = self.name.rsplit(['/', '\\']).next().unwrap_or_default();
        let name = name
            .split('.')
            .find(|part| !part.is_empty())
            .unwrap_or_default();
        let mut requests = Requests::of(usable_name(name));
        let (mut work, mut done) = (Servers::new(found.model), Vec::new());
        self.each(|visit| {
            if valid_ns.contains(&visit.start_ns) {
                work.visit(visit, &mut done);
            }
            done.drain(..)
                .try_for_each(|request| requests.add(&request))
        })?;
        work.end(&mut done);
        done.iter().try_for_each(|request| requests.add(request))?;
        if requests.count < count {
            let strays = counted(count - requests.count, "request");
            self.open.push(format!(
                "{strays} far from all others left out: was a clock wrong?"
            ));
        }
        let mut speed = 1.0;
        if let (Some(Slots::Busy(busy)), Some(inside)) = (known, requests.inside()) {
            let slots = inside / servers as f64 / busy;
            if slots < SLOTS_LEAST {
                return Err(format!("--slots {:.0}%: {ELSE_BUSY}", 100.0 * busy));
            }
            // Slots that nobody waited for follow from how busy servers are.
            if !found.is_known {
                ((found.model.slots, speed), found.is_known) = (whole(slots), true);
            } else if found.model.slots != whole(slots).0 {
                self.open.push(format!(
                    "{CAPACITY} = {}: requests waited for these slots; servers that are {:.0} % busy would have {slots:.1}",
                    found.model.slots,
                    100.0 * busy
                ));
            }
        }
        Ok(Fleet {
            logs: self,
            requests,
            servers,
            found,
            speed,
        })
    }
}
