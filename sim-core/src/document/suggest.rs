//! "Did you mean": the known word nearest to an unknown one.

/// Shortest part of a known word that stands for all of it [bytes].
const PART_MIN: usize = 4;

/// The word of `known` nearest to `word`, if the edit distance is at most a third of the longer word (at least 1); else
/// the shortest one that contains `word`. The first of equally good words wins.
pub fn nearest<'k>(word: &str, known: &[&'k str]) -> Option<&'k str> {
    let word: String = word
        .chars()
        .take(64)
        .collect::<String>()
        .to_lowercase()
        .replace('-', "_");
    let near = known
        .iter()
        .map(|candidate| (strsim::osa_distance(&word, candidate), *candidate))
        .filter(|(distance, candidate)| {
            let longer = word.chars().count().max(candidate.chars().count());
            *distance <= (longer / 3).max(1)
        })
        .min_by_key(|(distance, _)| *distance)
        .map(|(_, candidate)| candidate);
    let has_part = |known: &&&str| word.len() >= PART_MIN && known.contains(&word);
    near.or_else(|| {
        known
            .iter()
            .filter(has_part)
            .min_by_key(|known| known.len())
            .copied()
    })
}

/// The question for the nearest value, if there is one.
pub fn did_you_mean(word: &str, known: &[&str]) -> Option<String> {
    nearest(word, known).map(|meant| format!("did you mean \"{meant}\"?"))
}

#[cfg(test)]
mod tests {
    use crate::document::suggest::*;

    #[test]
    fn typos_are_recognised_and_other_words_are_not() {
        let known = ["capacity", "count", "backlog", "service"];
        assert_eq!(nearest("capacty", &known), Some("capacity"));
        assert_eq!(nearest("Backlog", &known), Some("backlog"));
        assert_eq!(nearest("cuont", &known), Some("count"));
        assert_eq!(nearest("weather", &known), None);
        assert_eq!(nearest("", &known), None);
        let known = ["haproxy_leastconn", "nginx_least_conn", "peak_ewma"];
        assert_eq!(nearest("leastconn", &known), Some("haproxy_leastconn"));
        assert_eq!(nearest("pea", &known), None);
    }
}
