//! The work of attempts, where load balancers state it: it depends on the kind of the request, and on its connection.

use super::Setup;
use crate::base::ids::ServerId;
use crate::base::rng::mix;
use crate::base::time::Nanos;
use crate::config::Scenario;
use crate::config::requests::ALL_PPM;
use crate::model::distribution::ServiceSampler;

/// A kind of requests. The last one is that of the usual requests.
#[derive(Clone, Debug)]
pub struct KindSetup {
    /// The shares of this kind and of those before it.
    shares_ppm: u32,
    /// Likewise of clients in closed loops.
    pub clients_end: u32,
    pub think: Option<ServiceSampler>,
    /// `None`: that of the servers.
    pub service: Option<ServiceSampler>,
}

pub fn kinds(scenario: &Scenario) -> Vec<KindSetup> {
    let (mut shares_ppm, mut clients_end) = (0, 0_u32);
    let kinds = scenario
        .closed_loops()
        .enumerate()
        .map(|(number, closed_loop)| {
            let kind = scenario.requests.get(number);
            shares_ppm = kind.map_or(ALL_PPM, |kind| shares_ppm + kind.share_ppm);
            clients_end = clients_end.saturating_add(closed_loop.map_or(0, |own| own.clients));
            let think = closed_loop.map(|own| own.think.sampler());
            let service = kind.and_then(|kind| Some(kind.service.as_ref()?.sampler()));
            KindSetup {
                shares_ppm,
                clients_end,
                think,
                service,
            }
        });
    kinds.collect()
}

/// The kind of a request that may be of any.
pub fn drawn(kinds: &[KindSetup], demand: u64) -> usize {
    let drawn = (mix(demand.rotate_left(32)) % u64::from(ALL_PPM)) as u32;
    kinds.partition_point(|kind| kind.shares_ppm <= drawn)
}

impl Setup {
    pub fn has_handshakes(&self) -> bool {
        self.groups.iter().any(|group| group.handshake_ns > 0)
    }

    /// The kind of a request with these demand bits: an index into `kinds`.
    pub fn kind_of(&self, demand: u64, client: Option<u32>) -> usize {
        self.kind_of_client(client)
            .unwrap_or_else(|| match self.parts.kinds.len() {
                0 => drawn(&self.kinds, demand),
                usual => self.parts.kind(demand).unwrap_or(usual),
            })
    }

    /// Of a client that sends only one kind.
    pub(super) fn kind_of_client(&self, client: Option<u32>) -> Option<usize> {
        let kinds = &self.kinds;
        let own = client.map(|client| kinds.partition_point(|kind| kind.clients_end <= client));
        own.filter(|own| own + 1 < kinds.len())
    }

    /// What a server is told of an attempt of a request with these demand bits and this client. `earlier`: its attempts before.
    /// `opens`: this one opens its connection.
    #[inline]
    pub fn sent_demand(
        &self,
        (bits, client): (u64, Option<u32>),
        earlier: usize,
        server: ServerId,
        opens: bool,
    ) -> u64 {
        let demand = self.attempt_demand(bits, earlier);
        if self.nodes_state_work {
            self.work_ns(self.kind_of(bits, client), demand, server, opens)
        } else {
            demand
        }
    }

    /// Service time at speed 1 [ns].
    #[cold]
    fn work_ns(&self, kind: usize, demand: u64, server: ServerId, opens: bool) -> Nanos {
        let group = &self.groups[self.group_of(server)];
        let service = self.kinds[kind].service.as_ref().unwrap_or(&group.service);
        let is_stated = self.workload.states_service();
        let own_ns = if is_stated {
            demand
        } else {
            service.sample_ns(demand) as Nanos
        };
        own_ns.saturating_add(if opens { group.handshake_ns } else { 0 })
    }
}
