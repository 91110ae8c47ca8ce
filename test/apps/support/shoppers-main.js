// Visitors of contrib/examples/parts, who never retry. Each loads the page and its script, and orders an item.
// Another application takes the same orders, and has `onlyApi`.
// After standard input closes, it prints the accepted items and the failures.
import { randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { request } from 'node:https';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';

/** @type {{ address: string, ca: string, everyMs?: number, sites: { domain: string, auth?: string, onlyApi?: boolean }[] }} */
const { address, ca, everyMs = 200, sites } = JSON.parse(process.argv[2] ?? '');
/** @type {{ accepted: string[], failures: string[] }} */
const result = { accepted: [], failures: [] };

/** @param {(typeof sites)[number]} site */
async function shop({ domain, auth, onlyApi }) {
  /** @type {(path: string, body?: object) => Promise<string>} */
  const send = async (path, body) => {
    const headers = { host: domain, 'content-type': 'application/json' };
    const [method, signal] = [body ? 'POST' : 'GET', AbortSignal.timeout(60_000)];
    const sent = request({ host: address, ca, auth, headers, method, path, signal }).on('error', () => {});
    const [response] = await once(sent.end(JSON.stringify(body)), 'response');
    const answer = await text(response);
    if (response.statusCode >= 300) throw new Error(`${method} ${path} got ${response.statusCode} ${answer}`);
    return answer;
  };
  try {
    if (!onlyApi) await send(/\/assets\/[^"]+/.exec(await send('/'))?.[0] ?? '/assets/none.js');
    const item = `${domain}/${randomUUID()}`;
    await send('/api/orders', { item });
    result.accepted.push(item);
  } catch (error) {
    result.failures.push(`${new Date().toISOString()} ${domain}: ${error}`);
  }
}

process.stdin.resume();
console.log('started');
const visits = [];
while (!process.stdin.readableEnded) {
  visits.push(...sites.map(shop));
  await sleep(everyMs);
}
await Promise.all(visits);
console.log(JSON.stringify(result));
