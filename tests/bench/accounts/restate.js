// restate.js DIRECTORY - the accounts service as a virtual object of Restate. Starts a Restate server with its data in DIRECTORY.
// It uses Restate's default ports, and must be the first process of its own network and PID namespaces. It exits when its
// standard input closes, and the kernel then kills the server.
process.env.RESTATE_LOGGING = "ERROR"; // by default, the SDK logs every invocation
const restate = require("@restatedev/restate-sdk");
const { execFileSync, spawn } = require("child_process");
const { setTimeout: sleep } = require("timers/promises");

// The SDK needs this function, which Node.js has only since version 22.
Promise.withResolvers ??= () => {
  const result = {};
  result.promise = new Promise((resolve, reject) => Object.assign(result, { resolve, reject }));
  return result;
};

const balanceOf = async (ctx) => (await ctx.get("balance")) ?? 0;

async function add(ctx, cents) {
  const balance = (await balanceOf(ctx)) + cents;
  if (balance < 0) throw new restate.TerminalError("insufficient funds", { errorCode: 409 });
  ctx.set("balance", balance);
  return { balance };
}

const accounts = restate.object({
  name: "accounts",
  options: { journalRetention: 0 }, // dozor keeps no history of finished calls either
  handlers: {
    balance: restate.handlers.object.shared(async (ctx) => ({ balance: await balanceOf(ctx) })),
    pay: (ctx, { pay }) => add(ctx, pay),
    transfers: async (ctx, { to, cents }) => {
      const reply = await add(ctx, -cents);
      ctx.objectSendClient(accounts, to).pay({ pay: cents });
      return reply;
    },
  },
});

async function postUntilAccepted(url, body) {
  const request = { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) };
  while (!(await fetch(url, request).catch(() => null))?.ok) await sleep(50);
}

async function main() {
  process.stdin.on("end", () => process.exit()).resume();
  execFileSync("ip", ["link", "set", "lo", "up"]);
  const program = require.resolve(`@restatedev/restate-server-linux-${process.arch}/bin/restate-server`);
  const options = ["--base-dir", process.argv[2], "--bind-ip", "127.0.0.1", "--no-logo", "--log-filter", "off,restate=error"];
  // On a machine with few cores, 4 partitions are faster than the default of 24.
  const env = { RESTATE_DISABLE_TELEMETRY: "true", RESTATE_DEFAULT_NUM_PARTITIONS: "4" };
  spawn(program, options, { env, stdio: ["ignore", 2, 2] }).on("exit", () => process.exit(1));
  const port = await restate.serve({ services: [accounts] });
  await postUntilAccepted("http://127.0.0.1:9070/deployments", { uri: `http://127.0.0.1:${port}` });
  await postUntilAccepted("http://127.0.0.1:8080/accounts/0/pay", { pay: 0 });
  console.log("PORT 8080");
}

main();
