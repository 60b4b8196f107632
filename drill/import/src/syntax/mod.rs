//! The syntax tree of each configuration format. The import, the edits and `lbsim-drill verify` all read
//! files through these trees.
//!
//! A tree is lossless because every node refers to its bytes in the [`SourceFile`]. An edit is a
//! list of [`Splice`] values, so comments, quotes and layout outside the edited bytes are unchanged.
//!
//! [`SourceFile`]: crate::SourceFile
//! [`Splice`]: crate::Splice

pub mod nginx;

pub mod caddy;
pub mod haproxy;

pub mod statement;

pub mod yaml;
