/**
 * The write probe's process (see write-probe.ts). It writes until it is stopped, then reads everything back.
 *
 * It writes the numbers 1, 2, 3, … in sequence, each under its own key. A write that fails or gets no response within
 * `hedgeMs` is sent to the next endpoint until it is acknowledged, because a Raft leader transfer silently drops
 * forwarded writes. A gap is the time between two acknowledgements on this process's monotonic clock.
 */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { PerformanceObserver } from 'node:perf_hooks';
import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import * as grpc from '@grpc/grpc-js';
import * as protoLoader from '@grpc/proto-loader';
import { nowMs } from './wait.ts';
import type { ProbeOptions, ProbeReport, ProbeToParent } from './write-probe.ts';

type Call<Request, Reply> = (
  request: Request,
  options: grpc.CallOptions,
  done: (error: grpc.ServiceError | null, reply?: Reply) => void,
) => void;

interface KvClient extends grpc.Client {
  Put: Call<{ key: Buffer; value: Buffer }, object>;
  Range: Call<
    { key: Buffer; range_end: Buffer; limit: number; keys_only: boolean },
    { kvs: { key: Buffer }[]; more: boolean }
  >;
}

/** The interval between connection checks, in ms. */
const keepWarmMs = 100;

const keyOf = (prefix: string, number: number): string => `${prefix}${String(number).padStart(10, '0')}`;

function connect(options: ProbeOptions): KvClient[] {
  const definition = protoLoader.loadSync(fileURLToPath(new URL('./etcd-kv.proto', import.meta.url)), {
    keepCase: true,
  });
  const loaded = grpc.loadPackageDefinition(definition) as unknown as {
    etcdserverpb: { KV: new (address: string, credentials: grpc.ChannelCredentials, options: object) => KvClient };
  };
  const { ca, key, cert } = options.tls;
  const credentials = grpc.credentials.createSsl(readFileSync(ca), readFileSync(key), readFileSync(cert));
  const channel = {
    // A member that restarts is dialled again soon; the library's default waits for seconds.
    'grpc.initial_reconnect_backoff_ms': 100,
    'grpc.max_reconnect_backoff_ms': 500,
    // Node.js refuses an IP address as the server name. Every member's certificate has this name.
    'grpc.ssl_target_name_override': 'localhost',
  };
  return options.endpoints.map((address) => new loaded.etcdserverpb.KV(address, credentials, channel));
}

function ask<Request, Reply>(
  client: KvClient,
  call: Call<Request, Reply>,
  request: Request,
  timeoutMs: number,
): Promise<Reply> {
  return new Promise((resolve, reject) => {
    call.call(client, request, { deadline: Date.now() + timeoutMs }, (error, reply) => {
      if (error !== null || reply === undefined) reject(error ?? new Error('no answer'));
      else resolve(reply);
    });
  });
}

interface Writing {
  report: ProbeReport;
  lastAckMs: number;
}

/**
 * Sends one number until it is acknowledged or the probe stops. A failed attempt is retried on the next endpoint
 * immediately. An unanswered attempt stays open while the same key and value go to the next endpoint.
 */
function write(
  number: number,
  clients: KvClient[],
  options: ProbeOptions,
  state: Writing,
  stopped: () => boolean,
): Promise<void> {
  const request = { key: Buffer.from(keyOf(options.prefix, number)), value: Buffer.from(String(number)) };
  const { report } = state;
  let [next, open, failures, done] = [report.endpoint, 0, 0, false];
  return new Promise((resolve, reject) => {
    let timer: NodeJS.Timeout;
    const finish = (): void => {
      done = true;
      clearTimeout(timer);
      resolve();
    };
    const tryNext = (): void => {
      clearTimeout(timer);
      if (done) return;
      if (stopped()) {
        finish();
        return;
      }
      timer = setTimeout(tryNext, options.hedgeMs);
      if (open >= 2 * clients.length) return;
      const at = next % clients.length;
      next += 1;
      const client = clients[at];
      if (client === undefined) {
        reject(new Error('no endpoint'));
        return;
      }
      open += 1;
      ask(client, client.Put, request, options.tryTimeoutMs).then(
        () => {
          if (done) return;
          report.endpoint = at;
          acknowledged(number, options, state);
          finish();
        },
        (error: unknown) => {
          open -= 1;
          if (done) return;
          const { code = -1, details = String(error) } = error as Partial<grpc.ServiceError>;
          report.errors.push({ atMs: nowMs(), number, endpoint: options.endpoints[at] ?? '', code, details });
          failures += 1;
          // All endpoints failed. Pause, so that the loop does not take CPU time from the etcd members.
          if (failures % clients.length !== 0) tryNext();
          else setTimeout(tryNext, 2);
        },
      );
    };
    tryNext();
  });
}

function acknowledged(number: number, options: ProbeOptions, state: Writing): void {
  const now = nowMs();
  const { report } = state;
  report.acknowledged = number;
  if (number > 1) {
    const gap = { ms: now - state.lastAckMs, atMs: now, number };
    if (gap.ms >= options.noteGapsMs) report.gaps.push(gap);
    if (gap.ms > report.longestGapMs) report.longestGapMs = gap.ms;
  }
  state.lastAckMs = now;
}

/** How many of the acknowledged numbers are not in the store. Every number up to `acknowledged` was acknowledged. */
async function countLost(clients: KvClient[], options: ProbeOptions, acknowledged: number): Promise<number> {
  const found = new Set<string>();
  const end = Buffer.from(keyOf(options.prefix, acknowledged + 1));
  let from = Buffer.from(keyOf(options.prefix, 0));
  for (let more = true, failures = 0; more;) {
    const client = clients[failures % clients.length];
    if (client === undefined) throw new Error('no endpoint');
    try {
      const page = await ask(client, client.Range, { key: from, range_end: end, limit: 5000, keys_only: true }, 5000);
      for (const { key } of page.kvs) found.add(key.toString());
      const last = page.kvs.at(-1);
      more = page.more && last !== undefined;
      if (last !== undefined) from = Buffer.concat([last.key, Buffer.from([0])]);
    } catch (error) {
      failures += 1;
      if (failures > 60) throw error;
      await sleep(250);
    }
  }
  return acknowledged - found.size;
}

/**
 * Raises the probe's priority, because it simulates a client on another host. This works only as root. V8's compiler
 * threads keep theirs, or they would take the cores from etcd.
 */
function goFirst(): void {
  spawnSync('chrt', ['--rr', '--pid', '10', String(process.pid)], { stdio: 'ignore' });
}

async function main(options: ProbeOptions): Promise<void> {
  const sendToParent = (message: ProbeToParent): void => void process.send?.(message);
  const clients = connect(options);
  let stopping = false;
  process.on('message', (message) => {
    if (message === 'stop') stopping = true;
    if (message === 'report') sendToParent({ kind: 'report', report: state.report });
    if (message === 'reset-gap') Object.assign(state.report, { longestGapMs: 0, longestPauseMs: 0 });
  });
  process.on('disconnect', () => process.exit(0)); // the parent has exited

  const report: ProbeReport = {
    acknowledged: 0,
    longestGapMs: 0,
    longestPauseMs: 0,
    gaps: [],
    errors: [],
    endpoint: 0,
    lost: 0,
    elapsedMs: 0,
  };
  const state: Writing = { report, lastAckMs: 0 };
  // As etcd's own client does: a connection to every endpoint is kept, so that changing over costs no handshake.
  const warm = setInterval(() => {
    for (const client of clients) client.getChannel().getConnectivityState(true);
  }, keepWarmMs);
  const pauses = new PerformanceObserver((list) => {
    report.longestPauseMs = Math.max(report.longestPauseMs, ...list.getEntries().map(({ duration }) => duration));
  });
  pauses.observe({ entryTypes: ['gc'] });
  goFirst();
  const beganMs = nowMs();
  for (let number = 1; !stopping; number += 1) {
    await write(number, clients, options, state, () => stopping);
    if (number === 1) sendToParent({ kind: 'writing' });
    await sleep(options.everyMs);
  }
  clearInterval(warm);
  pauses.disconnect();
  report.elapsedMs = nowMs() - beganMs;
  report.lost = await countLost(clients, options, report.acknowledged);
  for (const client of clients) client.close();
  // The report is large after a long outage, and disconnecting before it is sent would lose it.
  const ended: ProbeToParent = { kind: 'ended', report };
  process.send?.(ended, undefined, undefined, () => process.disconnect?.());
}

await main(JSON.parse(process.argv[2] ?? '{}') as ProbeOptions);
