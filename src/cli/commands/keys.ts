/**
 * `claudecluster keys …`: manages the keys that sign releases. Each command writes the next version of keys.json, or
 * makes a node trust the newest one.
 */
import type { KeyObject } from 'node:crypto';
import { existsSync } from 'node:fs';
import { resolve } from 'node:path';
import { isBuildHash } from '../../base/build-hash.ts';
import { type Context, configFile, jsonLine } from '../../client/context.ts';
import { parseCount } from '../../client/duration.ts';
import { type ExitCode, exit } from '../../client/exit-codes.ts';
import { ClusterError } from '../../errors.ts';
import { trustKeys } from '../../release/signed/admit.ts';
import { type KeyRing, type KeySet, newestKeySet } from '../../release/signed/keys.ts';
import { pendingSignatures, propose, signNext } from '../../release/signed/sign.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import {
  type KeyOptions,
  makeKey,
  readRing,
  readSigners,
  refuseOnClusterHost,
  withKeys,
  writeRing,
} from '../key-files.ts';
import type { CliCommand } from '../register.ts';
import { type Register, withGlobals } from '../register.ts';

export const register: Register = (program) => {
  const keys = program.command('keys').description("manage the keys that sign claudecluster's own releases");
  withThreshold(withKeys(keys.command('init'), false))
    .description('create a private key for each signer, and keys.json with the public keys; run outside the cluster')
    .argument('<NAME...>', 'signer names; each key is written to NAME.key beside keys.json')
    .examples('claudecluster keys init ann bob cid --threshold 2')
    .runs(init);
  registerChanges(keys);
  withKeys(keys.command('sign'))
    .description('sign the pending version of keys.json, when several people hold the keys')
    .examples('claudecluster keys sign --key bob.key')
    .runs(sign);
  withGlobals(keys.command('trust'))
    .description(
      'make this node trust the keys; run as root on every host (later versions arrive with signed releases)',
    )
    .argument('<FILE>', 'path to keys.json, which contains only public keys')
    .examples('claudecluster keys trust keys.json')
    .runs((ctx, file: string, options: KeyOptions) => trust(ctx, { ...options, keys: file }));
};

function withThreshold(command: CliCommand): CliCommand {
  return command.option(
    '--threshold <count>',
    'number of signatures required (default: unchanged; initially a majority)',
  );
}

function registerChanges(keys: CliCommand): void {
  const add = (name: string, description: string, example: string): CliCommand =>
    withThreshold(withKeys(keys.command(name)))
      .description(description)
      .examples(example);
  const nameHelp = 'signer name; the key is written to NAME.key beside keys.json';
  add('add', 'add a signing key', 'claudecluster keys add dee --key ann.key --key bob.key')
    .argument('<NAME>', nameHelp)
    .runs(addKey);
  add(
    'rotate',
    'replace a signing key with a new one',
    'claudecluster keys rotate ann ann-2 --key ann.key --key bob.key',
  )
    .argument('<OLD>', 'name of the key to replace')
    .argument('<NAME>', nameHelp)
    .runs(rotateKey);
  add(
    'revoke',
    'revoke a signing key, or a build that must no longer run',
    'claudecluster keys revoke ann --key bob.key --key cid.key',
  )
    .argument('<KEY|HASH>', 'key name, or full build hash')
    .runs(revoke);
}

interface ThresholdOptions extends KeyOptions {
  threshold?: string;
}

/** Computes the next version of keys.json. A newly created key also signs that version. */
type NextKeys = (before: KeySet) => { keys: Omit<KeySet, 'type' | 'version'>; made?: KeyObject };

function addKey(ctx: Context, name: string, options: ThresholdOptions): Promise<ExitCode> {
  return changeKeys(ctx, options, (before) => {
    const { secret, ...made } = makeKey(ctx, options, name);
    return { keys: { ...before, keys: [...before.keys, made] }, made: secret };
  });
}

function rotateKey(ctx: Context, old: string, name: string, options: ThresholdOptions): Promise<ExitCode> {
  return changeKeys(ctx, options, (before) => {
    requireKey(before, old);
    const { secret, ...made } = makeKey(ctx, options, name);
    return { keys: { ...before, keys: before.keys.map((one) => (one.name === old ? made : one)) }, made: secret };
  });
}

function revoke(ctx: Context, what: string, options: ThresholdOptions): Promise<ExitCode> {
  return changeKeys(ctx, options, (before) => {
    if (isBuildHash(what)) return { keys: { ...before, revoked: [...new Set([...before.revoked, what])] } };
    requireKey(before, what);
    return { keys: { ...before, keys: before.keys.filter(({ name }) => name !== what) } };
  });
}

function requireKey({ keys }: KeySet, wanted: string): void {
  const names = keys.map(({ name }) => name);
  if (names.includes(wanted)) return;
  throw new ClusterError('usage', `no key is called ${wanted}`, {
    seen: names.join(', '),
    wanted: 'one of these names',
  });
}

async function init(ctx: Context, names: string[], options: ThresholdOptions): Promise<ExitCode> {
  refuseOnClusterHost();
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
  return saveKeys(ctx, options, ring);
}

async function changeKeys(ctx: Context, options: ThresholdOptions, nextKeys: NextKeys): Promise<ExitCode> {
  refuseOnClusterHost();
  const ring = readRing(ctx, options);
  const signers = readSigners(ctx, options);
  const { keys, made } = nextKeys(newestKeySet(ring).keys);
  const threshold = options.threshold === undefined ? keys.threshold : parseCount(options.threshold, '--threshold');
  return saveKeys(
    ctx,
    options,
    propose(ring, { ...keys, threshold }, made === undefined ? signers : [...signers, made]),
  );
}

async function sign(ctx: Context, options: KeyOptions): Promise<ExitCode> {
  refuseOnClusterHost();
  return saveKeys(ctx, options, signNext(readRing(ctx, options), readSigners(ctx, options)));
}

/** Writes keys.json and prints a summary. */
async function saveKeys(ctx: Context, options: KeyOptions, ring: KeyRing): Promise<ExitCode> {
  writeRing(ctx, options, ring);
  const waiting = pendingSignatures(ring);
  await printKeys(ctx, options, newestKeySet(ring).keys, { waiting });
  if (waiting !== null && !options.json) {
    const next = `version ${waiting.version} needs more signatures: ${waiting.wanted.join('; ')} (claudecluster keys sign --key FILE)`;
    await ctx.stdout.write(`${next}\n`);
  }
  return exit.done;
}

async function printKeys(ctx: Context, { json }: KeyOptions, keys: KeySet, more: object = {}): Promise<void> {
  const { version, threshold, revoked } = keys;
  const names = keys.keys.map(({ name }) => name);
  if (json) return jsonLine(ctx, { version, threshold, keys: names, revoked, ...more });
  const revokedText = revoked.length === 0 ? '' : `; ${revoked.length} revoked`;
  await ctx.stdout.write(
    `keys, version ${version}: ${threshold} of ${names.join(', ')} must sign a release${revokedText}\n`,
  );
}

/** Returns the node's base directory. An installed host has one even before it joins; `isNode` is then false. */
async function findNodeBase(ctx: Context, options: KeyOptions): Promise<{ base: string; isNode: boolean }> {
  const { base, nodeConfig } = hostPaths();
  const named = options.config ?? ctx.env.CLAUDECLUSTER_CONFIG;
  if (!named && !existsSync(nodeConfig) && existsSync(base)) return { base, isNode: false };
  const { loadNodeConfig } = await import('../../config/node.ts');
  return { base: loadNodeConfig(configFile(ctx, options, 'node')).base, isNode: true };
}

async function trust(ctx: Context, options: KeyOptions): Promise<ExitCode> {
  const { base, isNode } = await findNodeBase(ctx, options);
  const keys = trustKeys(base, readRing(ctx, options));
  if (isNode) {
    const { withAuditEntries } = await import('../compose/audit-manual-command.ts');
    const what = `version ${keys.version}: ${keys.keys.map(({ name }) => name).join(', ')}`;
    // The audit entry comes last because it drops root: only root may write the trusted keys, and only the daemon's
    // user the audit log.
    await withAuditEntries(ctx, options, { verb: 'trust-keys', what }, async () => undefined);
  }
  await printKeys(ctx, options, keys);
  return exit.done;
}
