//! Tests of [`LazyMinHeap`].

use super::*;
use crate::util::rng::{Purpose, RngExt, stream};

/// Returns a heap in which server `i` has `keys[i]` and ties go to the lowest ID.
fn heap_with(keys: &[u32]) -> LazyMinHeap {
    let mut heap = LazyMinHeap::new(vec![0; keys.len()]);
    heap.refill(all_eligible(keys));
    heap
}

fn all_eligible(keys: &[u32]) -> impl Fn(ServerId) -> Option<u32> {
    |server| Some(keys[server])
}

#[test]
fn a_key_that_rises_is_corrected_only_at_the_top() {
    let mut heap = heap_with(&[10, 20, 30]);
    heap.offer(ServerId(0), 25);
    heap.offer(ServerId(2), 99);
    assert_eq!((heap.entries.len(), &heap.keys[..]), (3, &[10, 20, 30][..]));

    assert_eq!(
        heap.find_min(None, all_eligible(&[25, 20, 99])),
        Some(ServerId(1))
    );
    assert_eq!(heap.keys, [25, 20, 30], "server 2 has not reached the top");
}

#[test]
fn a_key_that_falls_invalidates_the_previous_entry() {
    let mut heap = heap_with(&[10, 20]);
    heap.offer(ServerId(1), 5);
    assert_eq!(heap.entries.len(), 3);
    assert_eq!(
        heap.find_min(None, all_eligible(&[10, 5])),
        Some(ServerId(1))
    );

    assert_eq!(
        heap.find_min(None, all_eligible(&[40, 30])),
        Some(ServerId(1))
    );
    assert_eq!(heap.entries.len(), 2, "the entry with key 20 was dropped");
}

#[test]
fn an_ineligible_server_leaves_until_it_is_offered_again() {
    let keys = [10, 20];
    let mut heap = heap_with(&keys);
    assert_eq!(
        heap.find_min(None, |server| (server == ServerId(1)).then_some(20)),
        Some(ServerId(1))
    );
    assert_eq!(heap.find_min(None, all_eligible(&keys)), Some(ServerId(1)));
    heap.offer(ServerId(0), 10);
    assert_eq!(heap.find_min(None, all_eligible(&keys)), Some(ServerId(0)));
    assert_eq!(heap.find_min(None, |_| None), None);
}

#[test]
fn an_excluded_server_is_skipped_once() {
    let keys = [10, 20];
    let mut heap = heap_with(&keys);
    assert_eq!(
        heap.find_min(Some(ServerId(0)), all_eligible(&keys)),
        Some(ServerId(1))
    );
    assert_eq!(heap.find_min(None, all_eligible(&keys)), Some(ServerId(0)));
}

#[test]
fn tied_servers_take_turns_as_their_ranks_advance() {
    let keys = [7, 7, 7, 8];
    let mut heap = heap_with(&keys);
    let select = |_| {
        let server = heap
            .find_min(None, all_eligible(&keys))
            .expect("all are eligible");
        heap.advance_rank(server, 1);
        server.0
    };
    assert_eq!((0..6).map(select).collect::<Vec<_>>(), [0, 1, 2, 0, 1, 2]);
}

#[test]
fn the_heap_is_refilled_at_two_entries_per_server() {
    let mut heap = heap_with(&[100, 100, 100]);
    for key in [99, 98, 97] {
        heap.offer(ServerId(0), key);
    }
    assert_eq!(heap.entries.len(), 6);
    heap.offer(ServerId(0), 96);
    assert_eq!(
        heap.find_min(None, all_eligible(&[96, 100, 100])),
        Some(ServerId(0))
    );
    assert_eq!(heap.entries.len(), 3);
}

#[test]
fn only_the_lowest_keys_have_entries() {
    let mut keys: Vec<u32> = (100..260).collect();
    let mut heap = heap_with(&keys);
    assert_eq!((heap.entries.len(), heap.limit), (19, 119));
    heap.offer(ServerId(150), 119);
    assert_eq!(heap.entries.len(), 19);
    heap.offer(ServerId(150), 118);
    assert_eq!(heap.entries.len(), 20);

    keys[..19].fill(300);
    assert_eq!(
        heap.find_min(Some(ServerId(19)), all_eligible(&keys)),
        Some(ServerId(20))
    );
}

/// Uses few distinct keys, so that ties and keys that return to an earlier value are common.
#[test]
fn random_operations_agree_with_a_linear_scan() {
    const SERVERS: u32 = 30;
    let mut rng = stream(1, 0, Purpose::Policy, 0);
    let mut heap = LazyMinHeap::new(vec![0; SERVERS as usize]);
    let mut keys = [None; SERVERS as usize];

    for step in 0..20_000 {
        let server = ServerId(rng.random_range(0..SERVERS));
        if rng.random_bool(0.8) {
            let key = rng.random_bool(0.8).then(|| rng.random_range(0..6));
            keys[server] = key;
            if let Some(key) = key {
                heap.offer(server, key);
            }
        } else {
            let exclude = rng.random_bool(0.3).then_some(server);
            let order = |id: ServerId| Some((keys[id]?, heap.ranks[id], id));
            let expected = (0..SERVERS)
                .map(ServerId)
                .filter(|&id| Some(id) != exclude)
                .filter_map(order)
                .min();
            let selected = heap.find_min(exclude, |id| keys[id]);
            assert_eq!(selected, expected.map(|(_, _, id)| id), "step {step}");
            if let Some(id) = selected {
                heap.advance_rank(id, rng.random_range(1..9));
            }
        }

        assert!(heap.entries.len() <= MAX_ENTRIES_PER_SERVER * SERVERS as usize);
        assert!(heap.entries.iter().all(|entry| entry.0.key() < heap.limit));
        for (id, key) in (0..).map(ServerId).zip(keys) {
            if let Some(key) = key
                && key < heap.limit
            {
                let live = Entry::new(heap.keys[id], heap.ranks[id], id);
                let is_stored = heap.entries.iter().any(|entry| entry.0 == live);
                assert!(is_stored && live.key() <= key, "step {step}");
            }
        }
    }
}
