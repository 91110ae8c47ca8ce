/** Puts the store under load by running `etcdctl check perf` against all members repeatedly. */
import { type ChildProcess, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { join } from 'node:path';
import { etcdTlsPaths, loadNodeConfig } from '../../../src/config/node.ts';
import type { DevCluster } from '../../support/dev-cluster.ts';

/** s: 150 writes a second by 50 clients, m: 1,000 by 200; a run lasts a minute and writes 1 kB each time. */
export type LoadSize = 's' | 'm';

export interface Load {
  /** Throws with etcdctl's output if it could not generate the load. */
  stop(): Promise<void>;
}

/** Starts the load and returns immediately. The load shares disks, cores and etcd members with the cluster. */
export function startLoad(cluster: DevCluster, size: LoadSize): Load {
  const ctl = etcdctl(cluster);
  let stopping = false;
  let child: ChildProcess | null = null;
  let output = '';
  const run = async (): Promise<void> => {
    while (!stopping) {
      // Each run needs a new prefix: etcdctl refuses one that has keys, and an interrupted run leaves its keys behind.
      const prefix = `/check-perf-${randomBytes(4).toString('hex')}/`;
      child = spawn('etcdctl', [...ctl.args, 'check', 'perf', `--load=${size}`, '--prefix', prefix], {
        env: ctl.env,
        stdio: ['ignore', 'pipe', 'pipe'],
      });
      const note = (chunk: Buffer): void => {
        output = `${output}${chunk.toString()}`.slice(-2_000);
      };
      child.stdout?.on('data', note);
      child.stderr?.on('data', note);
      await new Promise<void>((done, failed) => {
        child?.once('close', () => done());
        child?.once('error', failed);
      });
    }
  };
  const beganMs = performance.now();
  const running = run();
  // `stop` reports the error.
  running.catch(() => undefined);
  return {
    async stop() {
      stopping = true;
      child?.kill('SIGKILL');
      await running;
      // Ignore etcdctl's verdict that the store is too slow. Only a failure to run is an error.
      const wordless = performance.now() - beganMs > 5_000 && /Error|refused to|unknown/.test(output);
      if (wordless) throw new Error(`etcdctl check perf --load=${size}: ${output}`);
    },
  };
}

function etcdctl(cluster: DevCluster): { args: string[]; env: NodeJS.ProcessEnv } {
  const configs = cluster.nodes.map(({ base }) => loadNodeConfig(join(base, 'config.yaml')));
  const endpoints = configs.flatMap(({ etcd }) => (etcd && 'client' in etcd ? [`https://${etcd.client}`] : []));
  const tls = configs[0] && etcdTlsPaths(configs[0]);
  if (tls === undefined) throw new Error('the cluster has no nodes');
  const args = ['--endpoints', endpoints.join(','), '--cacert', tls.ca, '--cert', tls.cert, '--key', tls.key];
  return { args, env: { ...process.env, ETCDCTL_API: '3' } };
}
