//! Carries out an operation in a YAML file of the file provider.

use super::super::setting::format_text;
use super::{Change, MALFORMED, Operation};
use crate::SourceFile;
use crate::proxy::EditError;
use crate::syntax::yaml::{self, Node};

pub(super) fn apply(file: &SourceFile, operation: &Operation) -> Result<SourceFile, EditError> {
    let apply = |documents: &[Node<'_>]| {
        let http = documents.first().and_then(|root| root.get("http"));
        apply_in(http.ok_or(EditError::NoPlace)?, operation)
    };
    yaml::read(file, apply).map_err(|_| MALFORMED)?
}

fn apply_in(http: Node<'_>, operation: &Operation) -> Result<SourceFile, EditError> {
    let Operation { section, name, .. } = operation;
    let mut definitions = http.entries(section);
    let definition = definitions.find_map(|(key, node)| (key == name).then_some(node));
    match (&operation.change, definition) {
        (Change::Merge(body), Some(definition)) => {
            yaml::merge(definition, &body.to_flow_style(&[]))
        }
        (Change::Merge(body), None) => {
            let body = body.to_flow_style(&[]);
            yaml::merge(http, &format!("{section}: {{{name:?}: {body}}}"))
        }
        (Change::Remove(path), Some(definition)) => yaml::remove(definition, path),
        (
            Change::Attach {
                reference,
                replaced,
            },
            Some(router),
        ) => {
            let reference = format_text(reference);
            let mut items = router.items("middlewares");
            let old = items.find(|item| Some(item.text()) == replaced.as_deref());
            match (old, router.get("middlewares")) {
                (Some(old), _) => yaml::set(old, &reference),
                (None, Some(list)) if list.items("").next().is_some() => {
                    yaml::append_item(list, &reference)
                }
                (None, Some(text)) if !text.is_null() && !text.text().is_empty() => {
                    Err(EditError::Unsafe("the router's middlewares are not a list"))
                }
                _ => yaml::merge(router, &format!("middlewares: [{reference}]")),
            }
        }
        (_, None) => Err(EditError::NoPlace),
    }
}
