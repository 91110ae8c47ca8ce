/**
 * `data/recovery/`: what a recovery of the cluster has made so far, and in `recovery.json` how far it is. Before it says
 * 'starting' this node's etcd does not start; and as long as it is there the same command goes on where it was.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { readTextOrNull, removeDurable, writeJsonAtomic } from '../../base/files.ts';
import { parseAs } from '../../base/parse-as.ts';
import { ClusterError } from '../../errors.ts';

const schema = z.looseObject({
  /** Names the directory that keeps the previous data. */
  id: z.string().regex(/^[0-9A-Za-z-]+$/),
  /** Describes the source for display: the surviving voter's data, or a backup file. */
  from: z.string(),
  /**
   * - making: the new data may be incomplete, and a retry builds it again.
   * - switching: the new data is complete and is replacing the old data.
   * - starting: the node may run on the new data.
   */
  phase: z.enum(['making', 'switching', 'starting']),
});
export type Recovery = Pick<z.infer<typeof schema>, 'id' | 'from' | 'phase'>;

const fileOf = (data: string): string => join(data, 'recovery.json');
/** The working directory of a recovery. */
export const recoveryDir = (data: string): string => join(data, 'recovery');
/** Holds the new entries that replace those in data/ one by one. */
export const freshDir = (data: string): string => join(recoveryDir(data), 'fresh');
export const asideDir = (data: string, id: string): string => join(data, `before-${id}`);

/** Returns null if no recovery is in progress. Throws ClusterError 'operator-needed' if the file is invalid. */
export function readRecovery(data: string): Recovery | null {
  const file = fileOf(data);
  const text = readTextOrNull(file);
  if (text === null) return null;
  const parsed = parseAs(text, schema);
  if ('value' in parsed) return parsed.value;
  const next = `remove ${file} and start again: claudecluster recover`;
  throw new ClusterError('operator-needed', 'cannot read the recovery progress', { seen: parsed.problem, next });
}

/** Returns whether the data may still be partly from before the recovery. */
export function isHalfRecovered(data: string): boolean {
  const recovery = readRecovery(data);
  return recovery !== null && recovery.phase !== 'starting';
}

export function noteRecovery(data: string, recovery: Recovery): void {
  writeJsonAtomic(fileOf(data), { v: 1, ...recovery });
}

export function endRecovery(data: string): void {
  rmSync(recoveryDir(data), { recursive: true, force: true });
  removeDurable(fileOf(data));
}
