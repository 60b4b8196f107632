//! A suspicion: when it ends, the suspected member is declared dead.
//!
//! An accuser whom no other member confirms is probably at fault itself. So a suspicion lasts long at first, and each
//! further accuser shortens it: Lifeguard's dynamic timeout, by the rule of memberlist ([`Rules::suspicion`]).

use crate::config::membership_rules::Rules;

#[derive(Clone, Debug)]
pub struct Suspicion {
    pub node: u32,
    /// [quanta]
    pub ends: u64,
    opened: u64,
    /// Size of the cluster when it was opened.
    members: u32,
    accusers: Vec<u32>,
}

impl Suspicion {
    pub fn new(node: u32, by: u32, members: u32, quantum: u64, rules: &Rules) -> Self {
        let ends = quantum + rules.suspicion(members, 0);
        Self {
            node,
            ends,
            opened: quantum,
            members,
            accusers: vec![by],
        }
    }

    /// Adds an accuser; false if that changes nothing.
    pub fn confirm(&mut self, by: u32, rules: &Rules) -> bool {
        let accusers = self.accusers.len() as u32;
        let is_news = accusers <= rules.confirmations(self.members) && !self.accusers.contains(&by);
        if is_news {
            self.accusers.push(by);
            self.ends = self.opened + rules.suspicion(self.members, accusers);
        }
        is_news
    }
}
