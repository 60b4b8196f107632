//! Servers handle the attempts that arrive in this tick, and complete others.
//!
//! Every server handles its attempts in the order of time, node and number: the same for any number of shards and threads.

use super::state::{Run, Shard, Shards, Tick};
use crate::messages::Responses;
use crate::server::Servers;

pub fn run(tick: &mut Tick<'_>) {
    let Run { setup, clock, workers, .. } = &mut *tick.run;
    tick.shards.for_each(clock.parallel, &|shard, Shard { servers, responses, .. }| {
        responses.open(&setup.ticks, clock.tick);
        let inbox = &mut servers.inbox;
        inbox.clear();
        let sent = workers.iter().map(|worker| &worker.outbox.by_shard[shard]);
        for sent in sent.flat_map(|sent| sent.slices(clock.tick)) {
            inbox.extend_from_slice(sent);
        }
        if !clock.links.are_whole() {
            inbox.retain(|sent| {
                let is_cut = clock.links.cut_to_server(sent.node, sent.server);
                servers.cut_off += u64::from(is_cut && sent.is_attempt());
                !is_cut
            });
        }
        servers.serve(setup, clock.tick, responses);
    });
    if tick.shards.servers.iter().any(Servers::has_breakdowns) {
        clock.call_control(clock.now_ns());
    }
}

/// The next tick in which a server acts by itself, or something arrives from one.
pub fn next_due(tick: &Tick<'_>) -> u64 {
    let Shards { servers, responses, .. } = &tick.shards;
    let served = servers.iter().filter_map(Servers::next_due);
    served.chain(responses.iter().filter_map(Responses::next_due)).min().unwrap_or(u64::MAX)
}
