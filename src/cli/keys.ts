/** Implements `keys …`. Each command writes the next version of keys.json, or makes a node trust the newest one. */

import type { KeyObject } from 'node:crypto';
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { isBuildHash } from '../base/build-hash.ts';
import { ClusterError } from '../errors.ts';
import { type Context, configFile, jsonLine } from '../front/context.ts';
import { parseCount } from '../front/duration.ts';
import { type ExitCode, exit } from '../front/exit-codes.ts';
import { hostPlaces } from '../host/managers/systemd/places.ts';
import type { Keys } from '../release/signed/keys.ts';
import { type KeyRing, newestOf, propose, signNext, waitingFor } from '../release/signed/ring.ts';
import { trustKeys } from '../release/signed/trust.ts';
import { type KeyOptions, makeKey, needOffline, readRing, readSigners, writeRing } from './key-files.ts';

export interface ChangeOptions extends KeyOptions {
  threshold?: string;
}

/** Computes the next version of keys.json. A newly created key also signs that version. */
export type Change = (
  before: Keys,
  options: ChangeOptions,
  ctx: Context,
) => { keys: Omit<Keys, 'type' | 'version'>; made?: KeyObject };

export const addKey =
  ([name = '']: string[]): Change =>
  (before, options, ctx) => {
    const { secret, ...made } = makeKey(ctx, options, name);
    return { keys: { ...before, keys: [...before.keys, made] }, made: secret };
  };

export const rotateKey =
  ([old = '', name = '']: string[]): Change =>
  (before, options, ctx) => {
    needKey(before, old);
    const { secret, ...made } = makeKey(ctx, options, name);
    return { keys: { ...before, keys: before.keys.map((one) => (one.name === old ? made : one)) }, made: secret };
  };

export const revoke =
  ([what = '']: string[]): Change =>
  (before) => {
    if (isBuildHash(what)) return { keys: { ...before, revoked: [...new Set([...before.revoked, what])] } };
    needKey(before, what);
    return { keys: { ...before, keys: before.keys.filter(({ name }) => name !== what) } };
  };

function needKey({ keys }: Keys, wanted: string): void {
  const names = keys.map(({ name }) => name);
  if (names.includes(wanted)) return;
  throw new ClusterError('usage', `no key is called ${wanted}`, {
    seen: names.join(', '),
    wanted: 'one of these names',
  });
}

export async function init(ctx: Context, names: string[], options: ChangeOptions): Promise<ExitCode> {
  needOffline();
  const threshold = parseCount(options.threshold ?? String(Math.floor(names.length / 2) + 1), '--threshold');
  if (threshold > names.length)
    throw new ClusterError('usage', `--threshold ${threshold}`, { wanted: `at most ${names.length}` });
  if (existsSync(resolve(ctx.cwd, options.keys))) {
    const next = 'add a key with `claudecluster keys add NAME`, or choose another file with --keys';
    throw new ClusterError('usage', `${options.keys} already exists`, { next });
  }
  const made = names.map((name) => makeKey(ctx, options, name));
  const keys = { threshold, keys: made.map(({ name, key }) => ({ name, key })), revoked: [] };
  const ring = propose(
    { chain: [], next: null },
    keys,
    made.map(({ secret }) => secret),
  );
  return keep(ctx, options, ring);
}

export async function alter(ctx: Context, options: ChangeOptions, change: Change): Promise<ExitCode> {
  needOffline();
  const ring = readRing(ctx, options);
  const signers = readSigners(ctx, options);
  const { keys, made } = change(newestOf(ring).keys, options, ctx);
  const threshold = options.threshold === undefined ? keys.threshold : parseCount(options.threshold, '--threshold');
  return keep(ctx, options, propose(ring, { ...keys, threshold }, made === undefined ? signers : [...signers, made]));
}

export async function sign(ctx: Context, options: KeyOptions): Promise<ExitCode> {
  needOffline();
  return keep(ctx, options, signNext(readRing(ctx, options), readSigners(ctx, options)));
}

/** Writes keys.json and prints a summary. */
async function keep(ctx: Context, options: KeyOptions, ring: KeyRing): Promise<ExitCode> {
  writeRing(ctx, options, ring);
  const waiting = waitingFor(ring);
  await tell(ctx, options, newestOf(ring).keys, { waiting });
  if (waiting !== null && !options.json) {
    const next = `version ${waiting.version} needs more signatures: ${waiting.wanted.join('; ')} (claudecluster keys sign --key FILE)`;
    await ctx.stdout.write(`${next}\n`);
  }
  return exit.done;
}

async function tell(ctx: Context, { json }: KeyOptions, keys: Keys, more: object = {}): Promise<void> {
  const { version, threshold, revoked } = keys;
  const names = keys.keys.map(({ name }) => name);
  if (json) return jsonLine(ctx, { version, threshold, keys: names, revoked, ...more });
  const gone = revoked.length === 0 ? '' : `; ${revoked.length} revoked`;
  await ctx.stdout.write(`keys, version ${version}: ${threshold} of ${names.join(', ')} must sign a release${gone}\n`);
}

/** Returns the node's base directory. An installed host has one even before it joins; `isNode` is then false. */
async function placeOf(ctx: Context, options: KeyOptions): Promise<{ base: string; isNode: boolean }> {
  const { base, nodeConfig } = hostPlaces();
  const named = options.config ?? ctx.env.CLAUDECLUSTER_CONFIG;
  if (!named && !existsSync(nodeConfig) && existsSync(base)) return { base, isNode: false };
  const { loadNodeConfig } = await import('../daemon/config.ts');
  return { base: loadNodeConfig(configFile(ctx, options, 'node')).base, isNode: true };
}

export async function trust(ctx: Context, options: KeyOptions): Promise<ExitCode> {
  const { base, isNode } = await placeOf(ctx, options);
  const keys = trustKeys(base, readRing(ctx, options));
  if (isNode) {
    const { byHand } = await import('./compose/by-hand.ts');
    const what = `version ${keys.version}: ${keys.keys.map(({ name }) => name).join(', ')}`;
    // The audit entry comes last because it drops root: only root may write the trusted keys, and only the daemon's
    // user the audit log.
    await byHand(ctx, options, { verb: 'trust-keys', what }, async () => undefined);
  }
  await tell(ctx, options, keys);
  return exit.done;
}
