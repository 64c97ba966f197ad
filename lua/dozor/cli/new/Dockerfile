# docker build -t @NAME@ . && docker run --rm --network host -v @NAME@:/@NAME@/dozor-state @NAME@
# The volume contains the saved state. The base image `dozor` is built from the Dockerfile in dozor's repository.
FROM dozor
COPY . /@NAME@
WORKDIR /@NAME@
CMD ["run", "main.lua"]
