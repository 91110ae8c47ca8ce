/**
 * The generation of a cluster (`founding` in files and messages) starts at 1 and grows with every `claudecluster
 * recover`. A voter that finds a later generation is excluded, because two clusters with one ID must not serve side by
 * side (design/membership.md). data/founding.json has this node's generation, as last read from the store.
 * data/fellows.json lists the other voters, which it asks at startup, before its store responds. data/stood-down.json
 * records a later generation and where it runs; the node does not serve while that file exists.
 */
import { join } from 'node:path';
import { z } from 'zod';
import { isAddress } from '../../base/address.ts';
import { readTextOrNull, writeJsonAtomic } from '../../base/files.ts';
import { parseOrNull } from '../../base/parse-as.ts';
import { asClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';
import type { NodeInfo } from '../../ports/membership.ts';

/** The generation of a cluster that was never recovered, or whose store records none. */
export const firstGeneration = '1';

/** For example `2-a1b2c3d4`: a number and the ID of the recovery. */
const generationSchema = z.string().regex(/^[1-9]\d{0,5}(-[0-9a-f]{8})?$/);
const generationFileSchema = z.looseObject({ founding: generationSchema });

const exclusionSchema = z.looseObject({
  founding: generationSchema,
  /** The voter of the recovered cluster that reported it, and its gRPC address. */
  nodeId: z.string().min(1),
  address: z.string().min(1),
});
export type VoterExclusion = Pick<z.infer<typeof exclusionSchema>, 'founding' | 'nodeId' | 'address'>;

const numberOf = (one: string): number => Number.parseInt(one, 10);

/** @param id 8 hex digits that distinguish concurrent recoveries */
export const nextGeneration = (present: string, id: string): string => `${numberOf(present) + 1}-${id}`;

/** Checks whether generation `one` supersedes `other`. The ID breaks a tie. */
export function isLaterGeneration(one: string, other: string): boolean {
  const [first, second] = [numberOf(one), numberOf(other)];
  return first === second ? one > other : first > second;
}

export const isGeneration = (value: unknown): value is string => generationSchema.safeParse(value).success;

/** null: this node has not reached its store yet. Throws errno errors. */
export function readGeneration(data: string): string | null {
  return parseOrNull(readTextOrNull(join(data, 'founding.json')), generationFileSchema)?.founding ?? null;
}

/**
 * Returns the generation to report to other nodes; undefined if the cluster was never recovered. Throws errno errors.
 */
export function recoveredGeneration(data: string): string | undefined {
  const own = readGeneration(data);
  return own === null || own === firstGeneration ? undefined : own;
}

/** Saves the generation if it changed. Throws errno errors. */
export function saveGeneration(data: string, value: string): void {
  if (readGeneration(data) !== value) writeJsonAtomic(join(data, 'founding.json'), { v: 1, founding: value });
}

/** Returns null if this node knows of no later generation. Throws errno errors. */
export function readExclusion(data: string): VoterExclusion | null {
  return parseOrNull(readTextOrNull(join(data, 'stood-down.json')), exclusionSchema);
}

/** Throws errno errors. */
export function saveExclusion(data: string, one: VoterExclusion): void {
  writeJsonAtomic(join(data, 'stood-down.json'), { v: 1, ...one });
}

export interface OtherVoter {
  nodeId: string;
  /** host:port of its daemon. */
  address: string;
}

const otherVotersFile = (data: string): string => join(data, 'fellows.json');
const otherVotersSchema = z.looseObject({
  voters: z.array(z.object({ nodeId: z.string(), address: z.string().refine(isAddress) })),
});

/** Returns an empty list if the file is unreadable. Never throws. */
export function readOtherVoters(data: string): OtherVoter[] {
  try {
    return parseOrNull(readTextOrNull(otherVotersFile(data)), otherVotersSchema)?.voters ?? [];
  } catch {
    return [];
  }
}

/** Saves the other voters if they changed. An empty list never replaces a known one. Throws errno errors. */
export function saveOtherVoters(data: string, nodes: readonly NodeInfo[], nodeId: string): void {
  const voters = nodes
    .filter((one) => one.role === 'voter' && one.nodeId !== nodeId && isAddress(one.address))
    .map((one) => ({ nodeId: one.nodeId, address: one.address }));
  if (voters.length === 0 || JSON.stringify(voters) === JSON.stringify(readOtherVoters(data))) return;
  writeJsonAtomic(otherVotersFile(data), { v: 1, voters });
}

/** Asks a voter for its generation. Throws ClusterError; a refusal may carry the generation in `detail.founding`. */
export type AskGeneration = (voter: OtherVoter) => Promise<string | undefined>;

/** Asks all voters concurrently. Returns null if none has a later generation than `own`. Never rejects. */
export async function findLaterGeneration(
  own: string,
  otherVoters: readonly OtherVoter[],
  ask: AskGeneration,
): Promise<VoterExclusion | null> {
  const answers = await Promise.all(
    otherVoters.map(async (one) => {
      const generation = await ask(one).catch((thrown: unknown) => asClusterError(thrown).detail.founding);
      return { ...one, founding: isGeneration(generation) ? generation : firstGeneration };
    }),
  );
  const [latest] = answers
    .filter((one) => isLaterGeneration(one.founding, own))
    .sort((a, b) => (isLaterGeneration(a.founding, b.founding) ? -1 : 1));
  return latest ?? null;
}

export interface GenerationWatchDeps {
  clock: Clock;
  logger: Logger;
  /** Interval between rounds. */
  everyMs: number;
  /** This node's generation, or null if it has never reached a store and has nothing to compare. */
  own(): string | null;
  /** The voters to ask: all at first, later only those that the store does not show as online. */
  otherVoters(): readonly OtherVoter[];
  ask: AskGeneration;
}

export interface GenerationWatch {
  /** Resolves when a later generation is found, or with null when `signal` aborts. Never rejects. */
  run(signal: AbortSignal): Promise<VoterExclusion | null>;
  /** Resolves after the first round, with true if no later generation was found. */
  first: Promise<boolean>;
}

export function watchGenerations({
  clock,
  logger,
  everyMs,
  own,
  otherVoters,
  ask,
}: GenerationWatchDeps): GenerationWatch {
  let resolveFirst: (alone: boolean) => void = () => undefined;
  const first = new Promise<boolean>((done) => {
    resolveFirst = done;
  });
  return {
    first,
    async run(signal) {
      while (!signal.aborted) {
        const voters = otherVoters();
        const present = voters.length === 0 ? null : own();
        const later = present === null ? null : await findLaterGeneration(present, voters, ask);
        resolveFirst(later === null);
        if (later !== null) {
          logger.error(
            { ...later, own: present },
            'this cluster was recovered without this node; the node is excluded and stops serving',
          );
          return later;
        }
        await clock.sleep(everyMs, signal, 'poll');
      }
      resolveFirst(true);
      return null;
    },
  };
}
