// workerd.js - the accounts service as a Durable Object. Writes with no `await` between them are committed in one transaction,
// and workerd holds back replies and outgoing calls until that commit.
import { DurableObject } from "cloudflare:workers";

const RETRY_MS = 30000;

export class Account extends DurableObject {
  kv = this.ctx.storage.kv;
  cents = this.kv.get("balance") ?? 0;

  balance() {
    return this.cents;
  }

  pay(cents, id) {
    const earlier = id ? this.kv.get("request:" + id) : undefined;
    if (earlier !== undefined) return earlier;
    this.cents += cents;
    this.kv.put("balance", this.cents);
    if (id) this.kv.put("request:" + id, this.cents);
    return this.cents;
  }

  // Saves the credit with the debit. The alarm delivers the credit if the first attempt fails, or is cut short by a crash.
  async transfer(to, cents) {
    const hasAlarm = (await this.ctx.storage.getAlarm()) !== null;
    if (this.cents < cents) return null;
    const id = "credit:" + crypto.randomUUID();
    const balance = this.pay(-cents);
    this.kv.put(id, { to, cents });
    if (!hasAlarm) this.ctx.storage.setAlarm(Date.now() + RETRY_MS);
    await this.#deliver(id, { to, cents }).catch(console.error);
    return balance;
  }

  async #deliver(id, { to, cents }) {
    await this.env.ACCOUNTS.getByName(to).pay(cents, id);
    this.kv.delete(id);
  }

  async alarm() {
    try {
      for (const [id, credit] of [...this.kv.list({ prefix: "credit:" })]) await this.#deliver(id, credit);
    } catch {
      await this.ctx.storage.setAlarm(Date.now() + RETRY_MS);
    }
  }
}

async function ask(account, request, isTransfer) {
  if (request.method === "GET") return account.balance();
  const { pay, to, cents } = await request.json();
  return isTransfer ? account.transfer(to, cents) : account.pay(pay, request.headers.get("idempotency-key"));
}

export default {
  async fetch(request, env) {
    const route = /\/accounts\/([^/?]+)(\/transfers)?$/.exec(request.url);
    if (!route) return new Response(null, { status: 404 });
    const balance = await ask(env.ACCOUNTS.getByName(route[1]), request, route[2]);
    return balance === null ? new Response(null, { status: 409 }) : Response.json({ balance });
  },
};
