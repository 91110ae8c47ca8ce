// The client of `underWrites` in writer.ts. It sends at a fixed rate, and never retries.
// After standard input closes, it waits for the open requests and prints what was acknowledged.
import { randomBytes } from 'node:crypto';
import { request } from 'node:https';
import { text } from 'node:stream/consumers';

/** @import { Writer, Writes } from './writer.ts' */

/** @type {Writer} */
const { addresses, site, path, form, everyMs = 250 } = JSON.parse(process.argv[2] ?? '');
const atMost = 10_000;
const prefix = randomBytes(3).toString('hex');
/** @type {Writes} */
const writes = { acknowledged: [], failures: [], longestMs: 0, longestGapMs: 0 };
let latestMs = performance.now();

/** @type {(host: string | undefined, id: string) => Promise<import('node:http').IncomingMessage>} */
const post = (host, id) =>
  new Promise((resolve, reject) => {
    const headers = { host: site.domain, 'content-type': 'application/x-www-form-urlencoded' };
    const target = { host, path: path.replace('ID', id), servername: site.domain, ca: site.ca };
    const options = { ...target, method: 'POST', headers, agent: false, signal: AbortSignal.timeout(300_000) };
    request(options, resolve).on('error', reject).end(form?.replace('ID', id));
  });

/** @param {number} number */
async function write(number) {
  const [id, host, startMs] = [`${prefix}-${number}`, addresses[number % addresses.length], performance.now()];
  try {
    const response = await post(host, id);
    const body = await text(response);
    if (response.statusCode !== 200) throw new Error(`${response.statusCode} ${body.slice(0, 80)}`);
    writes.acknowledged.push(id);
    writes.longestMs = Math.max(writes.longestMs, Math.round(performance.now() - startMs));
    writes.longestGapMs = Math.max(writes.longestGapMs, Math.round(performance.now() - latestMs));
    latestMs = performance.now();
  } catch (thrown) {
    writes.failures.push(`${new Date().toISOString()} ${host}: ${thrown}`);
  }
}

const sent = [write(0)];
await sent[0];
const timer = setInterval(() => sent.length < atMost && sent.push(write(sent.length)), everyMs);
console.log('started');
await text(process.stdin);
clearInterval(timer);
await Promise.all(sent);
console.log(JSON.stringify(writes));
