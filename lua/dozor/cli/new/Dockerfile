# docker build -t @NAME@ . && docker run --rm --network host -v @NAME@:/@NAME@/dozor-state @NAME@
# The volume has what processes save. `dozor` is the image that dozor's own Dockerfile makes.
FROM dozor
COPY . /@NAME@
WORKDIR /@NAME@
CMD ["run", "main.lua"]
