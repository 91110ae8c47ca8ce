/** Verifies that a backup is unchanged and is a valid etcd snapshot. */
import { execFile } from 'node:child_process';
import { createHash } from 'node:crypto';
import { createReadStream } from 'node:fs';
import { promisify } from 'node:util';
import { hasMetaMagic, metaMagicEnd } from './database.ts';
import { type BackupManifest, manifestPathOf, readManifest } from './files.ts';
import { snapshotTool, toolEnv } from './snapshot-tool.ts';

interface Check {
  name: 'manifest' | 'hash' | 'structure' | 'etcd';
  ok: boolean;
  seen: string;
  /** This host has no tool for the check. This does not count as a failure. */
  unchecked?: true;
}

export interface BackupFinding {
  file: string;
  manifest: BackupManifest | null;
  ok: boolean;
  /** The checks that ran, with their results. */
  checks: Check[];
}

/** etcd ends a snapshot with the SHA-256 of the preceding bytes. */
const digestBytes = 32;

interface SnapshotSummary {
  bytes: number;
  sha256: string;
  /** Why the file is not a valid etcd snapshot; '' if it is valid. */
  broken: string;
}

/** Reads the file once. Throws errno errors. */
export async function readSnapshot(file: string): Promise<SnapshotSummary> {
  const all = createHash('sha256');
  const body = createHash('sha256');
  let bytes = 0;
  let head = Buffer.alloc(0);
  let held = Buffer.alloc(0);
  for await (const chunk of createReadStream(file, { highWaterMark: 1 << 20 }) as AsyncIterable<Buffer>) {
    all.update(chunk);
    bytes += chunk.length;
    if (head.length < metaMagicEnd) head = Buffer.concat([head, chunk.subarray(0, metaMagicEnd)]);
    held = Buffer.concat([held, chunk]);
    const before = Math.max(0, held.length - digestBytes);
    body.update(held.subarray(0, before));
    held = held.subarray(before);
  }
  const broken = !hasMetaMagic(head)
    ? 'not an etcd database'
    : held.equals(body.digest())
      ? ''
      : 'the SHA-256 at the end of the file does not match its content';
  return { bytes, sha256: all.digest('hex'), broken };
}

/** Never throws: a read error becomes a failed check. */
export async function verifyBackup(file: string): Promise<BackupFinding> {
  const manifest = readManifest(manifestPathOf(file));
  const checks: Check[] = [];
  const check = (name: Check['name'], wrong: string, success: string, more: Pick<Check, 'unchecked'> = {}): void => {
    checks.push({ name, ok: wrong === '', seen: wrong || success, ...more });
  };
  try {
    const read = await readSnapshot(file);
    check('manifest', manifest === null ? 'missing or unreadable' : '', 'found');
    if (manifest !== null) {
      const isSame = read.sha256 === manifest.sha256 && read.bytes === manifest.bytes;
      check(
        'hash',
        isSame ? '' : `${read.bytes} bytes, SHA-256 ${read.sha256}: does not match the manifest`,
        read.sha256,
      );
    }
    if (!file.endsWith('.sealed')) {
      check('structure', read.broken, 'an intact backup');
      if (read.broken === '') {
        const { wrong, seen, ...more } = await runSnapshotStatus(file);
        check('etcd', wrong, seen, more);
      }
    }
  } catch (error) {
    check('hash', `cannot be read: ${(error as Error).message}`, '');
  }
  return { file, manifest, ok: checks.every((one) => one.ok), checks };
}

/** Runs `snapshot status` with etcd's own tool. */
async function runSnapshotStatus(file: string): Promise<{ wrong: string; seen: string; unchecked?: true }> {
  const found = await snapshotTool();
  if ('none' in found) return { wrong: '', seen: `cannot be checked here: ${found.none}`, unchecked: true };
  const { tool } = found;
  try {
    const argv = ['snapshot', 'status', file, '--write-out', 'json'];
    const { stdout } = await promisify(execFile)(tool, argv, { env: toolEnv() });
    return { wrong: '', seen: `${tool}: ${stdout.trim()}` };
  } catch (error) {
    return { wrong: `${tool}: ${(error as Error).message.slice(0, 500)}`, seen: '' };
  }
}
