/**
 * The files that the daemon and the readiness server exchange. The two are updated separately, so fields may only be
 * added.
 * - rotation/listen: the address to serve. The server parses no configuration
 * - rotation/NAME.json: the daemon's verdict on one instance
 * - asked.json: when the server was last asked about each service
 */
import { chmodSync, existsSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { isAddress } from '../base/address.ts';
import { makeDir, quietly, readOrEmpty, writeTextAtomic } from '../base/files.ts';
import { isCount, isText, readFields } from '../base/strict-fields.ts';
import type { Rotation } from './messages.ts';

export interface Verdict {
  /** The start of the service that `state` applies to. */
  incarnation: string;
  state: Rotation['state'];
  /** A healthy process beside it, which is in rotation as soon as it serves. */
  beside?: string;
  /** The instance is in rotation whatever its state, also after further starts. */
  lastResort: boolean;
  /** When everything except the state 'in' expires: CLOCK_MONOTONIC, ms. */
  untilMs: number;
}

export interface RotationPaths {
  dir: string;
  askedFile: string;
  /** Files of another boot count as missing. */
  bootId: string;
}

/** The daemon's side. */
export interface RotationFiles {
  read(service: string): Verdict | null;
  /** Throws errno errors. */
  write(service: string, verdict: Verdict): void;
  remove(service: string): void;
  /** CLOCK_MONOTONIC, ms. It may be `askedPrecisionMs` too early. */
  askedAtMs(service: string): number | undefined;
}

export const askedPrecisionMs = 5_000;
/** Every verdict has this size, so that one can overwrite another on a full disk. */
const verdictBytes = 512;

export const rotationDirOf = (own: string): string => join(own, 'rotation');
const verdictFile = (dir: string, service: string): string => join(dir, `${service}.json`);

export function createRotationFiles(paths: RotationPaths): RotationFiles {
  const { dir, bootId } = paths;
  return {
    read: (service) => readVerdict(paths, service),
    write: (service, verdict) =>
      replaceFile(verdictFile(dir, service), JSON.stringify({ bootId, ...verdict }).padEnd(verdictBytes)),
    remove: (service) => quietly(() => rmSync(verdictFile(dir, service))),
    askedAtMs: (service) => readAsked(paths).get(service),
  };
}

/** Returns null if the verdict is missing or corrupt. */
export function readVerdict({ dir, bootId }: RotationPaths, service: string): Verdict | null {
  const fields = readFields(verdictFile(dir, service));
  const { incarnation, state, untilMs, beside } = fields;
  if (fields.bootId !== bootId || !isText(incarnation) || !isCount(untilMs)) return null;
  if (state !== 'in' && state !== 'draining' && state !== 'out') return null;
  return { incarnation, state, untilMs, lastResort: fields.lastResort === true, ...(isText(beside) && { beside }) };
}

export function readListen(dir: string): string | null {
  const address = readOrEmpty(join(dir, 'listen'))?.trim() ?? '';
  return isAddress(address) ? address : null;
}

/** null turns the server off. The change is durable. Throws errno errors. */
export function writeListen(dir: string, address: string | null): void {
  const file = join(dir, 'listen');
  if (address === null) {
    rmSync(file, { force: true });
    return;
  }
  makeDir(dir);
  chmodSync(dir, 0o755);
  if (readListen(dir) !== address) writeTextAtomic(file, `${address}\n`, undefined, 0o644);
  chmodSync(file, 0o644);
}

export function readAsked({ askedFile, bootId }: RotationPaths): Map<string, number> {
  const fields = readFields(askedFile);
  const entries = fields.bootId === bootId ? Object.entries(fields.atMs ?? {}) : [];
  return new Map(entries.filter((entry): entry is [string, number] => isCount(entry[1])));
}

/** Throws errno errors. */
export function writeAsked({ askedFile, bootId }: RotationPaths, atMs: Map<string, number>): void {
  replaceFile(askedFile, JSON.stringify({ bootId, atMs: Object.fromEntries(atMs) }));
}

/** The content is worthless after a reboot, so it is not synced. Another user may read it, whatever the umask. */
function replaceFile(file: string, text: string): void {
  try {
    writeFileSync(`${file}.tmp`, text);
    chmodSync(`${file}.tmp`, 0o644);
    renameSync(`${file}.tmp`, file);
  } catch (error) {
    if (!existsSync(file)) throw error;
    writeFileSync(file, text, { flag: 'r+' });
  }
}
