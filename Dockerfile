# Conclave's image: both programs and their libraries, without a shell. docs/operate/containers.md describes it.
#
# By default this compiles the checkout. `make image` passes ROOT=prebuilt, which needs no other image.
ARG ROOT=compiled

FROM rust:1-bookworm AS compiled
WORKDIR /conclave
COPY . .
RUN make production && node/packaging/image-root target/production /image

FROM scratch AS prebuilt
COPY . /image

FROM ${ROOT} AS root

FROM scratch
LABEL org.opencontainers.image.title="Conclave" org.opencontainers.image.licenses="Apache-2.0"
COPY --from=root /image/system/ /
# A new volume takes the owner of the directory on which it is mounted.
COPY --from=root --chown=65532:65532 /image/volumes/ /var/lib/
USER 65532:65532
ENV PATH=/usr/bin CONCLAVE_HOME=/var/lib/conclave
EXPOSE 27100/udp 27101/udp 27102/tcp
HEALTHCHECK --interval=10s --timeout=5s --start-period=1m CMD ["conclave-node", "probe"]
CMD ["conclave-node", "start"]
