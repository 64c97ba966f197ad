// server.js URL - the accounts service in Node.js: a pool of connections, and one prepared statement per request.
const http = require("http");
const { Pool } = require("pg");

const pool = new Pool({ connectionString: process.argv[2], max: 32 });

const SCHEMA = `
  CREATE TABLE account (id text PRIMARY KEY, balance bigint NOT NULL) WITH (fillfactor = 70);
  CREATE TABLE request (account text, id text, at timestamptz NOT NULL DEFAULT now(), balance bigint NOT NULL,
    PRIMARY KEY (account, id));
  CREATE INDEX ON request (at)`; // to expire old ids, as dozor does

const ADD = "ON CONFLICT (id) DO UPDATE SET balance = account.balance + excluded.balance RETURNING balance";
const READ = "SELECT balance FROM account WHERE id = $1";
const PAY = `INSERT INTO account VALUES ($1, $2) ${ADD}`;
const PAY_ONCE = `
  WITH seen AS (SELECT balance FROM request WHERE account = $1 AND id = $3),
    paid AS (INSERT INTO account SELECT $1, $2::bigint WHERE NOT EXISTS (SELECT FROM seen) ${ADD}),
    noted AS (INSERT INTO request (account, id, balance) SELECT $1, $3, balance FROM paid)
  SELECT balance FROM paid UNION ALL SELECT balance FROM seen`;

function statement(request, account, body) {
  if (request.method === "GET") return { name: "read", text: READ, values: [account] };
  const { pay } = JSON.parse(body);
  const id = request.headers["idempotency-key"];
  if (id) return { name: "pay_once", text: PAY_ONCE, values: [account, pay, id] };
  return { name: "pay", text: PAY, values: [account, pay] };
}

const server = http.createServer((request, response) => {
  const route = /^\/accounts\/([^/?]+)$/.exec(request.url);
  if (!route) return response.writeHead(404).end();
  let body = "";
  request.on("data", (chunk) => (body += chunk));
  request.on("end", async () => {
    try {
      const { rows } = await pool.query(statement(request, route[1], body));
      const reply = JSON.stringify({ balance: Number(rows[0]?.balance ?? 0) });
      response.writeHead(200, { "Content-Type": "application/json", "Content-Length": reply.length }).end(reply);
    } catch (error) {
      console.error(error);
      response.writeHead(500).end();
    }
  });
});

pool.query(SCHEMA).then(() => server.listen(0, "127.0.0.1", () => console.log("PORT " + server.address().port)));
