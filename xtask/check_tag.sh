#!/usr/bin/env bash
# Fails unless its argument is the tag of the version in Cargo.toml, such as v0.1.0.
#
# The wheels get their version from Cargo.toml, and PyPI accepts each version only once. A rehearsal
# with the tag v0.1.0-rc1 would therefore use up the version 0.1.0.
set -euo pipefail
cd "$(dirname "$0")/.."

tag=$1
package=$(cargo pkgid --locked lbsim)
version=${package##*@}
if [ "$tag" != "v$version" ]; then
    echo "error: the tag is $tag, but the version in Cargo.toml needs the tag v$version" >&2
    exit 1
fi
