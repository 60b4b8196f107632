//! Generates the pages in `docs/reference`, and fails if one is out of date.

mod pages;
mod schema;

use crate::support::reference_page::{assert_file, assert_page};

/// Declares one test per page. Each name is a file in `docs/reference` and a function in [`pages`].
macro_rules! pages {
    ($($name:ident),+) => {
        mod is_up_to_date {
            $(#[test]
            fn $name() {
                super::assert_page(concat!("docs/reference/", stringify!($name), ".md"), &super::pages::$name());
            })+

            #[test]
            fn scenario_schema() {
                super::assert_file("docs/reference/scenario.schema.json", &super::schema::text());
            }
        }
    };
}
pages!(
    cli, examples, faults, metrics, notes, policies, registries, scenario, sweep
);
