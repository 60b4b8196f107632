//! Chooses the colors of lines and bars. A policy gets the same color as in the notebooks and in
//! the animation.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde::Deserialize;
use sim_core::util::format::unique;

/// The `stroke-dasharray` patterns that tell apart lines of the same color, such as one policy with
/// different parameters.
pub const DASHES: [&str; 4] = ["none", "7 4", "2 3", "10 3 2 3"];
/// The number of shades that have a contrast ratio below 4 on a white background.
const PALE_SHADES: usize = 3;

/// The contents of `colors.toml`, which explains the fields.
#[derive(Deserialize)]
struct Palette {
    spare: Vec<String>,
    shades: Vec<String>,
    named: BTreeMap<String, String>,
}

static PALETTE: LazyLock<Palette> =
    LazyLock::new(|| toml::from_str(include_str!("colors.toml")).expect("colors.toml is valid"));

/// How a line is drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stroke {
    /// A CSS color.
    pub color: &'static str,
    /// The dash pattern, as a value of the SVG attribute `stroke-dasharray`.
    pub dashes: &'static str,
}

impl Stroke {
    /// The stroke of a reference line, such as the lowest latency that any policy can reach.
    pub const REFERENCE: Self = Self {
        color: "#777777",
        dashes: "3 3",
    };

    /// The stroke of the line that marks an SLO limit.
    pub const LIMIT: Self = Self {
        dashes: "10 4",
        ..Self::REFERENCE
    };

    /// The stroke of a line that belongs to no single policy, such as the request rate.
    pub const NEUTRAL: Self = Self::solid("#1d1e20");

    /// Returns a solid stroke.
    pub const fn solid(color: &'static str) -> Self {
        Self {
            color,
            dashes: DASHES[0],
        }
    }
}

/// Returns the stroke for the value at `index` on a numeric axis with `count` ascending values.
/// Higher values get darker shades. Text in the palest shades is hard to read, so only an axis with
/// many values uses them.
pub fn shade(index: usize, count: usize) -> Stroke {
    let shades = &PALETTE.shades;
    let first = PALE_SHADES.min(shades.len().saturating_sub(count));
    let steps = shades.len() - 1 - first;
    Stroke::solid(&shades[first + index * steps / (count - 1).max(1)])
}

/// Returns the stroke for each of `names`. Names that differ only in their parameters, such as
/// `adaptive` and `adaptive(a=1)`, get the same color but different dashes.
pub fn strokes<'n>(names: &[&'n str]) -> BTreeMap<&'n str, Stroke> {
    let Palette { spare, named, .. } = &*PALETTE;
    let kind = |name: &&'n str| name.split('(').next().unwrap_or(name);
    let unnamed = unique(
        names
            .iter()
            .map(kind)
            .filter(|kind| !named.contains_key(*kind)),
    );
    let mut strokes = BTreeMap::<_, Stroke>::new();
    for name in names {
        let color = match unnamed.iter().position(|other| *other == kind(name)) {
            Some(index) => &spare[index % spare.len()],
            None => &named[kind(name)],
        };
        let uses = strokes
            .values()
            .filter(|other| other.color == color)
            .count();
        strokes.insert(
            *name,
            Stroke {
                color,
                dashes: DASHES[uses % DASHES.len()],
            },
        );
    }
    strokes
}

#[cfg(test)]
mod tests {
    use sim_core::config::PolicyConfig;

    use super::*;

    #[test]
    fn a_variant_has_the_color_of_its_policy_and_other_dashes() {
        let all = strokes(&["mine", "adaptive", "adaptive(a=1)"]);
        assert_eq!(all["adaptive"], strokes(&["adaptive"])["adaptive"]);
        assert_eq!(all["adaptive"].color, all["adaptive(a=1)"].color);
        assert_eq!(unique(all.values()).len(), 3);
    }

    #[test]
    fn the_animations_have_the_same_colors() {
        let script = include_str!("../html/player/data.js");
        let styles = include_str!("../html/player/animation.css");
        let readme = include_str!("../../../../docs/figures/herding.svg");
        for (policy, color) in PALETTE
            .named
            .iter()
            .filter(|(name, _)| PolicyConfig::named(name).is_some())
        {
            let hue = &script
                .split_once(&format!("['{policy}', '"))
                .expect(policy)
                .1[..1];
            // Prettier writes colors in lowercase.
            assert!(
                styles.contains(&format!("--{hue}: light-dark({color},").to_lowercase()),
                "{policy}"
            );
            assert!(
                !readme.contains(policy) || readme.contains(&format!(".{hue}{{color:{color}}}")),
                "{policy}"
            );
        }
    }
}
