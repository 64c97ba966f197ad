# dozor's container image, built from the unpacked release archive that contains this file:
#   docker build -t dozor /opt/dozor
# It adds only glibc, the CA certificates and BusyBox, whose shell the `program` behaviour needs.
FROM debian:13-slim AS system
RUN apt-get update && apt-get install -y --no-install-recommends busybox ca-certificates
WORKDIR /image
# The entries in status.d tell vulnerability scanners which of Debian's packages the image contains.
RUN mkdir -p usr/bin usr/lib usr/lib64 etc/ssl/certs var/lib/dpkg/status.d app/dozor-state tmp \
 && ln -s usr/bin usr/lib usr/lib64 . \
 && dpkg -L libc6 | grep -E '/(ld-linux[^/]*|lib(c|dl|m|pthread|resolv|rt|util))\.so\.[0-9]$' | xargs cp -P --parents -t . \
 && cp /usr/bin/busybox usr/bin/ \
 && for name in $(busybox --list | grep -vx busybox); do ln -s busybox "usr/bin/$name"; done \
 && cp --parents /etc/ssl/certs/ca-certificates.crt /etc/os-release . \
 && for name in libc6 busybox ca-certificates; do dpkg -s "$name" >"var/lib/dpkg/status.d/$name"; done \
 && printf 'root:x:0:0::/:/bin/sh\ndozor:x:65532:65532::/app:/bin/sh\n' >etc/passwd \
 && printf 'root:x:0:\ndozor:x:65532:\n' >etc/group \
 && chmod 1777 tmp \
 && chown 65532:65532 app/dozor-state \
 && cp -L --parents /usr/share/doc/libc6/copyright /usr/share/doc/busybox/copyright /usr/share/doc/ca-certificates/copyright .

FROM scratch
COPY --from=system /image /
COPY . /opt/dozor
ENV PATH=/opt/dozor/bin:/usr/bin
USER 65532:65532
WORKDIR /app
# This fails if the archive is for another processor than the image.
RUN ["dozor", "--version"]
ENTRYPOINT ["dozor"]
CMD ["--help"]
