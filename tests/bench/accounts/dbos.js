// dbos.js URL - the workflow of the W rows in DBOS. A request's Idempotency-Key is the id of its workflow.
const { DBOS } = require("@dbos-inc/dbos-sdk");
const { pool, serve } = require("./pool.js");

const job = DBOS.registerWorkflow(async function job() {
  let steps = 0;
  for (let i = 0; i < 10; i++) steps += await DBOS.runStep(async () => 1, { name: "count" });
  return { steps };
});

DBOS.setConfig({ name: "bench", systemDatabasePool: pool, logLevel: "error" });
DBOS.launch().then(() => serve((request) => DBOS.withNextWorkflowID(request.headers["idempotency-key"], job)));
