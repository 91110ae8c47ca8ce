/**
 * How often this cluster was founded: once, and once more with every `claudecluster recover`. Whoever belongs to an earlier founding
 * than another voter has to stand down: two clusters of one name must not serve beside each other (ADR 35).
 *
 * data/founding.json   which one this node belongs to, as the store had it last
 * data/stood-down.json the later one that this node has heard of, and where; while it is there this node serves nobody
 */
import { join } from 'node:path';
import { z } from 'zod';
import { readTextOrNull, writeJsonAtomic } from '../base/files.ts';
import { parseAs } from '../base/parse-as.ts';

/** The generation of a cluster that was never recovered, or whose store records none. */
export const firstFounding = '1';

/** For example `2-a1b2c3d4`: a number and the ID of the recovery. */
const founding = z.string().regex(/^[1-9]\d{0,5}(-[0-9a-f]{8})?$/);
const foundingSchema = z.looseObject({ founding });

const stoodDownSchema = z.looseObject({
  founding,
  /** The voter of the recovered cluster that reported it, and its gRPC address. */
  nodeId: z.string().min(1),
  address: z.string().min(1),
});
export type StoodDown = Pick<z.infer<typeof stoodDownSchema>, 'founding' | 'nodeId' | 'address'>;

const numberOf = (one: string): number => Number.parseInt(one, 10);

/** @param id 8 hex digits that distinguish concurrent recoveries */
export const foundingAfter = (present: string, id: string): string => `${numberOf(present) + 1}-${id}`;

/** Checks whether generation `one` supersedes `other`. The ID breaks a tie. */
export function isLater(one: string, other: string): boolean {
  const [first, second] = [numberOf(one), numberOf(other)];
  return first === second ? one > other : first > second;
}

export const isFounding = (said: unknown): said is string => founding.safeParse(said).success;

/** null: this node has not reached its store yet. Throws errno errors. */
export function readFounding(data: string): string | null {
  const parsed = parseAs(readTextOrNull(join(data, 'founding.json')) ?? '', foundingSchema);
  return 'value' in parsed ? parsed.value.founding : null;
}

/**
 * Returns the generation to report to other nodes; undefined if the cluster was never recovered. Throws errno errors.
 */
export function laterFounding(data: string): string | undefined {
  const own = readFounding(data);
  return own === null || own === firstFounding ? undefined : own;
}

/** Saves the generation if it changed. Throws errno errors. */
export function noteFounding(data: string, said: string): void {
  if (readFounding(data) !== said) writeJsonAtomic(join(data, 'founding.json'), { v: 1, founding: said });
}

/** Returns null if this node knows of no later generation. Throws errno errors. */
export function readStoodDown(data: string): StoodDown | null {
  const parsed = parseAs(readTextOrNull(join(data, 'stood-down.json')) ?? '', stoodDownSchema);
  return 'value' in parsed ? parsed.value : null;
}

/** Throws errno errors. */
export function noteStoodDown(data: string, one: StoodDown): void {
  writeJsonAtomic(join(data, 'stood-down.json'), { v: 1, ...one });
}
