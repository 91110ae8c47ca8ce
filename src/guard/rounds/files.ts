/** What a host keeps on its disk about the rounds of a service. Only the guard's user reads these files. */
import { join } from 'node:path';
import { writeJsonAtomic } from '../../base/files.ts';
import { nodePaths } from '../../base/paths.ts';
import { readFields } from '../../base/strict-fields.ts';
import type { DataPart, Round, RoundBase } from '../../ports/rounds.ts';
import type { RoundsPlan } from '../../ports/snapshots.ts';
import { isRound } from '../../services/rounds/format.ts';
import { roundsDirOf } from '../../services/rounds/state-file.ts';
import type { Mark } from '../../services/rounds/steps.ts';
import { isRoundsPlan } from '../../services/snapshots/format.ts';

export interface SavedPart {
  /** Of the files that were saved. null if the host cannot see them. */
  stamp: string | null;
  /** The round that first had this stamp. */
  at: string;
  savedUntil: string;
}

export interface Base extends RoundBase {
  at: string;
  /** The first one that its replay needs. */
  segment: string;
}

/** What the spool has. */
export interface Spooled extends Mark {
  bases: string[];
  until: string;
  bytes: number;
  limitBytes: number;
  /** Of PostgreSQL's own log before the mark. */
  stamp: string | null;
}

/** PostgreSQL's log since the creation of one replication slot. */
export interface Stream {
  /** In the repository, oldest first. */
  bases: Base[];
  spooled?: Spooled;
  /** False while a step changes the spool, and after one that has failed. */
  isSettled: boolean;
  /** The newest log in the repository. */
  sent?: Pick<Spooled, 'mark' | 'until'>;
  /** Why the slot is gone. The stream ends once the spool is sent. */
  lost?: string;
}

/** The state of one chain. A crash loses only the knowledge of a round, which is then repeated. */
export interface Progress {
  v: 1;
  chain: string;
  /** A chain continues only while both stay the same. */
  repository: string;
  directory: string;
  keptFrom: string;
  parts: Partial<Record<DataPart, SavedPart>>;
  /** From the last search of the state directory. `changedBytes` are those of the last save. */
  files: { count: number; changedBytes: number };
  sqlite: { paths: string[] };
  redisBytes?: number;
  stream?: Stream;
  /** The last release that the chain has. */
  release?: string;
  /** It has had all of the service's data. */
  isWhole?: boolean;
  /** Identifies the last `meta/` of the quick lane. */
  meta?: string;
  unchangedUntil?: string;
  thinAt?: string;
}

const fileOf = (base: string, name: string): string => join(nodePaths(base).data, `rounds-${name}.json`);
/** claudecluster-rounds@.service and `service-task` know this path too. */
export const planFile = (base: string): string => fileOf(base, 'plan');
export const progressFiles = (base: string): string[] => [fileOf(base, 'progress'), fileOf(base, 'known')];

export const spoolOf = (store: string): string => join(roundsDirOf(store), 'spool');

/** Never throws. */
export function readPlan(base: string): RoundsPlan | null {
  const plan = readFields(planFile(base));
  return isRoundsPlan(plan) ? plan : null;
}

/** Never throws. */
export function readProgress(base: string): Progress | null {
  const progress = readFields(fileOf(base, 'progress'));
  return progress.v === 1 ? (progress as unknown as Progress) : null;
}

/** Throws errno errors. */
export const writeProgress = (base: string, progress: Progress): void =>
  writeJsonAtomic(fileOf(base, 'progress'), progress);

/** The rounds of the last listing, and this host's later ones, whose ids may be short. Never throws. */
export function readKnownRounds(base: string): Round[] {
  const { rounds } = readFields(fileOf(base, 'known'));
  return Array.isArray(rounds) ? rounds.filter((one) => isRound({ ...one, id: String(one?.id).padEnd(64, '0') })) : [];
}

/** Throws errno errors. */
export const writeKnownRounds = (base: string, rounds: Round[]): void =>
  writeJsonAtomic(fileOf(base, 'known'), { rounds });
