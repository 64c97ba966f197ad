// fetch.js URL CROWD ROUNDS - the requests of request.lua, by Node.js's fetch.
const [url, crowd, rounds] = process.argv.slice(2);

async function client() {
  for (let i = 0; i < rounds; i++) {
    if ((await (await fetch(url)).json()).unit !== "kwh") throw new Error("wrong response");
  }
}

const pass = () => Promise.all(Array.from({ length: crowd }, client));

pass().then(async () => {
  const began = process.cpuUsage();
  await pass();
  const { user, system } = process.cpuUsage(began);
  console.log(`RESULT cpu_us ${(user + system) / (crowd * rounds)}`);
  process.exit(0);
});
