// The client of `underCountedWrites` in counted-writes.ts. It sends one write after the other to each URL, and never
// retries. After standard input closes, it prints every write with its times.
import { randomBytes } from 'node:crypto';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';

/** @import { Write } from './counted-writes.ts' */

/** @type {{ urls: Record<string, string>, everyMs: number }} */
const { urls, everyMs } = JSON.parse(process.argv[2] ?? '');
const atMost = 50_000;
const prefix = randomBytes(3).toString('hex');
const ended = new AbortController();

/** @type {(url: string, id: string) => Promise<boolean>} */
async function isAcknowledged(url, id) {
  const signal = AbortSignal.any([ended.signal, AbortSignal.timeout(60_000)]);
  const response = await fetch(url + id, { method: 'POST', signal });
  return (await response.text()).trim() === id;
}

/** @type {(url: string) => Promise<Write[]>} */
async function keepWriting(url) {
  /** @type {Write[]} */
  const writes = [];
  while (!ended.signal.aborted && writes.length < atMost) {
    const [id, sentMs] = [`${prefix}-${writes.length}`, Date.now()];
    const isDone = await isAcknowledged(url, id).catch(() => false);
    writes.push({ id, sentMs, acknowledgedMs: isDone ? Date.now() : null });
    await sleep(Math.max(0, sentMs + everyMs - Date.now()));
  }
  return writes;
}

const writing = Promise.all(Object.entries(urls).map(async ([name, url]) => [name, await keepWriting(url)]));
console.log('started');
await text(process.stdin);
ended.abort();
console.log(JSON.stringify(Object.fromEntries(await writing)));
