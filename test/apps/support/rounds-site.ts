/** The two applications of counted-writes.ts on an installed host, with rounds into an S3 server. */
import { execFileSync } from 'node:child_process';
import { rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { createRandom, type Random } from '../../../sim/world/random.ts';
import type { HostRounds } from '../../../src/deploy/snapshots/api.ts';
import type { Fleet } from '../../hosts/support/fleet.ts';
import type { Host } from '../../hosts/support/host.ts';
import { type Laptop, startWithLaptop } from '../../hosts/support/laptop.ts';
import { type Bucket, startBucket } from '../../support/s3.ts';
import { waitFor } from '../../support/wait.ts';
import { roundsPackages, type Service, services, writeApplications } from './counted-writes.ts';

export interface RoundsSite {
  fleet: Fleet;
  laptop: Laptop;
  bucket: Bucket;
  /** Seeded by ROUNDS_SEED, or else by the clock. The test prints the seed. */
  random: Random;
  /** Runs a line of the shell on the laptop. Prints and returns what its user sees. */
  type(line: string, exitCode?: number): Promise<string>;
  roundsOf(service: Service): Promise<HostRounds>;
  /** Waits until both services can be restored to this time of the wall clock. */
  untilCovered(atMs: number): Promise<void>;
  /** Boots a host that is off with the disk that it had before its first `setup`. */
  reinstall(host: Host): Promise<void>;
}

export const slowly = { timeoutMs: 600_000, everyMs: 3_000 };

/** The applications run on the first host, and all others are off. */
export async function startRoundsSite(hostCount: number): Promise<RoundsSite> {
  const { fleet, laptop } = await startWithLaptop(hostCount, { also: roundsPackages, privateNetworks: true });
  onTestFinished(fleet.stop);
  const bucket = await startBucket(fleet);
  onTestFinished(bucket.stop);
  const seed = Number(process.env.ROUNDS_SEED ?? Date.now() % 1e6);
  console.log(`ROUNDS_SEED=${seed}`);
  const type = async (line: string, exitCode = 0): Promise<string> => {
    const options = { env: bucket.env, timeoutMs: 600_000 };
    const { code, stdout } = await laptop.run(['sh', '-ec', `exec 2>&1; ${line}`], options);
    console.log(`${new Date().toISOString()} $ ${line}\n${stdout.slice(-3_000)}`);
    expect(code, stdout).toBe(exitCode);
    return stdout;
  };
  const diskOf = ({ root }: Host, name: string): string => join(dirname(root), name);

  for (const host of [laptop.machine, ...fleet.hosts]) await host.ok(['systemctl', 'disable', '--now', 'postgresql']);
  for (const host of fleet.hosts) execFileSync('cp', ['-a', diskOf(host, 'upper'), diskOf(host, 'bare')]);
  for (const host of fleet.hosts.slice(1)) await host.cutPower();
  writeApplications(laptop.home);
  await laptop.own();
  await type('claudecluster setup root@host1 --yes; echo first | claudecluster secrets set shop SECRET_KEY --yes');
  for (const service of services)
    await type(`cd ${service}; claudecluster deploy --yes --version 1.0.0
      claudecluster snapshots setup ${service} --repository ${bucket.url}/${service} --restore-file ~/${service}.restore`);

  return {
    fleet,
    laptop,
    bucket,
    random: createRandom(seed),
    type,
    roundsOf: (service) => roundsOf(laptop, service),
    untilCovered: (atMs) => untilCovered(laptop, services, atMs),
    async reinstall(host) {
      await host.stop();
      for (const name of ['upper', 'work']) rmSync(diskOf(host, name), { recursive: true });
      execFileSync('cp', ['-a', diskOf(host, 'bare'), diskOf(host, 'upper')]);
      await host.boot();
    },
  };
}

/** The rounds of the service's first host. */
export async function roundsOf(laptop: Laptop, service: string): Promise<HostRounds> {
  const { stdout } = await laptop.run(['claudecluster', 'snapshots', 'status', service, '--json']);
  return JSON.parse(stdout).snapshots.hosts[0].rounds;
}

/** Waits until these services can be restored to this time of the wall clock. */
export async function untilCovered(laptop: Laptop, names: readonly string[], atMs: number): Promise<void> {
  const isCovered = async (service: string): Promise<boolean> =>
    (await roundsOf(laptop, service)).spans.some(({ to }) => Date.parse(to) >= atMs);
  for (const service of names) await waitFor(`a round of ${service}`, () => isCovered(service), slowly);
}

/** The passing of real time is what these tests examine. */
export const untilWallClock = (atMs: number): Promise<unknown> =>
  waitFor('the chosen time', () => Date.now() >= atMs, { timeoutMs: atMs - Date.now() + 60_000, everyMs: 20 });
