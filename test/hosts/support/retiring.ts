/** What the tests of `nodes retire` do on their laptop. */
import { spawn } from 'node:child_process';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import type { ClusterStatus } from '../../../src/cluster/control/status.ts';
import { patience } from '../../support/patience.ts';
import { waitFor } from '../../support/wait.ts';
import type { Host } from './host.ts';
import type { Laptop, RunOptions } from './laptop.ts';

export const timeoutMs = 600_000 * patience;

/** Runs the client, expects its exit code, and prints and returns what its user sees. */
export async function client(laptop: Laptop, words: string, code = 0, options: RunOptions = {}): Promise<string> {
  const ran = await laptop.run(['sh', '-c', `claudecluster ${words} 2>&1`], { timeoutMs, ...options });
  process.stdout.write(`$ claudecluster ${words}\n${ran.stdout}\n`);
  expect(ran.code, ran.stdout).toBe(code);
  return ran.stdout;
}

export async function rolesSeenBy(machine: Pick<Host, 'run'>): Promise<string[]> {
  const { stdout, stderr } = await machine.run(['claudecluster', 'status', '--json']);
  const { nodes }: ClusterStatus = JSON.parse(stdout);
  expect(nodes, stdout + stderr).toBeDefined();
  return nodes.map(({ nodeId, role, healthy }) => `${nodeId} ${role}${healthy ? '' : ' (unhealthy)'}`);
}

/** The laptop has no DNS server, so its names are in /etc/hosts. */
export function pointAt({ machine }: Laptop, domains: string[], ...addresses: string[]): void {
  const file = join(machine.root, 'etc/hosts');
  const others = readFileSync(file, 'utf8').replace(/^.*\.test\n/gm, '');
  writeFileSync(file, others + addresses.map((address) => `${address} ${domains.join(' ')}\n`).join(''));
}

export const has = (host: Host, path: string): boolean => existsSync(join(host.root, path));
export const demotionFile = 'etc/claudecluster/operator/demotion.json';

/** Starts the client, and runs `fault` as soon as `condition` holds. `fault` can kill the client, which must then fail. */
export async function interrupt(
  laptop: Laptop,
  words: string,
  condition: () => boolean,
  fault: (signal: (name: NodeJS.Signals) => void) => unknown,
): Promise<string> {
  const [file, ...args] = laptop.command(['sh', '-c', `echo $$ > client.pid; exec claudecluster ${words} 2>&1`]);
  const child = spawn(file, args, { stdio: ['ignore', 'pipe', 'inherit'] });
  let output = '';
  child.stdout.on('data', (chunk) => {
    output += chunk;
  });
  const ended = new Promise<number | null>((resolve) => child.once('close', resolve));
  await waitFor('the moment of the fault', () => condition() || child.exitCode !== null, { timeoutMs, everyMs: 5 });
  expect(child.exitCode, output).toBeNull();
  const pid = readFileSync(join(laptop.home, 'client.pid'), 'utf8').trim();
  await fault((name) => void laptop.run(['sh', '-c', `kill -${name.slice(3)} ${pid}`]));
  const code = await ended;
  process.stdout.write(`$ claudecluster ${words}\n${output}[exit code ${code}]\n\n`);
  expect(code, output).not.toBe(0);
  return output;
}

/** Returns once ssh can log in again. */
export async function boot(laptop: Laptop, host: Host): Promise<void> {
  await host.boot();
  const logsIn = async (): Promise<boolean> => (await laptop.run(['ssh', `root@${host.name}`, 'true'])).code === 0;
  await waitFor(`ssh to ${host.name}`, logsIn, { timeoutMs, everyMs: 500 });
}
