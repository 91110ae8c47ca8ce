// A JetStream client for the proof of contrib/examples/nats. It publishes numbers to a stream with three replicas.
import { createConnection } from 'node:net';
import { createInterface } from 'node:readline';

const stream = 'WRITES';

/**
 * Connects to one server. The payloads have no line breaks, so every message is two lines.
 * @param {string} host
 * @param {string | undefined} pass
 */
function open(host, pass) {
  const socket = createConnection({ host, port: 4222, noDelay: true });
  const inbox = `_INBOX.${crypto.randomUUID()}`;
  /** @type {Map<string, (reply: string) => void>} */
  const waiting = new Map();
  let [sent, answered] = [0, ''];
  const lines = createInterface({ input: socket }).on('error', () => undefined);
  lines.on('line', (line) => {
    if (answered !== '') waiting.get(answered)?.(line);
    else if (line === 'PING') socket.write('PONG\r\n');
    // A message with headers says that no server listens to the subject.
    else if (line.startsWith('HMSG ')) waiting.get(line.split(' ')[1] ?? '')?.('{"error":"no responders"}');
    answered = line.startsWith('MSG ') ? (line.split(' ')[1] ?? '') : '';
  });
  socket.on('close', () => {
    for (const answer of waiting.values()) answer('{"error":"connection closed"}');
  });
  const options = { user: 'app', pass, verbose: false, headers: true, no_responders: true };
  socket.write(`CONNECT ${JSON.stringify(options)}\r\nSUB ${inbox}.* 1\r\n`);

  /** @type {(subject: string, body: unknown, timeoutMs: number) => Promise<any>} */
  const request = async (subject, body, timeoutMs) => {
    sent += 1;
    const [replyTo, text] = [`${inbox}.${sent}`, body === null ? '' : JSON.stringify(body)];
    socket.write(`PUB ${subject} ${replyTo} ${text.length}\r\n${text}\r\n`);
    const timer = setTimeout(() => waiting.get(replyTo)?.('{"error":"timeout"}'), timeoutMs);
    const reply = JSON.parse(await new Promise((resolve) => waiting.set(replyTo, resolve)));
    clearTimeout(timer);
    waiting.delete(replyTo);
    if (reply.error) throw new Error(`${host}: ${subject}: ${JSON.stringify(reply.error)}`);
    return reply;
  };
  return { socket, request };
}

/**
 * @param {string[]} addresses
 * @param {Record<string, string>} secrets
 * @returns {import('./quorum-rig.ts').QuorumClient}
 */
export function connect(addresses, secrets) {
  let next = 0;
  /** @type {ReturnType<typeof open> | undefined} */
  let server;
  /** @type {ReturnType<typeof open>['request']} */
  const request = (...words) => {
    if (server === undefined || server.socket.destroyed) {
      server = open(addresses[next++ % addresses.length] ?? '', secrets.APP_PASSWORD);
    }
    return server.request(...words);
  };
  /** @type {Promise<unknown> | undefined} */
  let created;
  const create = () =>
    request(`$JS.API.STREAM.CREATE.${stream}`, { name: stream, subjects: ['writes'], num_replicas: 3 }, 5_000);

  return {
    overlapping: true,
    async write(number) {
      created ??= create().catch((thrown) => {
        created = undefined;
        throw thrown;
      });
      await created;
      await request('writes', number, 1_000);
    },
    async readAll() {
      const { state } = await request(`$JS.API.STREAM.INFO.${stream}`, null, 5_000);
      /** @type {(seq: number) => Promise<number>} */
      const read = async (seq) =>
        Number(atob((await request(`$JS.API.STREAM.MSG.GET.${stream}`, { seq }, 10_000)).message.data));
      const numbers = [];
      for (let first = 1; first <= state.last_seq; first += 200) {
        const length = Math.min(200, state.last_seq - first + 1);
        numbers.push(...(await Promise.all(Array.from({ length }, (_, at) => read(first + at)))));
      }
      return numbers;
    },
    /** The stream's leader counts, because writes depend on it. */
    async probe(address) {
      /** @type {(path: string) => Promise<any>} */
      const ask = async (path) => {
        const response = await fetch(`http://${address}:8222/${path}`, { signal: AbortSignal.timeout(2_000) });
        if (!response.ok) throw new Error(`${address}: ${await response.text()}`);
        return response.json();
      };
      const [, jsz, varz] = await Promise.all(['healthz', 'jsz?streams=true', 'varz'].map(ask));
      const { leader } = jsz.account_details?.[0]?.stream_detail?.[0]?.cluster ?? jsz.meta_cluster;
      if (!leader) throw new Error(`${address} knows no leader`);
      return { leader: leader === varz.server_name };
    },
  };
}
