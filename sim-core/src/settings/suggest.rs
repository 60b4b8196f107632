//! "Did you mean" suggestions for misspelled words.

use std::collections::BTreeSet;

use crate::util::format::unique;

/// Maximum number of names in one hint.
const MAX_SUGGESTIONS: usize = 3;
/// Minimum length in bytes for a word to match as a substring of a known word.
const MIN_SUBSTRING_BYTES: usize = 4;
/// A longer word is cut to this many characters, which bounds the cost of its edit distances.
const MAX_COMPARED_CHARS: usize = 64;

/// Returns `word` as lbsim spells its names: in lowercase, with underscores, and with `balancer` for `node`.
/// The specification calls a load balancer a node, so its readers try that word.
pub fn normalize(word: &str) -> String {
    let word = word.to_lowercase().replace(['-', ' '], "_");
    word.replace("node", "balancer")
}

/// Returns the words of a dotted `path` without a final `s`, and without list indices.
pub fn split_words(path: &str) -> BTreeSet<&str> {
    let mut words = BTreeSet::new();
    for word in path.split(['.', '_']) {
        let is_index = word == "N" || word.parse::<u32>().is_ok();
        if !is_index {
            words.insert(word.strip_suffix('s').unwrap_or(word));
        }
    }
    words
}

/// Returns the entry of `names` that `word` most likely means.
///
/// That is the entry with the smallest edit distance, if the distance is 1 or at most a third of
/// the longer word. Otherwise it is the shortest entry that contains `word`. Ties go to the first
/// entry.
pub fn nearest<'k>(word: &str, names: &[&'k str]) -> Option<&'k str> {
    let start: String = word.chars().take(MAX_COMPARED_CHARS).collect();
    let word = normalize(&start);

    let closest = names
        .iter()
        .map(|candidate| (strsim::osa_distance(&word, candidate), *candidate))
        .filter(|(distance, candidate)| {
            let longer = word.chars().count().max(candidate.chars().count());
            *distance <= (longer / 3).max(1)
        })
        .min_by_key(|(distance, _)| *distance);
    if let Some((_, name)) = closest {
        return Some(name);
    }

    if word.len() < MIN_SUBSTRING_BYTES {
        return None;
    }
    names
        .iter()
        .copied()
        .filter(|name| name.contains(&word))
        .min_by_key(|name| name.len())
}

/// Formats a "did you mean" hint for the [`nearest`] entry of `names`, if there is one.
pub fn did_you_mean(word: &str, names: &[&str]) -> Option<String> {
    nearest(word, names).map(|suggestion| format!("did you mean `{suggestion}`?"))
}

/// Formats a "did you mean" hint with up to [`MAX_SUGGESTIONS`] entries of `names`: the [`nearest`]
/// one, then those that contain `word`. Use it if `names` is too long to print.
pub(crate) fn did_you_mean_any(word: &str, names: &[&str]) -> Option<String> {
    let word = normalize(word);
    let containing = names
        .iter()
        .copied()
        .filter(|name| !word.is_empty() && name.contains(&word));
    let suggestions = unique(nearest(&word, names).into_iter().chain(containing));
    did_you_mean_one_of(&suggestions)
}

/// Formats a "did you mean" hint with the first [`MAX_SUGGESTIONS`] of `suggestions`, if there are any.
pub fn did_you_mean_one_of(suggestions: &[impl AsRef<str>]) -> Option<String> {
    let quoted: Vec<String> = suggestions
        .iter()
        .take(MAX_SUGGESTIONS)
        .map(|name| format!("`{}`", name.as_ref()))
        .collect();
    Some(match quoted.split_last()? {
        (only, []) => format!("did you mean {only}?"),
        (last, others) => format!("did you mean {} or {last}?", others.join(", ")),
    })
}

/// Returns whether a word of `text` starts with `word`. So `eject` finds `ejection`, but not `reject`.
pub fn mentions(text: &str, word: &str) -> bool {
    let text = text.to_lowercase();
    let word = word.to_lowercase();
    text.match_indices(&word)
        .any(|(start, _)| !text[..start].ends_with(char::is_alphanumeric))
}

#[cfg(test)]
mod tests {
    use crate::settings::suggest::*;

    #[test]
    fn suggests_several_names_that_contain_the_word() {
        let names = ["random", "finagle_p2c", "traefik_p2c"];
        let hint = |word| did_you_mean_any(word, &names);
        let both = "did you mean `finagle_p2c` or `traefik_p2c`?";
        assert_eq!(hint("P2C").as_deref(), Some(both));
        assert_eq!(hint("randon").as_deref(), Some("did you mean `random`?"));
        assert_eq!((hint("weather"), hint("")), (None, None));
    }

    #[test]
    fn the_word_node_leads_to_the_name_with_balancer() {
        let names = [
            "balancers",
            "balancer_crash",
            "balancer_leave",
            "crash",
            "zones",
        ];
        assert_eq!(nearest("nodes", &names), Some("balancers"));
        assert_eq!(nearest("node_crash", &names), Some("balancer_crash"));
    }

    #[test]
    fn suggests_for_typos_but_not_for_unrelated_words() {
        let names = ["capacity", "count", "backlog", "service"];
        assert_eq!(nearest("capacty", &names), Some("capacity"));
        assert_eq!(nearest("Backlog", &names), Some("backlog"));
        assert_eq!(nearest("cuont", &names), Some("count"));
        assert_eq!(nearest("weather", &names), None);
        assert_eq!(nearest("", &names), None);
        let names = ["haproxy_leastconn", "nginx_least_conn", "peak_ewma"];
        assert_eq!(nearest("leastconn", &names), Some("haproxy_leastconn"));
        assert_eq!(nearest("pea", &names), None);
    }
}
