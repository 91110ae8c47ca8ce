// The client of traffic.ts. It sends at a fixed rate, so a slow host does not reduce the load, and it never retries.
// After standard input closes, it waits for the open requests and prints one tally for each port.
import { Agent, request } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';

/** @import { Tally, Traffic } from './traffic.ts' */

/** @type {Traffic} */
const { address, ports, slowMs, atLeast = 0 } = JSON.parse(process.argv[2] ?? '');
// 50 requests a second for each port. Batches cost less CPU than single requests.
const [batch, everyMs] = [5, 100];
const atMost = 50_000;
const timeoutMs = 60_000;

const agent = new Agent({ keepAlive: true, timeout: 10_000 });
/** @type {Tally[]} */
const tallies = ports.map(() => ({
  sent: 0,
  reused: 0,
  failed: 0,
  failedPosts: 0,
  failures: [],
  longestMs: 0,
  longestSlowMs: 0,
  answers: {},
}));

/**
 * @param {import('node:http').RequestOptions} options
 * @param {string} body
 * @returns {Promise<{ status: number | undefined, text: string, reused: boolean }>}
 */
function exchange(options, body) {
  return new Promise((resolve, reject) => {
    const sent = request(options, (response) => {
      let text = '';
      response.on('data', (chunk) => {
        text += chunk;
      });
      response.on('error', reject);
      response.on('end', () => resolve({ status: response.statusCode, text, reused: sent.reusedSocket }));
    });
    sent.setTimeout(timeoutMs, () => sent.destroy(new Error(`no response within ${timeoutMs} ms`)));
    sent.on('error', reject).end(body);
  });
}

/**
 * @param {number | undefined} port
 * @param {Tally} tally
 */
async function send(port, tally) {
  const number = ++tally.sent;
  // These periods and the number of hosts share no factor, so every combination reaches every host.
  const [isPost, isNew, isSlow] = [number % 2 === 0, number % 7 === 0, number % 25 === 0];
  const [method, body] = isPost ? ['POST', `order ${number}`] : ['GET', ''];
  const path = `/echo/${isSlow ? slowMs : 0}`;
  const began = performance.now();
  try {
    const { status, text, reused } = await exchange(
      { host: address, port, method, path, agent: !isNew && agent },
      body,
    );
    const [instance = '', echo] = text.split('\n');
    if (status !== 200 || echo !== body) throw new Error(`status ${status}: ${JSON.stringify(text.slice(0, 50))}`);
    tally.answers[instance] = (tally.answers[instance] ?? 0) + 1;
    if (reused) tally.reused += 1;
  } catch (error) {
    tally.failed += 1;
    if (isPost) tally.failedPosts += 1;
    if (tally.failed <= 10)
      tally.failures.push(`${new Date().toISOString()} ${method} ${path}: ${/** @type {Error} */ (error).message}`);
  }
  const longest = isSlow ? 'longestSlowMs' : 'longestMs';
  tally[longest] = Math.max(tally[longest], Math.round(performance.now() - began));
}

process.stdin.resume();
console.log('started');
const requests = [];
for (let count = 0; count < atLeast || !process.stdin.readableEnded; count += batch) {
  if (count >= atMost) throw new Error(`the client was not stopped after ${atMost} requests for each port`);
  for (let i = 0; i < batch; i += 1) requests.push(...tallies.map((tally, at) => send(ports[at], tally)));
  await sleep(everyMs);
}
await Promise.all(requests);
agent.destroy();
console.log(JSON.stringify(tallies));
