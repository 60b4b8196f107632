//! A policy of a program that uses this crate. `docs/custom-policy.md` is its guide.

use super::prelude::*;
use super::registry::PolicyConfig;

#[derive(Debug)]
pub struct CustomPolicy {
    /// As in scenario files and results.
    pub name: &'static str,
    /// One sentence for `lbsim list policies`.
    pub about: &'static str,
    pub(super) parameters: Box<dyn AnyParameters>,
}

/// Parameters of any type, which can be copied.
pub(super) trait AnyParameters: Parameters {
    fn copy(&self) -> Box<dyn AnyParameters>;
}

impl<P: Parameters + Clone + 'static> AnyParameters for P {
    fn copy(&self) -> Box<dyn AnyParameters> {
        Box::new(self.clone())
    }
}

impl CustomPolicy {
    /// `parameters` are those of a scenario that sets none.
    ///
    /// # Panics
    /// If scenario files cannot use the name, or it is that of a built-in policy or preset.
    pub fn new(
        name: &'static str,
        about: &'static str,
        parameters: impl Parameters + Clone + 'static,
    ) -> Self {
        let is_usable = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
        assert!(
            !name.is_empty() && name.chars().all(is_usable),
            "a policy cannot have the name `{name}`: use lower-case letters, digits and `_`"
        );
        assert!(
            name != "preset" && PolicyConfig::called(name).is_none(),
            "there is a built-in policy `{name}`: give yours another name"
        );
        Self {
            name,
            about,
            parameters: Box::new(parameters),
        }
    }
}

impl Clone for CustomPolicy {
    fn clone(&self) -> Self {
        Self {
            parameters: self.parameters.copy(),
            ..*self
        }
    }
}

impl PartialEq for CustomPolicy {
    fn eq(&self, other: &Self) -> bool {
        format!("{self:?}") == format!("{other:?}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{Scenario, Source};

    settings! {
        pub struct MineConfig {
            "samples" => samples: u32 = 2, count(1..=9);
        }
    }

    impl Parameters for MineConfig {
        fn build(&self, _: &Fleet, _: NodeId, _: &mut Stream) -> SelectionIndex {
            unreachable!("nothing is simulated")
        }
    }

    /// The policies that a scenario has, with their parameters, or its first error.
    fn parse(text: &str, overrides: &[(String, String)]) -> Result<Scenario, String> {
        let custom = &[CustomPolicy::new("mine", "", MineConfig::default())];
        let read = &|_: &str| Err(String::new());
        let source = Source {
            text,
            overrides,
            read,
            metrics: None,
            check: None,
            custom,
        };
        source.parse().map_err(|errors| {
            let fix = errors[0].fix.as_deref().unwrap_or_default();
            format!("{}: {} {fix}", errors[0].key, errors[0].problem)
        })
    }

    #[test]
    fn files_name_it_as_a_built_in_one() {
        let rest = "name = \"x\"\nduration = \"1s\"\nexpect = { \"mine.success_rate\" = \"> 0\" }\n\
                    workload.arrivals.poisson.rate = \"1/s\"\n\
                    [[servers]]\ncount = 4\ncapacity = 1\nbacklog = 0\n\
                    service.constant.mean = \"1ms\"\n";
        for (policy, overridden, expected) in [
            ("\"mine\"", "", "mine samples=2"),
            (
                "[\"mine\", \"random\"]",
                "",
                "mine samples=2, random capacity_gate=false",
            ),
            ("{ mine = { samples = 3 } }", "", "mine samples=3"),
            (
                "{ mine = {}, preset = \"envoy_random\" }",
                "random",
                "random capacity_gate=false",
            ),
            ("\"random\"", "{ mine = { samples = 4 } }", "mine samples=4"),
            (
                "\"nine\"",
                "",
                "policy: unknown choice did you mean \"mine\"?",
            ),
            (
                "{ mine = { sample = 3 } }",
                "",
                "policy.mine.sample: unknown key did you mean `samples`?",
            ),
            (
                "{ mine = { samples = 10 } }",
                "",
                "policy.mine.samples: is out of range ",
            ),
        ] {
            let text = format!("policy = {policy}\n{rest}");
            let overrides = [("policy".to_owned(), overridden.to_owned())];
            let scenario = parse(
                &text,
                if overridden.is_empty() {
                    &[]
                } else {
                    &overrides
                },
            );
            let found = scenario.map(|scenario| {
                assert_eq!(
                    parse(&scenario.to_toml(), &[]).as_ref(),
                    Ok(&scenario),
                    "{policy}"
                );
                let policies = scenario.policies.iter();
                let policies =
                    policies.map(|policy| format!("{} {}", policy.name(), policy.params()));
                policies.collect::<Vec<_>>().join(", ")
            });
            assert_eq!(found.unwrap_or_else(|error| error), expected, "{policy}");
        }
    }
}
