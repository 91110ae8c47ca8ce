/**
 * A client that writes to the store continuously. It runs in a separate process, so that the test or benchmark does not
 * affect its timing. write-probe-main.ts explains how gaps are measured.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { etcdTlsPaths, loadNodeConfig } from '../../src/config/node.ts';
import type { DevCluster } from './dev-cluster.ts';

export interface ProbeOptions {
  /** host:port of every etcd member. */
  endpoints: string[];
  /** PEM files. */
  tls: { ca: string; cert: string; key: string };
  /** The prefix of the probe's keys. */
  prefix: string;
  /** Pause between an acknowledgement and the next write, ms: it counts as part of the gap. */
  everyMs: number;
  /** Deadline of one try, ms. */
  tryTimeoutMs: number;
  /** A write without an answer for this long goes to another endpoint too, ms. */
  hedgeMs: number;
  /** Gaps of at least this length are listed one by one, ms. */
  noteGapsMs: number;
}

export interface ProbeReport {
  /** Numbers 1 … acknowledged were acknowledged. */
  acknowledged: number;
  /** Longest time between two acknowledgements, ms. */
  longestGapMs: number;
  /** The probe's own longest pause for garbage collection, ms. A gap may include it. */
  longestPauseMs: number;
  gaps: { ms: number; atMs: number; number: number }[];
  errors: { atMs: number; number: number; endpoint: string; code: number; details: string }[];
  /** Index of the endpoint that it writes to now. */
  endpoint: number;
  /** Acknowledged numbers that the store does not have. Known after `stop`. */
  lost: number;
  elapsedMs: number;
}

export type ProbeToParent =
  { kind: 'writing' } | { kind: 'report'; report: ProbeReport } | { kind: 'ended'; report: ProbeReport };

export interface WriteProbe {
  /** Returns the results so far. */
  report(): Promise<ProbeReport>;
  /** Resets the longest gap and the longest pause. */
  resetGap(): void;
  /** Stops writing, reads everything back, and returns the results. */
  stop(): Promise<ProbeReport>;
  /** Kills the process immediately. */
  kill(): void;
}

/** The store that the probe writes to. */
export type ProbeTarget = Pick<ProbeOptions, 'endpoints' | 'tls'>;

/**
 * A pause of the probe would count as a gap of the store. Collecting a small young generation takes about a
 * millisecond, and a full collection, which takes 30 ms or more, waits until the heap has grown to 1 GB.
 */
const withoutLongPauses = [
  '--max-semi-space-size=1',
  '--initial-old-space-size=1024',
  '--no-memory-reducer',
  '--single-threaded-gc',
];

/** Starts the probe and returns once its first write was acknowledged. */
export async function startWriteProbe(
  target: DevCluster | ProbeTarget,
  options: Partial<ProbeOptions> = {},
  /** A wrapper to run instead of Node.js, for a probe in another network namespace. */
  execPath?: string,
): Promise<WriteProbe> {
  const where = 'endpoints' in target ? target : votersOf(target);
  const all: ProbeOptions = {
    prefix: '/probe/',
    everyMs: 5,
    tryTimeoutMs: 1000,
    hedgeMs: 15,
    noteGapsMs: 50,
    ...where,
    ...options,
  };
  const main = fileURLToPath(new URL('./write-probe-main.ts', import.meta.url));
  const child = fork(main, [JSON.stringify(all)], {
    ...(execPath === undefined ? {} : { execPath }),
    execArgv: withoutLongPauses,
    detached: true, // Ctrl-C reaches only the parent; the child exits with it
    stdio: ['ignore', 'ignore', 'inherit', 'ipc'],
  });
  await next(child, 'writing');
  return {
    report: async () => {
      child.send('report');
      return (await next(child, 'report')).report;
    },
    resetGap: () => void child.send('reset-gap'),
    stop: async () => {
      child.send('stop');
      return (await next(child, 'ended')).report;
    },
    kill: () => void child.kill('SIGKILL'),
  };
}

/** The endpoints of all voters, and the certificate of one of them. */
export function votersOf(cluster: DevCluster): ProbeTarget {
  const configs = cluster.nodes.map(({ base }) => loadNodeConfig(join(base, 'config.yaml')));
  const [first] = configs.flatMap(({ etcd }) => etcd ?? []);
  const endpoints =
    first !== undefined && 'endpoints' in first
      ? first.endpoints
      : configs.flatMap(({ etcd }) => (etcd && 'client' in etcd ? [etcd.client] : []));
  const tls = configs[0] && etcdTlsPaths(configs[0]);
  if (tls === undefined) throw new Error('the cluster has no nodes');
  return { endpoints, tls };
}

/** The next message of one kind. Rejects when the probe ends without it. */
function next<Kind extends ProbeToParent['kind']>(
  child: ChildProcess,
  kind: Kind,
): Promise<Extract<ProbeToParent, { kind: Kind }>> {
  return new Promise((resolve, reject) => {
    const onMessage = (message: unknown): void => {
      if ((message as ProbeToParent).kind !== kind) return;
      finish();
      resolve(message as Extract<ProbeToParent, { kind: Kind }>);
    };
    const onExit = (code: number | null): void => {
      finish();
      reject(new Error(`the write probe ended (exit code ${code}) before it reported '${kind}'`));
    };
    const finish = (): void => {
      child.off('message', onMessage);
      child.off('exit', onExit);
    };
    child.on('message', onMessage);
    child.on('exit', onExit);
  });
}
