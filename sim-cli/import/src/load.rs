//! What people know of their load where no file says it: how many requests come, and how busy the servers are.

use std::str::FromStr;

use sim_core::base::text::{counted, rounded};
use sim_core::document::tables::{at, set};
use sim_core::document::units::{RawRate, parse_rate};
use toml::{Table, Value};

use crate::{BUSY, CAPACITY, Imported, Known, RATE, SERVICE, Slots, groups, servers_of};

/// What a server is taken to work on a request [s].
const WORK_S: f64 = 0.05;

/// Requests a second, of all clients together.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Rate(pub f64);

impl FromStr for Rate {
    type Err = String;

    /// `1200/s`, `50000/min` or `1200`
    fn from_str(text: &str) -> Result<Self, String> {
        match parse_rate(text).or_else(|_| parse_rate(&format!("{text}/s"))) {
            Ok(RawRate::PerSecond(rate)) => Ok(Self(rate)),
            _ => Err("write how many requests come: 1200/s, or 50000/min".to_owned()),
        }
    }
}

/// A server that fits what is known of the load.
#[derive(Clone, Copy, Debug)]
pub struct Fitted {
    slots: f64,
    work_s: f64,
}

impl Imported {
    pub(crate) fn set_rate(&mut self, Rate(rate): Rate) {
        let rate = format!("{rate:.4}");
        let rate = rate.trim_end_matches('0').trim_end_matches('.');
        set(&mut self.settings, RATE, &format!("'{rate}/s'"));
        self.guessed.retain(|(key, _)| *key != RATE);
    }

    /// Makes the guesses of slots and of the work on a request fit a rate, and how busy servers are. `target`: what an autoscaler
    /// keeps them at.
    pub(crate) fn fit(&mut self, Rate(rate): Rate, known: &Known, target: Option<Slots>) {
        // Backups get no requests.
        let in_use = groups(&mut self.settings).filter(|group| !group.contains_key("priority"));
        let size = |group: &Table| {
            let slots = group
                .get("capacity")
                .and_then(Value::as_integer)
                .unwrap_or(1);
            (servers_of(group) as f64, slots as f64)
        };
        let in_use: Vec<(f64, f64)> = in_use.map(|group| size(group)).collect();
        let servers = in_use.iter().map(|(count, _)| count).sum::<f64>().max(1.0);
        let most = in_use
            .iter()
            .map(|(_, slots)| *slots)
            .reduce(f64::min)
            .unwrap_or(1.0);
        let (busy, is_stated) = match (known.slots, target) {
            (Some(Slots::Busy(busy)), _) => (busy, true),
            (_, Some(Slots::Busy(busy))) => (busy.min(BUSY), false),
            _ => (BUSY, false),
        };
        let slots = match known.slots {
            Some(Slots::Number(slots)) => f64::from(slots),
            _ => (rate * WORK_S / servers / busy).round().clamp(1.0, most),
        };
        // Only who says that few requests keep servers busy makes them slow.
        let work_s = (busy * slots * servers / rate).min(if is_stated { f64::MAX } else { WORK_S });
        let Fitted { slots, work_s } = *self
            .fitted
            .insert(known.fitted.unwrap_or(Fitted { slots, work_s }));
        let work_us = (work_s * 1e6).round().max(1.0);
        for group in groups(&mut self.settings) {
            group.insert("capacity".to_owned(), (slots as i64).into());
            set(group, "service.exponential.mean", &format!("'{work_us}us'"));
        }
        self.guessed
            .retain(|(key, _)| !is_stated || *key != CAPACITY);
        self.found.push(format!(
            "{rate:.0} requests/s keep servers {:.0} % busy if each has {} and works {} on a request",
            100.0 * rate * work_s / servers / slots,
            counted(slots as u64, "slot"),
            rounded(work_s * 1e9)
        ));
    }

    /// The rate, if it is known and the work on a request is not.
    pub(crate) fn rate_without_work(&self) -> Option<Rate> {
        let rate = at(&self.settings, RATE)?.as_str()?.parse().ok();
        rate.filter(|_| self.is_guess(SERVICE) && !self.is_guess(RATE))
    }

    /// Whether somebody should be asked how many requests come, and how busy the servers are.
    pub fn lacks(&self) -> [bool; 2] {
        [RATE, CAPACITY].map(|key| self.is_guess(key))
    }
}
