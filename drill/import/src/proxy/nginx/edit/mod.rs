//! Applies an [`Edit`] to the files of an NGINX configuration.

mod layout;
mod routes;
mod upstream;

use super::pool::Pools;
use super::route::named;
use super::tree::Tree;
use crate::SourceFile;
use crate::proxy::{Action, Edit, EditError, Place, Upstream};
use crate::syntax::nginx;
use crate::syntax::statement::Statement;

const MALFORMED: EditError = EditError::Unsafe("the edited file would be malformed");

/// Applies `edit`, and returns the files that it has changed.
pub fn edit(
    files: &[SourceFile],
    upstream: &Upstream,
    edit: &Edit,
) -> Result<Vec<SourceFile>, EditError> {
    let mut edited = match (edit.place, &edit.action) {
        (Place::Routes, Action::Set(text)) => {
            routes::edit(files, upstream, &parse_statement(text)?)?
        }
        (Place::Backend | Place::Servers, Action::Set(text)) => {
            let tree = load(files)?;
            let pools = Pools::new(&tree.statements).map_err(|_| MALFORMED)?;
            let pool = pools.find(upstream).ok_or(EditError::NoPlace)?;
            let changes = match edit.place {
                Place::Servers => upstream::edit_servers(&tree, &pools, pool, text)?,
                _ => upstream::edit_block(&tree, &pools, pool, &parse_statement(text)?)?,
            };
            changes.apply(files)
        }
        _ => return Err(EditError::NoPlace),
    };
    edited.retain(|file| !files.contains(file));
    Ok(edited)
}

fn load(files: &[SourceFile]) -> Result<Tree, EditError> {
    super::load_one(files).ok_or(MALFORMED)
}

/// Parses the text of an edit, which is one statement.
fn parse_statement(text: &str) -> Result<Statement, EditError> {
    let text = format!("{};", text.trim().trim_end_matches(';'));
    let statements = nginx::parse(&SourceFile::new("edit", &text), 0..text.len());
    let [statement] =
        <[_; 1]>::try_from(statements.map_err(|_| MALFORMED)?).map_err(|_| MALFORMED)?;
    Ok(statement)
}

/// Fails if `statements` include a file that is missing. It could have the same directive, and
/// NGINX rejects duplicates.
fn check_complete(tree: &Tree, statements: &[Statement]) -> Result<(), EditError> {
    let is_missing = |it: &Statement| {
        tree.missing
            .iter()
            .any(|missing| missing.location == it.location())
    };
    if named(statements, "include").any(is_missing) {
        return Err(EditError::Unsafe(
            "the block includes a file that is missing",
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
