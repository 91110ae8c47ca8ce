/** Finds out whether this process could run an image, by entering an empty one. */
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { programLimitMs } from '../../base/program-limit.ts';
import { type ImageSettings, imageMounts, imageRoot, imageState } from '../../ports/images.ts';
import type { NetworkPlan } from '../../services/network.ts';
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
 * Returns '', or the step that failed and its error. Throws errno errors if it cannot write to `parent`.
 * @param keeper with it, the image gets its own network
 */
export async function probeImage(parent: string, keeper?: string[]): Promise<string> {
  using dir = mkdtempDisposableSync(join(parent, 'image-probe-'));
  const state = join(dir.path, 'state');
  mkdirSync(state);
  for (const path of directories) mkdirSync(join(dir.path, imageRoot, path), { recursive: true });
  for (const path of imageMounts.hostFiles) writeFileSync(join(dir.path, imageRoot, path), '');
  return await enter({ settings, dir: dir.path, state, network: ownNetwork(keeper && planOf(keeper)) }).then(
    () => '',
    reasonOf,
  );
}

const planOf = (keeper: string[]): NetworkPlan => ({
  keeper,
  port: 80,
  door: null,
  published: null,
  passages: [{ address: '127.0.0.1', port: 80, hostPort: 80 }],
  reach: 'probe',
  domains: [],
});

async function enter(image: Image): Promise<void> {
  const { argv, env } = invocationOf([], { spec: {}, env: {}, image }, 'direct');
  const [program = '', ...args] = argv;
  await promisify(execFile)(program, args, { env, timeout: programLimitMs });
}

function reasonOf({ stderr, signal, message }: Error & { stderr?: string; signal?: string }): string {
  if (signal) return `the probe was ended by ${signal}`;
  const [first = ''] = (stderr || message).split('\n');
  // The leader logs a refusal again whenever its text changes.
  return first.replace(`claudecluster: ${cannotEnter}: `, '').replace(/\S*image-probe-\w+/, 'the image');
}
