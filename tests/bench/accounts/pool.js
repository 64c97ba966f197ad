// pool.js - a pool of connections to the database that the command line names, and an HTTP server that uses it.
// `PUT /pool/N` resizes the pool while the server is idle, so that loads.lua can find the best size for each load.
const http = require("http");
const { Pool } = require("pg");

const pool = new Pool({ connectionString: process.argv[2], max: 16 });

const take = (count) => Promise.all(Array.from({ length: count }, () => pool.connect()));

// Connections that are in use do not count, because DBOS keeps one to listen for notifications.
async function resize(size) {
  for (const client of await take(pool.idleCount)) client.release(true);
  pool.options.max = pool.totalCount + size;
  for (const client of await take(size)) client.release();
  return { size };
}

// `handle(request, body)` returns the reply, or an HTTP status.
function serve(handle) {
  const server = http.createServer((request, response) => {
    let body = "";
    request.on("data", (chunk) => (body += chunk));
    request.on("end", async () => {
      try {
        const result = await (request.method === "PUT" ? resize(Number(request.url.split("/")[2])) : handle(request, body));
        if (typeof result === "number") return response.writeHead(result).end();
        const reply = JSON.stringify(result);
        response.writeHead(200, { "Content-Type": "application/json", "Content-Length": reply.length }).end(reply);
      } catch (error) {
        console.error(error);
        response.writeHead(500).end();
      }
    });
  });
  server.listen(0, "127.0.0.1", () => console.log("PORT " + server.address().port));
}

module.exports = { pool, serve };
