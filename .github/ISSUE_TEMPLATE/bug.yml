name: Bug report
description: A wrong result, a crash or an unclear message.
body:
  - type: markdown
    attributes:
      value: >-
        lbsim is deterministic. With your scenario, seed and version, we see exactly what you saw.
        Remove passwords, tokens and internal host names before you paste a file.
  - type: input
    id: version
    attributes:
      label: Version
      description: The output of `lbsim --version`.
    validations:
      required: true
  - type: input
    id: command
    attributes:
      label: Command
      placeholder: lbsim run fleet.toml --set balancers.count=8
    validations:
      required: true
  - type: textarea
    id: scenario
    attributes:
      label: Scenario
      description: The scenario file, or the name of an example.
      render: toml
    validations:
      required: true
  - type: input
    id: seed
    attributes:
      label: Seed
      description: The value of `--seed`, or of `seed` in the scenario. The default is 1.
      value: "1"
    validations:
      required: true
  - type: textarea
    id: result
    attributes:
      label: What happened, and what did you expect?
    validations:
      required: true
