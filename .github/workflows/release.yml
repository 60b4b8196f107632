# A tag such as v0.1.0 publishes lbsim for Linux, macOS and Windows: a release here, wheels on PyPI, an image on ghcr.io, the
# site on GitHub Pages.
# CONTRIBUTING.md lists what the first release needs. `cargo xtask release` tries the steps, and publishes nothing.
#
# The jobs that compile can only read the repository, because the build script of any dependency gets the rights
# of its job. The jobs that publish only upload artifacts. No job uses a cache, which another workflow could change.
name: release
on:
  push:
    tags: ["v*"]
permissions:
  contents: read
jobs:
  tag:
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup default 1.100
      - run: bash xtask/check_tag.sh "$GITHUB_REF_NAME"
  build:
    needs: tag
    strategy:
      matrix:
        include:
          - { os: ubuntu-latest, target: x86_64-unknown-linux-musl }
          - { os: ubuntu-24.04-arm, target: aarch64-unknown-linux-musl }
          - { os: macos-latest, target: aarch64-apple-darwin }
          - { os: macos-latest, target: x86_64-apple-darwin, cross: true }
          - { os: windows-latest, target: x86_64-pc-windows-msvc }
    runs-on: ${{ matrix.os }}
    env:
      CARGO_BUILD_TARGET: ${{ matrix.target }}
      LBSIM_COMMIT: ${{ github.sha }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: astral-sh/setup-uv@v10.4.2
        with:
          enable-cache: false
      - run: rustup default 1.100
      - run: rustup target add ${{ matrix.target }}
      # The allocator of the static program is written in C.
      - if: ${{ endsWith(matrix.target, '-musl') }}
        run: sudo apt-get update && sudo apt-get install -y musl-tools
      # xtask itself must run on the runner. Only the wheel is built for `CARGO_BUILD_TARGET`.
      - run: cargo run --quiet --release --bin xtask --target host-tuple -- wheel
      # `publish` waits for all these jobs, so a program that does not start stops the release.
      - name: Start the program
        if: ${{ !matrix.cross }}
        run: target/${{ matrix.target }}/dist/lbsim run cluster
        shell: bash
      - uses: actions/upload-artifact@v7
        with:
          name: program-${{ matrix.target }}
          if-no-files-found: error
          path: |
            target/wheels/*.whl
            target/${{ matrix.target }}/dist/lbsim
            target/${{ matrix.target }}/dist/lbsim.exe
  package:
    needs: build
    runs-on: ubuntu-latest
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: astral-sh/setup-uv@v10.4.2
        with:
          enable-cache: false
      - run: rustup default 1.100
      - uses: actions/download-artifact@v8
        with:
          pattern: program-*
          merge-multiple: true
          path: target
      - run: cargo xtask release
      - uses: actions/upload-artifact@v7
        with:
          name: release
          if-no-files-found: error
          path: |
            target/publish
            target/wheels
  # The repository has to publish its pages from this workflow: Settings, Pages, Source.
  site:
    needs: tag
    runs-on: ubuntu-latest
    permissions:
      contents: read
      pages: read
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup default 1.100
      - id: pages
        uses: actions/configure-pages@v6
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: cargo xtask site
        env:
          LBSIM_SITE: ${{ steps.pages.outputs.base_url }}
      - uses: actions/upload-pages-artifact@v5
        with:
          path: target/site
  publish:
    needs: [package, site]
    runs-on: ubuntu-latest
    permissions:
      contents: write
      id-token: write
      packages: write
    env:
      GH_REPO: ${{ github.repository }}
      GH_TOKEN: ${{ github.token }}
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: release
          path: target
      - name: image
        run: |
          image=ghcr.io/${GITHUB_REPOSITORY,,}
          docker login ghcr.io --username "$GITHUB_ACTOR" --password-stdin <<< "$GH_TOKEN"
          docker buildx create --use
          docker buildx build --push --platform linux/amd64,linux/arm64 \
            --tag "$image:$GITHUB_REF_NAME" --tag "$image:latest" target/publish/container
      - uses: pypa/gh-action-pypi-publish@release/v1
        with:
          packages-dir: target/wheels
          skip-existing: true
      - run: gh release create "$GITHUB_REF_NAME" --generate-notes target/publish/lbsim-* target/publish/SHA256SUMS
  # The environment has to allow the tags: Settings, Environments, github-pages.
  publish-site:
    needs: publish
    runs-on: ubuntu-latest
    permissions:
      id-token: write
      pages: write
    environment:
      name: github-pages
      url: ${{ steps.deployment.outputs.page_url }}
    steps:
      - id: deployment
        uses: actions/deploy-pages@v5
