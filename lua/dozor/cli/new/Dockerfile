# docker build -t @NAME@ .
# docker run --rm --read-only --tmpfs /tmp -p 127.0.0.1:8080:8080 -v @NAME@:/app/dozor-state @NAME@
# The volume contains the saved state. The base image runs as user 65532, who must be able to read the project's files.
# Build the base image from dozor's unpacked release archive: docker build -t dozor /opt/dozor
FROM dozor
COPY . /app
# By default, a container is a cluster of one node. kubernetes.yaml overrides NODES and the node's name.
ENV NODES=a@127.0.0.1:4369 HTTP_HOST=0.0.0.0
CMD ["up", "--node", "a", "cluster.lua"]
