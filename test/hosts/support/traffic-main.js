// The client of traffic.ts. It sends at a fixed rate, so a slow host does not reduce the load, and it never retries.
// After standard input closes, it waits for the open requests and prints one tally for each port.
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import http from 'node:http';
import https from 'node:https';
import { setTimeout as sleep } from 'node:timers/promises';

/** @import { Tally, Traffic } from './traffic.ts' */

/** @type {Traffic} */
const {
  address,
  ports,
  slowMs,
  files,
  atLeast = 0,
  perSecond = 50,
  tls,
  webSocket,
  manyClients,
} = JSON.parse(process.argv[2] ?? '');
const addresses = [address].flat();
const { Agent, request } = tls ? https : http;
/** @type {(domain: string | undefined, headers?: object) => object} */
const secure = (domain, headers) =>
  tls ? { servername: domain, ca: tls.ca, headers: { host: domain, ...headers } } : {};
// Batches cost less CPU than single requests.
const [batch, everyMs] = [perSecond / 10, 100];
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

/** @type {(tally: Tally, what: string) => void} */
function fail(tally, what) {
  tally.failed += 1;
  if (tally.failed <= 10) tally.failures.push(`${new Date().toISOString()} ${what}`);
}

/**
 * Returns a function that checks that the WebSocket still echoes, and closes it.
 * @param {string} host
 */
async function openWebSocket(host) {
  const key = randomBytes(16).toString('base64');
  const headers = {
    connection: 'Upgrade',
    upgrade: 'websocket',
    'sec-websocket-key': key,
    'sec-websocket-version': 13,
  };
  const sent = request({ host, port: ports[0], agent: false, ...secure(webSocket, headers) }).end();
  const [, socket] = await once(sent, 'upgrade', { signal: AbortSignal.timeout(timeoutMs) });
  const echoes = new Promise((resolve) => {
    socket.on('data', () => resolve(true));
    for (const event of ['error', 'close']) socket.on(event, () => resolve(false));
  });
  return async () => {
    // A masked ping without data.
    socket.setTimeout(timeoutMs, () => socket.destroy()).write(Buffer.from([0x89, 0x80, 0, 0, 0, 0]));
    if (!(await echoes)) fail(/** @type {Tally} */ (tallies[0]), `the WebSocket to ${host} was closed`);
    socket.destroy();
  };
}

/**
 * @param {number | undefined} port
 * @param {Tally} tally
 */
async function send(port, tally) {
  const number = ++tally.sent;
  // These periods and the number of hosts share no factor, so every combination reaches every host.
  const [isPost, isNew, isSlow] = [!files && number % 2 === 0, number % 7 === 0, number % 25 === 0];
  const [method, body] = isPost ? ['POST', `order ${number}`] : ['GET', ''];
  const path = files?.[number % files.length] ?? `/echo/${isSlow ? slowMs : 0}`;
  const began = performance.now();
  const host = addresses[number % addresses.length];
  const client = manyClients ? { 'x-forwarded-for': `198.51.100.${number % 101}` } : {};
  try {
    const { status, text, reused } = await exchange(
      { host, port, method, path, agent: !isNew && agent, ...secure(tls?.domain, client) },
      body,
    );
    const [instance = '', echo] = text.split('\n');
    if (status !== 200 || echo !== body) throw new Error(`status ${status}: ${JSON.stringify(text.slice(0, 50))}`);
    tally.answers[instance] = (tally.answers[instance] ?? 0) + 1;
    if (reused) tally.reused += 1;
  } catch (error) {
    if (isPost) tally.failedPosts += 1;
    fail(tally, `${method} ${host}${path}: ${/** @type {Error} */ (error).message}`);
  }
  const longest = isSlow ? 'longestSlowMs' : 'longestMs';
  tally[longest] = Math.max(tally[longest], Math.round(performance.now() - began));
}

const webSockets = webSocket ? await Promise.all(addresses.map(openWebSocket)) : [];
process.stdin.resume();
console.log('started');
const requests = [];
for (let count = 0; count < atLeast || !process.stdin.readableEnded; count += batch) {
  if (count >= atMost) throw new Error(`the client was not stopped after ${atMost} requests for each port`);
  for (let i = 0; i < batch; i += 1) requests.push(...tallies.map((tally, at) => send(ports[at], tally)));
  await sleep(everyMs);
}
await Promise.all([...requests, ...webSockets.map((check) => check())]);
agent.destroy();
console.log(JSON.stringify(tallies));
