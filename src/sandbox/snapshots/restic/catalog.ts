/**
 * What a repository holds. restic also stores a snapshot that lacks files, so a snapshot only counts once it has a
 * *receipt*: a second, tiny snapshot with the same tag `run`. Adding a tag instead would need the exclusive lock, and
 * so wait for the uploads of all other hosts.
 */
import { fieldsOf } from '../../../base/strict-fields.ts';
import type { Round, RoundLabel } from '../../../ports/rounds.ts';
import { type SnapshotInfo, snapshotReasons } from '../../../ports/snapshots.ts';
import { isRound } from '../../../services/rounds/format.ts';
import { ResticError } from './failures.ts';
import { runRestic, type Session } from './run.ts';

/** One of restic's snapshots that has our tags. */
export interface Entry extends SnapshotInfo {
  service: string;
  run: string;
  isReceipt: boolean;
}

/** Arguments for `restic backup`. A receipt is a second older than its snapshot, so restic's `latest` never names it. */
export function labelArguments(entry: Omit<Entry, 'id'>): string[] {
  const { service, cluster, reason, version, at, run, bytes, isReceipt } = entry;
  const fields = { service, cluster, reason, at, run, ...(isReceipt ? { bytes } : { version }) };
  const tags = Object.entries(fields).map(([name, value]) => `${name}=${value}`.replace(/[,\s]/g, '_'));
  const time = new Date(Date.parse(at) - (isReceipt ? 1000 : 0)).toISOString().slice(0, 19).replace('T', ' ');
  const kind = isReceipt ? 'claudecluster-receipt' : 'claudecluster';
  return [
    `--host=${entry.nodeId}`,
    `--time=${time}`,
    `--tag=${[kind, ...tags, ...(entry.final ? ['final'] : [])].join()}`,
  ];
}

/** Like `labelArguments`. restic gets a time long ago, so that its `latest` never names a round, which lacks parts. */
export function roundArguments(label: RoundLabel, service: string): string[] {
  const encoded = Buffer.from(JSON.stringify(label)).toString('base64url');
  const tags = ['claudecluster-round', `service=${service}`, `round=${encoded}`];
  return [`--host=${label.nodeId}`, '--time=2000-01-01 00:00:00', `--tag=${tags.join()}`];
}

/** restic guarantees these types, but not the values. */
interface Listed {
  id: string;
  hostname?: string;
  tags?: string[];
}

function parseEntry({ id, hostname: nodeId = '', tags = [] }: Listed): Entry[] {
  const field = (name: string): string => tags.find((tag) => tag.startsWith(`${name}=`))?.slice(name.length + 1) ?? '';
  const names = { nodeId, service: field('service'), cluster: field('cluster'), run: field('run') };
  const reason = snapshotReasons.find((known) => known === field('reason'));
  const [atMs, bytes] = [Date.parse(field('at')), Number(field('bytes'))];
  const isReceipt = tags.includes('claudecluster-receipt');
  const isOurs = (isReceipt || tags.includes('claudecluster')) && names.run !== '' && reason !== undefined;
  const isPrintable = Object.values(names).every((name) => /^[!-~]{0,128}$/.test(name));
  if (!isOurs || !isPrintable || Number.isNaN(atMs) || !Number.isSafeInteger(bytes) || bytes < 0) return [];
  const version = field('version').slice(0, 128).replace(/\p{C}/gu, '_');
  const final = tags.includes('final') && { final: true as const };
  return [{ ...names, ...final, id, at: new Date(atMs).toISOString(), reason, version, bytes, isReceipt }];
}

/** A round has no receipt. It lacks the tags of a snapshot, so 0.9.0 neither lists nor deletes it. */
function parseRound({ id, tags = [] }: Listed, service: string): Round[] {
  const label = tags.find((tag) => tag.startsWith('round='))?.slice('round='.length) ?? '';
  const round = { ...fieldsOf(Buffer.from(label, 'base64url').toString()), id };
  return tags.includes(`service=${service}`) && isRound(round) ? [round] : [];
}

export interface Catalog {
  /** Of this service, newest first. */
  entries: Entry[];
  /** Of this service, in any order. */
  rounds: Round[];
  otherService: string | undefined;
  /** restic's lines about snapshots that it could not read. */
  unreadable: string[];
}

/** It takes no lock. Throws like `runRestic`. */
export async function readCatalog(session: Session): Promise<Catalog> {
  const { stdout, warnings } = await runRestic(session, { args: ['snapshots', '--json', '--no-lock'] });
  // restic reports both kinds of failure with exit code 0.
  const unreadable = warnings.filter((line) => /could not load snapshot|^Ignoring /.test(line));
  if (unreadable.some((line) => line.includes('could not load snapshots'))) {
    throw new ResticError(session.keys.repository, unreadable);
  }
  const listed: Listed[] = JSON.parse(stdout.toString()) ?? [];
  const all = listed.flatMap(parseEntry).sort((one, other) => Date.parse(other.at) - Date.parse(one.at));
  return {
    entries: all.filter(({ service }) => service === session.service),
    rounds: listed.flatMap((one) => parseRound(one, session.service)),
    otherService: all.find(({ service }) => service !== session.service)?.service,
    unreadable,
  };
}

/** It takes no lock. Throws like `runRestic`. */
export async function readRepositoryId(session: Session): Promise<string> {
  const { stdout } = await runRestic(session, { args: ['cat', 'config', '--no-lock'] });
  return JSON.parse(stdout.toString()).id;
}

/** The snapshots that have a receipt, with its size. */
export function completeOf(entries: Entry[]): Entry[] {
  const sizes = new Map(entries.filter(({ isReceipt }) => isReceipt).map(({ run, bytes }) => [run, bytes]));
  return entries.flatMap((entry) => {
    const bytes = sizes.get(entry.run);
    return entry.isReceipt || bytes === undefined ? [] : [{ ...entry, bytes }];
  });
}

export const infoOf = ({ service: _service, run: _run, isReceipt: _isReceipt, ...info }: Entry): SnapshotInfo => info;
