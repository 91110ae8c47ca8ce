/** Measures what a way of backup costs its host and the S3 server. */
import { execFileSync, spawn } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { sumBy } from '../../../src/base/sum.ts';
import type { Fleet } from '../../../test/hosts/support/fleet.ts';
import type { Host } from '../../../test/hosts/support/host.ts';
import type { Bucket } from '../../../test/support/s3.ts';
import type { ProcessMemory } from '../unit-memory.ts';

export interface Traffic {
  requests: number;
  uploadedBytes: number;
}

/** Two doors to the same bucket, each with its own counts. pgBackRest speaks only HTTPS. */
export type Door = 'plain' | 'secure';

export interface Meter {
  address: string;
  ports: Record<Door, number>;
  read(door: Door): Promise<Traffic>;
  stop(): Promise<void>;
}

export interface Cost extends Traffic {
  seconds: number;
  /** Of the whole host. */
  processorSeconds: number;
  peakMb: number;
}

export interface Measured {
  host: Host;
  door: Door;
  /** The processes of the backup that run now. */
  processes(): ProcessMemory[];
}

export async function startMeter(fleet: Fleet, bucket: Bucket): Promise<Meter> {
  const address = new URL(bucket.url.slice('s3:'.length)).hostname;
  const selfSigned = ['req', '-x509', '-newkey', 'rsa:2048', '-nodes', '-subj', '/CN=s3', '-keyout', '-'];
  const pem = execFileSync('openssl', selfSigned, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] });
  const program = fileURLToPath(new URL('meter-main.js', import.meta.url));
  const options = JSON.stringify({ host: address, port: bucket.port, pem });
  const child = spawn(fleet.nodeInLan, [program, options], { stdio: ['pipe', 'pipe', 'inherit'] });
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  const ports = JSON.parse((await lines.next()).value ?? '');
  return {
    address,
    ports,
    async read(door) {
      child.stdin.write('\n');
      return JSON.parse((await lines.next()).value ?? '')[door];
    },
    stop: async () => void child.kill(),
  };
}

const processorSecondsOf = ({ cgroup }: Host): number =>
  Number(/^usage_usec (\d+)/m.exec(readFileSync(join(cgroup, 'cpu.stat'), 'utf8'))?.[1]) / 1e6;

export async function costOf(meter: Meter, { host, door, processes }: Measured, work: () => Promise<unknown>) {
  const before = { ...(await meter.read(door)), processorSeconds: processorSecondsOf(host), ms: performance.now() };
  let peakMb = 0;
  const timer = setInterval(() => {
    peakMb = Math.max(
      peakMb,
      sumBy(processes(), ({ mb }) => mb),
    );
  }, 100);
  await work().finally(() => clearInterval(timer));
  const after = await meter.read(door);
  return {
    seconds: (performance.now() - before.ms) / 1_000,
    processorSeconds: processorSecondsOf(host) - before.processorSeconds,
    requests: after.requests - before.requests,
    uploadedBytes: after.uploadedBytes - before.uploadedBytes,
    peakMb,
  } satisfies Cost;
}
