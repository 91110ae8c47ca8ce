/**
 * Decides which releases a node with `releases.require: signed` accepts, from its trusted keys and recorded serials.
 * The check runs after a new tree is verified and before an activation. The guard never runs it, because nothing may
 * block a rollback (P2, P3).
 */
import { chmodSync, existsSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { errno, readLinkHash, readTextOrNull, writeJsonAtomic } from '../../base/files.ts';
import { parseAs } from '../../base/parse-as.ts';
import { nodePaths } from '../../base/paths.ts';
import { ClusterError } from '../../errors.ts';
import { committedHere } from '../committed.ts';
import {
  firstKeys,
  followKeys,
  type KeyRing,
  type KeySet,
  newestKeySet,
  readKeys,
  type Signed,
  signedSchema,
} from './keys.ts';
import { requireNotRevoked, requireSignature, signatureOf, statementOf } from './signature.ts';

/**
 * Returns `signed` if enough keys signed the release, `known` if not but it was committed here before, and `unasked` if
 * signatures are not required. Throws ClusterError 'refused' otherwise.
 */
export type Admit = (dir: string, hash: string) => Promise<'signed' | 'known' | 'unasked'>;

export interface AdmitOptions {
  /** The directory with the trusted keys and the list of commits. On an installed host it belongs to root. */
  base: string;
  required: boolean;
  /** Whether this process may write to `base`. If so, it saves newer keys that come with a release. */
  keeps: boolean;
  /** Wall-clock time, because an expiry is a date. */
  nowMs?: () => number;
}

/** The key set that this node trusts, or null. Throws ClusterError 'refused' if the file is damaged. */
export function trustedKeys(base: string): Signed | null {
  const text = readTextOrNull(nodePaths(base).trustedKeys);
  if (text === null) return null;
  const parsed = parseAs(text, signedSchema);
  if ('value' in parsed) return parsed.value;
  const next = 'remove it, then run as root: claudecluster keys trust keys.json';
  throw new ClusterError('refused', `${nodePaths(base).trustedKeys} is damaged`, { seen: parsed.problem, next });
}

/** Whether the trusted key set revokes this release. False if there is no readable key set. Never throws. */
export function isRevoked(base: string, hash: string): boolean {
  try {
    const held = trustedKeys(base);
    return held !== null && readKeys(held).revoked.includes(hash);
  } catch {
    return false;
  }
}

/** Saves the trusted key set, readable by all users. Throws ClusterError 'disk'. */
export function saveTrustedKeys(base: string, keys: Signed): void {
  const { trustedKeys: path } = nodePaths(base);
  try {
    writeJsonAtomic(path, keys);
    // The daemon's user must be able to read it, regardless of root's umask.
    chmodSync(path, 0o644);
  } catch (cause) {
    const next = 'on an installed host only root may write it';
    throw new ClusterError('disk', `cannot write ${path}`, { seen: errno(cause) || String(cause), next }, cause);
  }
}

/** Whether the release was committed on this node. The installed release counts too, even if no update installed it. */
function ranHere(base: string, hash: string): boolean {
  const { dist, distBak, trial, trialEnding } = nodePaths(base);
  const installed = [trial, trialEnding].some((file) => existsSync(file)) ? distBak : dist;
  return committedHere(base).includes(hash) || readLinkHash(installed) === hash;
}

const stampOf = (dir: string): Promise<string> => readFile(join(dir, 'version.json'), 'utf8');

/**
 * The highest serial among committed releases, from their signatures or the recorded serials. Revoked releases do not
 * count.
 */
async function highestSerial(base: string, keys: KeySet): Promise<number> {
  const hashes = committedHere(base).filter((hash) => !keys.revoked.includes(hash));
  const noted = readSerials(base);
  const serials = hashes.map(async (hash) => {
    const stamp = await stampOf(join(nodePaths(base).releases, hash));
    return statementOf(signatureOf(stamp, hash), keys).serial;
  });
  const signedSerials = await Promise.all(serials.map((serial) => serial.catch(() => 0)));
  return Math.max(0, ...signedSerials, ...hashes.map((hash) => noted[hash] ?? 0));
}

/** `dir` holds the tree that was verified as `hash`. */
export function createAdmit({ base, required, keeps, nowMs = Date.now }: AdmitOptions): Admit {
  if (!required) return async () => 'unasked';
  return async (dir, hash) => {
    let held = trustedKeys(base);
    try {
      if (held === null) throw noKeys(base);
      const stamp = await stampOf(dir);
      const newest = followKeys(held, signatureOf(stamp, hash).keys);
      if (newest !== held && keeps) saveTrustedKeys(base, newest);
      held = newest;
      const keys = readKeys(held);
      requireNotRevoked(hash, keys);
      const serial = requireSignature({ stamp, hash, keys, nowMs: nowMs(), serial: await highestSerial(base, keys) });
      if (keeps) recordSerial(base, hash, serial);
      return 'signed';
    } catch (thrown) {
      // A release that ran here stays available for rollback and repair, even if it is unsigned or its signature has
      // expired.
      if (!ranHere(base, hash)) throw thrown;
      if (held !== null) requireNotRevoked(hash, readKeys(held));
      return 'known';
    }
  };
}

function noKeys(base: string): ClusterError {
  return new ClusterError('refused', 'this node accepts only signed releases, but no keys are trusted yet', {
    seen: `${nodePaths(base).trustedKeys} does not exist`,
    wanted: 'the keys that sign releases',
    next: 'on every host, as root: claudecluster keys trust keys.json',
  });
}

const serialsSchema = z.looseObject({ serials: z.record(z.string(), z.int().min(0)) });
/** More than any node remembers as committed. */
const maxSerials = 100;

/**
 * The recorded serials by buildHash. Empty if the file is unreadable; the signatures are checked as well. Never throws.
 */
export function readSerials(base: string): Record<string, number> {
  try {
    const parsed = parseAs(readTextOrNull(nodePaths(base).signedSerials) ?? '', serialsSchema);
    return 'value' in parsed ? parsed.value.serials : {};
  } catch {
    return {};
  }
}

/**
 * Records the serial of an admitted release, so that an old release does not pass as new after a key rotation. Throws
 * errno errors.
 */
function recordSerial(base: string, hash: string, serial: number): void {
  const known = readSerials(base);
  if (known[hash] === serial) return;
  const others = Object.entries(known).filter(([one]) => one !== hash);
  const serials = Object.fromEntries([...others, [hash, serial]].slice(-maxSerials));
  const path = nodePaths(base).signedSerials;
  writeJsonAtomic(path, { v: 1, serials });
  // The daemon's user must be able to read it, regardless of root's umask.
  chmodSync(path, 0o644);
}

/**
 * Makes the node at `base` trust the newest key set of the ring. Operators use it for the first key set, and for
 * versions that no release has delivered yet. Throws ClusterError 'refused' if the ring does not continue the trusted
 * key set, or 'disk' if the write fails.
 */
export function trustKeys(base: string, ring: KeyRing): KeySet {
  const held = trustedKeys(base);
  const newest = newestKeySet(ring).signed;
  if (held === null) {
    const keys = firstKeys(newest);
    saveTrustedKeys(base, newest);
    return keys;
  }
  const { version } = readKeys(held);
  if (!ring.chain.some(({ text }) => text === held.text)) {
    throw new ClusterError('refused', 'this node trusts other keys', {
      seen: `version ${version}, which is not in that file`,
      wanted: 'a keys.json that includes the key set this node trusts',
      next: `to replace the trusted keys, first remove trusted-keys.json in ${base}, as root, on every host`,
    });
  }
  const next = followKeys(held, ring.chain);
  if (next !== held) saveTrustedKeys(base, next);
  return readKeys(next);
}
