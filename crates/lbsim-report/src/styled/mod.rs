//! Text whose parts have a meaning, and how a terminal and a page show that meaning.

pub(crate) mod markup;
pub mod style;
pub mod text;
