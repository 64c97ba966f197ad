// server.js URL - the accounts service in Node.js: a pool of connections, and one prepared statement per request.
const { pool, serve } = require("./pool.js");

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
// One transaction in one round trip. It locks both rows in the order of their ids, so that two transfers cannot deadlock.
const move = (condition) => `
  locked AS (SELECT id, balance FROM account WHERE id IN ($1, $2) AND ${condition} ORDER BY id FOR UPDATE),
  moved AS (UPDATE account SET balance = balance + CASE id WHEN $1 THEN -$3::bigint ELSE $3 END
    WHERE id IN ($1, $2) AND (SELECT count(*) = 2 AND bool_and(id = $2 OR balance >= $3) FROM locked) RETURNING id, balance)`;
const TRANSFER = `WITH ${move("true")} SELECT balance FROM moved WHERE id = $1`;
const TRANSFER_ONCE = `
  WITH seen AS (SELECT balance FROM request WHERE account = $1 AND id = $4), ${move("NOT EXISTS (SELECT FROM seen)")},
    noted AS (INSERT INTO request (account, id, balance) SELECT $1, $4, balance FROM moved WHERE id = $1)
  SELECT balance FROM moved WHERE id = $1 UNION ALL SELECT balance FROM seen`;

function statement(request, [, account, isTransfer], body) {
  if (request.method === "GET") return { name: "read", text: READ, values: [account] };
  const { pay, to, cents } = JSON.parse(body);
  const id = request.headers["idempotency-key"];
  if (isTransfer && id) return { name: "transfer_once", text: TRANSFER_ONCE, values: [account, to, cents, id] };
  if (isTransfer) return { name: "transfer", text: TRANSFER, values: [account, to, cents] };
  if (id) return { name: "pay_once", text: PAY_ONCE, values: [account, pay, id] };
  return { name: "pay", text: PAY, values: [account, pay] };
}

async function handle(request, body) {
  const route = /^\/accounts\/([^/?]+)(\/transfers)?$/.exec(request.url);
  if (!route) return 404;
  const { rows } = await pool.query(statement(request, route, body));
  return route[2] && !rows[0] ? 409 : { balance: Number(rows[0]?.balance ?? 0) };
}

pool.query(SCHEMA).then(() => serve(handle));
