/** The files for signing releases: the public keys.json, and private keys, which must stay off cluster hosts. */
import { generateKeyPairSync, type KeyObject } from 'node:crypto';
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { createDisk, errno, writeTextAtomic } from '../base/files.ts';
import { parseAs } from '../base/parse-as.ts';
import { findPasteArtifact, readPemText, readUserTextOrNull } from '../base/user-text.ts';
import type { Context, GlobalOptions } from '../client/context.ts';
import { ClusterError } from '../errors.ts';
import { type KeyRing, keyName, type NamedKey, ringSchema } from '../release/signed/keys.ts';
import { publicKeyOf, readPrivateKey } from '../release/signed/sign.ts';
import { hostPaths } from '../systemd/host-paths.ts';
import type { CliCommand } from './register.ts';
import { withGlobals } from './register.ts';

export interface KeyOptions extends GlobalOptions {
  /** Path to keys.json. */
  keys: string;
  /** Paths to private keys. */
  key?: string[];
}

/** Throws ClusterError 'refused' on a cluster host: an attacker who takes it over must not find a signing key. */
export function refuseOnClusterHost({ nodeConfig }: { nodeConfig: string } = hostPaths()): void {
  if (!existsSync(nodeConfig)) return;
  throw new ClusterError('refused', 'this host belongs to a cluster and must not hold signing keys', {
    seen: nodeConfig,
    wanted: 'a machine that is not a node',
    next: 'run the command on another machine; docs/operating/signed-releases.md explains how to store the keys',
  });
}

export function readRing(ctx: Context, { keys }: Pick<KeyOptions, 'keys'>): KeyRing {
  const file = resolve(ctx.cwd, keys);
  const text = readUserTextOrNull(file);
  if (text === null) {
    const next = 'create it with `claudecluster keys init NAME…`, or specify its path with --keys';
    throw new ClusterError('usage', `${file} does not exist`, { wanted: 'a keys.json file', next });
  }
  const parsed = parseAs(text, ringSchema);
  if ('value' in parsed) return parsed.value;
  throw new ClusterError('refused', `${file} is truncated or damaged`, {
    seen: findPasteArtifact(text) ?? parsed.problem,
    next: 'restore it from an intact copy',
  });
}

export function writeRing(ctx: Context, { keys }: Pick<KeyOptions, 'keys'>, ring: KeyRing): void {
  writeTextAtomic(resolve(ctx.cwd, keys), `${JSON.stringify(ring, null, 2)}\n`, createDisk(), 0o644);
}

/** Reads the private keys given with --key. Throws ClusterError 'usage'. */
export function readSigners(ctx: Context, { key = [] }: Pick<KeyOptions, 'key'>): KeyObject[] {
  return key.map((name) => {
    const file = resolve(ctx.cwd, name);
    const text = existsSync(file) ? readPemText(file) : null;
    const found = readPrivateKey(text ?? '');
    if (found !== null) return found;
    const seen = text === null ? 'no such file' : (findPasteArtifact(text) ?? 'no Ed25519 key in PEM');
    throw new ClusterError('usage', `${file} is not a private key`, {
      seen,
      wanted: 'a file created by `claudecluster keys`',
    });
  });
}

/** Creates NAME.key beside keys.json, and never overwrites a file. Throws ClusterError 'usage'. */
export function makeKey(
  ctx: Context,
  { keys }: Pick<KeyOptions, 'keys'>,
  name: string,
): NamedKey & { secret: KeyObject } {
  if (!keyName.test(name)) {
    throw new ClusterError('usage', `invalid key name: ${name}`, {
      wanted: 'lower-case letters, digits, dots and dashes',
    });
  }
  const file = join(dirname(resolve(ctx.cwd, keys)), `${name}.key`);
  const { privateKey } = generateKeyPairSync('ed25519');
  try {
    writeFileSync(file, privateKey.export({ type: 'pkcs8', format: 'pem' }), { mode: 0o600, flag: 'wx' });
  } catch (cause) {
    // A partial key, left by a full disk, would block the next attempt.
    if (errno(cause) !== 'EEXIST') rmSync(file, { force: true });
    const next = 'choose another name or directory';
    throw new ClusterError('usage', `cannot create ${file}`, { seen: errno(cause), next }, cause);
  }
  return { name, key: publicKeyOf(privateKey), secret: privateKey };
}

/** Adds the options for key files. @param signs whether the command takes private keys */
export function withKeys(command: CliCommand, signs = true): CliCommand {
  withGlobals(command).option('--keys <file>', 'file with the public signing keys', 'keys.json');
  if (!signs) return command;
  const collect = (file: string, before: string[] = []): string[] => [...before, file];
  return command.option('--key <file>', 'private key to sign with; repeat for each key (required)', collect);
}
