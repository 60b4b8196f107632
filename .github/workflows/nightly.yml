# Runs the checks that take too long for every push. Each job has some steps of `cargo xtask campaign`,
# except for `advisories`, which checks the RustSec advisories with `cargo deny`. Its download is untested.
name: nightly
on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  campaign:
    strategy:
      fail-fast: false
      matrix:
        steps: [advisories, engine, commands, generated, notebooks, campaign --except engine commands generated notebooks]
    runs-on: ubuntu-latest
    # The same image as in ci.yml, for the same version of HAProxy.
    container:
      image: rust:1.100-bookworm
      # The steps `traffic`, `slurm`, `parallel` and `dask` create namespaces.
      options: --privileged
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # `cargo xtask` does not install these, because some of them start daemons.
      - run: >
          apt-get update && apt-get install -y --no-install-recommends
          iproute2 munge openssh-client openssh-server parallel procps python3-venv
          slurm-client slurmctld slurmd tcpdump valgrind
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: cargo xtask ${{ matrix.steps }}
