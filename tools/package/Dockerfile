# Built from the top of the tree: docker build -f tools/package/Dockerfile -t starcite .
# `cargo xtask release` replaces this stage with a directory that has the same two files.
FROM rust:1.100-trixie AS build
# `--build-arg PROFILE=quick` builds a slower server in less time.
ARG PROFILE=release
WORKDIR /source
COPY . .
RUN cargo build --profile "$PROFILE" --locked --package starcite-cli \
    && if [ "$PROFILE" = dev ]; then folder=debug; else folder=$PROFILE; fi \
    && mv "target/$folder/starcite" /starcite \
    && strip --strip-debug /starcite

FROM debian:trixie-slim
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates \
    && rm -rf /var/lib/apt/lists/*
# Existing volumes and the Helm chart depend on the number 999.
# The link puts the default data directory on the volume. Setting the variable instead would
# override its older name.
RUN groupadd --system --gid 999 starcite \
    && useradd --system --uid 999 --gid 999 --home-dir /data starcite \
    && install -d -o starcite -g starcite /data \
    && ln -s /data /var/lib/starcite
COPY --from=build /starcite /usr/bin/starcite
COPY --from=build /source/LICENSE /usr/share/doc/starcite/LICENSE
COPY README.md /usr/share/doc/starcite/README.md
COPY docs /usr/share/doc/starcite/docs
COPY tools/package/entrypoint /usr/bin/starcite-entrypoint
# An unpacked archive of the sources can lack the mode, and the classic builder has no `--chmod`.
RUN chmod 755 /usr/bin/starcite-entrypoint
# `dev` and `demo` create their data directory in the current one.
WORKDIR /data
VOLUME /data
EXPOSE 4000
STOPSIGNAL SIGTERM
# The command reads the server's address from the data directory, so it follows port and TLS.
HEALTHCHECK --interval=5s --timeout=5s --start-period=5m --retries=3 \
    CMD ["starcite", "ops", "wait-ready", "1000"]
ENTRYPOINT ["starcite-entrypoint"]
CMD ["serve"]
