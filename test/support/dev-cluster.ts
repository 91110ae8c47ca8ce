/** A real cluster on this machine: daemons, etcd members and certificates of its own, started by the built CLI. */
import { type Dirent, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { nodePaths } from '../../src/base/paths.ts';
import type { ClusterStatus } from '../../src/cluster/control/status.ts';
import type { UpdateRecord } from '../../src/cluster/update/record.ts';
import { restrictToPrefix, startTestEtcd, type TestEtcd } from '../cluster/support/etcd.ts';
import { type CliOptions, type CliResult, cli, cliOk } from './cli.ts';
import { type ProcessInfo, processesUsing } from './processes.ts';
import { removeDir, tempDir } from './temp.ts';
import { waitFor } from './wait.ts';

export interface DevNode {
  nodeId: string;
  address: string;
  /** The node's base directory: dist, releases, data, log. */
  base: string;
}

export interface DevCluster {
  dir: string;
  /** The client configuration with the operator's certificate, for --config. */
  config: string;
  nodes: DevNode[];
  /** Runs the CLI against this cluster. */
  cli(args: string[], options?: CliOptions): Promise<CliResult>;
  status(): Promise<ClusterStatus>;
  /** The full record of an update. Default: the newest update. */
  record(updateId?: string): Promise<UpdateRecord>;
  /** Last lines of every node's log, for a failure's message. */
  logs(lines?: number): string;
  /** The same cluster through the CLI of another build (its index.js). `undefined` selects this checkout's CLI. */
  through(bundle: string | undefined): DevCluster;
  /** Ends every process of the cluster, removes its directory, and throws if anything was left running. */
  stop(): Promise<void>;
}

export interface DevClusterOptions {
  /** Default 3. */
  nodes?: number;
  /** The number of additional workers. Default 0. */
  workers?: number;
  /** Membership heartbeat in ms. Default 1,000. */
  heartbeatMs?: number;
  /** The lifetime of node certificates, as a duration. Default: they outlive the cluster. */
  certificateLife?: string;
  /** The cluster's directory. Default: a new temporary directory. */
  dir?: string;
  /** Directory of the build that the nodes begin with; default: that of the CLI that makes it. */
  release?: string;
  /** The index.js of the build that creates the cluster. Default: the build of this checkout. */
  bundle?: string;
  /** How long to wait until all nodes are healthy, in ms. Default 60,000. */
  startMs?: number;
  /** Cancels the start. */
  signal?: AbortSignal;
}

/** Starts a cluster and returns when every node is healthy. When that fails, everything is stopped and the logs are in the error. */
export async function startDevCluster(options: DevClusterOptions = {}): Promise<DevCluster> {
  const dir = options.dir ?? tempDir('dev');
  const bundle = options.bundle === undefined ? {} : { bundle: options.bundle };
  const nodes = String(options.nodes ?? 3);
  const heartbeat = `${options.heartbeatMs ?? 1000}ms`;
  const args = ['dev', 'up', '--nodes', nodes, '--dir', dir, '--heartbeat', heartbeat, '--detach', '--json'];
  if (options.release !== undefined) args.push('--release', options.release);
  if (options.certificateLife !== undefined) args.push('--certificate-life', options.certificateLife);
  if (options.workers !== undefined) args.push('--workers', String(options.workers));
  if (options.startMs !== undefined) args.push('--timeout', `${options.startMs}ms`);
  // The same suites can run against an external, shared etcd.
  const externalEtcd = process.env.CLUSTER_ETCD === 'external' ? await startTestEtcd(3) : undefined;
  if (externalEtcd !== undefined) {
    await restrictToPrefix(externalEtcd, sharedPrefix);
    args.push('--etcd', sectionOf(externalEtcd));
  }
  const etcd = externalEtcd === undefined ? {} : { stopEtcd: externalEtcd.stop };
  try {
    const signal = options.signal ? { signal: options.signal } : {};
    const { json } = await cliOk(args, { ...bundle, ...signal, timeoutMs: (options.startMs ?? 60_000) + 60_000 });
    const up = json.at(-1) as { dir: string; config: string; nodes: DevNode[] };
    return devCluster(dir, up.config, up.nodes, { ...bundle, ...etcd });
  } catch (failed) {
    const evidence = logsBelow(dir, 40);
    if (!options.signal?.aborted) await stopDevCluster(dir, bundle).catch(() => undefined);
    await externalEtcd?.stop();
    throw new Error(`the cluster did not start\n${evidence}`, { cause: failed });
  }
}

/**
 * Stops the cluster in `dir`, even if it never became healthy, and removes the directory. Processes that `dev down`
 * leaves behind are killed and reported as an error.
 */
export async function stopDevCluster(dir: string, options: CliOptions = {}): Promise<void> {
  const down = await cli(['dev', 'down', '--dir', dir], { ...options, timeoutMs: 60_000 });
  const left = await remaining(dir, 5000);
  for (let round = 0; round < 10 && (await remaining(dir, 200)).length > 0; round += 1) {
    for (const { pid } of processesUsing(dir)) kill(pid); // in rounds: a supervisor may start one more in between
  }
  removeDir(dir);
  if (left.length === 0) return;
  const names = left.map(({ pid, argv }) => `${pid}: ${argv.join(' ')}`).join('\n');
  throw new Error(`dev down (exit code ${down.code}) left processes behind:\n${names}\n${down.stderr}`);
}

/** Waits up to `ms` for the processes that use the directory to exit. Returns those that remain. */
async function remaining(dir: string, ms: number): Promise<ProcessInfo[]> {
  const none = waitFor('no process to be left', () => processesUsing(dir).length === 0, { timeoutMs: ms });
  return none.then(
    () => [],
    () => processesUsing(dir),
  );
}

const sharedPrefix = '/others/and/we';

/** The external etcd's members have the same names as the nodes, but are unrelated to them. */
function sectionOf({ dir, endpoints, tlsFiles: tls }: TestEtcd): string {
  const file = join(dir, 'etcd.yaml');
  writeFileSync(file, JSON.stringify({ endpoints, tls, prefix: sharedPrefix }));
  return file;
}

interface Held extends CliOptions {
  stopEtcd?: () => Promise<void>;
}

function devCluster(dir: string, config: string, nodes: DevNode[], held: Held): DevCluster {
  const { stopEtcd, ...bundle } = held;
  const run = (args: string[], options: CliOptions = {}): Promise<CliResult> =>
    cli(args, { ...bundle, config, ...options });
  const document = async <T>(args: string[]): Promise<T> => (await cliOk(args, { ...bundle, config })).json.at(-1) as T;
  return {
    dir,
    config,
    nodes,
    cli: run,
    status: () => document<ClusterStatus>(['status', '--json']),
    record: async (updateId) =>
      document<UpdateRecord>(['updates', 'show', updateId ?? (await newest(document)), '--json']),
    logs: (lines = 40) => logsBelow(dir, lines),
    through: (other) => devCluster(dir, config, nodes, other === undefined ? {} : { bundle: other }),
    stop: async () => {
      await stopDevCluster(dir, bundle).finally(() => stopEtcd?.());
    },
  };
}

async function newest(document: <T>(args: string[]) => Promise<T>): Promise<string> {
  const [last] = await document<{ id: string }[]>(['updates', 'list', '--limit', '1', '--json']);
  if (last === undefined) throw new Error('no update is recorded');
  return last.id;
}

/** The last log lines of the nodes below `dir`. etcd's log is verbose and rarely relevant. */
function logsBelow(dir: string, lines: number): string {
  const nodes = list(dir).filter((entry) => entry.isDirectory());
  return nodes
    .flatMap((node) => {
      const { log } = nodePaths(join(dir, node.name));
      const ours = list(log).filter((file) => file.name !== 'etcd.log');
      return ours.map((file) => join(log, file.name));
    })
    .map((file) => `--- ${file}\n${tail(file, lines)}`)
    .join('\n');
}

function kill(pid: number): void {
  try {
    process.kill(pid, 'SIGKILL');
  } catch {
    // The process has already exited.
  }
}

function list(dir: string): Dirent[] {
  try {
    return readdirSync(dir, { withFileTypes: true });
  } catch {
    return [];
  }
}

function tail(file: string, lines: number): string {
  try {
    return readFileSync(file, 'utf8').trimEnd().split('\n').slice(-lines).join('\n');
  } catch {
    return '';
  }
}
