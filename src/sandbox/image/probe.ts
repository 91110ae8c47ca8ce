/** Finds out whether this process could run an image, by entering an empty one. */
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { programLimitMs } from '../../base/program-limit.ts';
import { type ImageSettings, imageMounts, imageRoot, imageState } from '../../ports/images.ts';
import { bypassWorks, type NetworkPlan } from '../../services/network.ts';
import type { ProbeResult } from '../../services/service-host.ts';
import { type Image, invocationOf, ownNetwork } from './enter.ts';
import { cannotEnter } from './program.ts';

const directories = [...imageMounts.hostDirectories, ...imageMounts.temporary, '/etc', imageState];

const settings: ImageSettings = {
  arch: process.arch,
  id: '',
  entrypoint: [],
  command: [],
  workdir: '/',
  env: {},
  user: { uid: 1000, gid: 1000, name: 'probe', isSubstitute: true },
  exposed: [],
  places: {},
};

/**
 * Throws errno errors if it cannot write to `parent`.
 * @param keeper with it, the image gets its own network
 */
export async function probeImage(parent: string, keeper?: string[]): Promise<ProbeResult> {
  using dir = mkdtempDisposableSync(join(parent, 'image-probe-'));
  const state = join(dir.path, 'state');
  mkdirSync(state);
  for (const path of directories) mkdirSync(join(dir.path, imageRoot, path), { recursive: true });
  for (const path of imageMounts.hostFiles) writeFileSync(join(dir.path, imageRoot, path), '');
  return await enter({ settings, dir: dir.path, state, network: ownNetwork(keeper && planOf(keeper)) }).then(
    (output) => ({ reason: '', ...(output.includes(bypassWorks) && { hasBypass: true as const }) }),
    (error) => ({ reason: reasonOf(error) }),
  );
}

const planOf = (keeper: string[]): NetworkPlan => ({
  keeper,
  port: 80,
  door: null,
  published: [],
  furtherDoors: [],
  passages: [{ address: '127.0.0.1', port: 80, hostPort: 80 }],
  reach: 'probe',
  domains: [],
});

/** Returns the standard error. */
async function enter(image: Image): Promise<string> {
  const { argv, env } = invocationOf([], { spec: {}, env: {}, image }, 'direct');
  const [program = '', ...args] = argv;
  return (await promisify(execFile)(program, args, { env, timeout: programLimitMs })).stderr;
}

function reasonOf({ stderr, signal, message }: Error & { stderr?: string; signal?: string }): string {
  if (signal) return `the probe was ended by ${signal}`;
  const lines = (stderr || message).split('\n');
  const first = lines.find((line) => line.includes(cannotEnter)) ?? lines[0] ?? '';
  // The leader logs a refusal again whenever its text changes.
  return first.replace(`claudecluster: ${cannotEnter}: `, '').replace(/\S*image-probe-\w+/, 'the image');
}
