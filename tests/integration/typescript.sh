#!/usr/bin/env bash
# typescript.sh DOZOR - a client that openapi-typescript and openapi-fetch make from the OpenAPI document of examples/tickets buys a
# ticket, and tsc finds a typo in it. The exit code is 77 unless those packages are installed as tests/README.md describes.
dozor="$(realpath "$1")"
shop="$(cd "$(dirname "${BASH_SOURCE[0]}")/../../examples/tickets" && pwd)"
modules="${DOZOR_CACHE:-$HOME/.cache/dozor}/npm/node_modules"
command -v node >/dev/null || { echo "skipped: there is no node"; exit 77; }
for package in typescript typescript-7 openapi-typescript openapi-fetch; do
  [ -d "$modules/$package" ] || { echo "skipped: there is no $modules/$package"; exit 77; }
done
source "$(dirname "${BASH_SOURCE[0]}")/lib.sh"
cd "$work" || exit 1
ln -s "$modules" node_modules

write client.mts <<'END'
import createClient from "openapi-fetch";
import type { paths } from "./shop.js";

declare const process: { argv: string[] };
const baseUrl = process.argv[2];
const guest = await createClient<paths>({ baseUrl }).POST("/guests");
const shop = createClient<paths>({ baseUrl, headers: { Authorization: `Bearer ${(guest.data as { token: string }).token}` } });

const params = { path: { name: "first" } };
const refused = await shop.PUT("/me/orders/{name}", { params, body: { event: "jazz", seats: 9, email: "ann@example.com" } });
console.log(`refused: ${refused.error?.field}`);
await shop.PUT("/me/orders/{name}", { params, body: { event: "jazz", seats: 2, email: "ann@example.com" } });
await shop.PUT("/me/orders/{name}/payment", { params, body: { card: "4242" } });
for (;;) {
  const order = (await shop.GET("/me/orders/{name}", { params })).data as { status: string };
  if (order.status === "paid") break;
  await new Promise((resolve) => setTimeout(resolve, 50));
}
console.log("paid");
END

# The package `typescript` is the older version that openapi-typescript needs.
check_types() { # check_types CODE FILE...
  run "$1" node_modules/typescript-7/bin/tsc --noEmit --strict --skipLibCheck --target esnext --module nodenext "${@:2}"
}

a_generated_client_buys_a_ticket() {
  local port
  port="$(free_port 2)"
  SERVICES_URL="http://127.0.0.1:$((port + 1))" start shop "$dozor" run --store memory "$shop/demo.lua" "$port" seed
  run 0 "$dozor" openapi api "$shop/main.lua"
  cp out.log shop.json
  run 0 node_modules/.bin/openapi-typescript shop.json -o shop.d.ts
  check_types 0 client.mts
  wait_until 60 says shop ADMIN= || fail "the shop does not start"
  run 0 node client.mts "http://127.0.0.1:$port"
  expect out "refused: seats"
  expect out paid
}

tsc_finds_a_misspelt_field_and_a_misspelt_path() {
  sed 's/seats: 2/saets: 2/; s|/payment|/paymnet|' client.mts >typos.mts
  check_types 2 typos.mts
  expect out saets
  expect out paymnet
}

run_tests \
  a_generated_client_buys_a_ticket \
  tsc_finds_a_misspelt_field_and_a_misspelt_path
