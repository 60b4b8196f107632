# The program and its licenses. Its folder is /work: docker run --rm -v "$PWD:/work" IMAGE run fleet.toml
FROM scratch
ARG TARGETARCH
# The artifacts of a GitHub workflow lose their permissions.
COPY --chmod=755 lbsim-$TARGETARCH /lbsim
COPY LICENSE-* /licenses/
# For temporary files.
WORKDIR /tmp
WORKDIR /work
ENTRYPOINT ["/lbsim"]
