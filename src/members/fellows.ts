/**
 * The other voters, `data/fellows.json`, as this one saw them last: whom it asks after a start, before its store can tell, whether
 * the cluster was founded anew without it.
 */
import { join } from 'node:path';
import { z } from 'zod';
import { isAddress } from '../base/address.ts';
import { readTextOrNull, writeJsonAtomic } from '../base/files.ts';
import { parseAs } from '../base/parse-as.ts';
import { asClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import type { Logger } from '../ports/logger.ts';
import type { NodeInfo } from '../ports/membership.ts';
import { firstFounding, isFounding, isLater, type StoodDown } from './founding.ts';

export interface Fellow {
  nodeId: string;
  /** host:port of its daemon. */
  address: string;
}

const fileOf = (data: string): string => join(data, 'fellows.json');
const schema = z.looseObject({
  voters: z.array(z.object({ nodeId: z.string(), address: z.string().refine(isAddress) })),
});

/** Returns an empty list if the file is unreadable. Never throws. */
export function readFellows(data: string): Fellow[] {
  try {
    const parsed = parseAs(readTextOrNull(fileOf(data)) ?? '', schema);
    return 'value' in parsed ? parsed.value.voters : [];
  } catch {
    return [];
  }
}

/** Saves the other voters if they changed. An empty list never replaces a known one. Throws errno errors. */
export function keepFellows(data: string, nodes: readonly NodeInfo[], nodeId: string): void {
  const voters = nodes
    .filter((one) => one.role === 'voter' && one.nodeId !== nodeId && isAddress(one.address))
    .map((one) => ({ nodeId: one.nodeId, address: one.address }));
  if (voters.length === 0 || JSON.stringify(voters) === JSON.stringify(readFellows(data))) return;
  writeJsonAtomic(fileOf(data), { v: 1, voters });
}

/** Asks a voter for its generation. Throws ClusterError; a refusal may carry the generation in `detail.founding`. */
export type AskFounding = (fellow: Fellow) => Promise<string | undefined>;

/** Asks all voters concurrently. Returns null if none has a later generation than `own`. Never rejects. */
export async function findLater(own: string, fellows: readonly Fellow[], ask: AskFounding): Promise<StoodDown | null> {
  const said = await Promise.all(
    fellows.map(async (one) => {
      const founding = await ask(one).catch((thrown: unknown) => asClusterError(thrown).detail.founding);
      return { ...one, founding: isFounding(founding) ? founding : firstFounding };
    }),
  );
  const [latest] = said
    .filter((one) => isLater(one.founding, own))
    .sort((a, b) => (isLater(a.founding, b.founding) ? -1 : 1));
  return latest ?? null;
}

export interface WatchFellowsDeps {
  clock: Clock;
  logger: Logger;
  /** Interval between rounds. */
  everyMs: number;
  /** This node's generation, or null if it has never reached a store and has nothing to compare. */
  own(): string | null;
  /** The voters to ask: all at first, later only those that the store does not show as online. */
  fellows(): readonly Fellow[];
  ask: AskFounding;
}

export interface FellowWatch {
  /** Resolves when a later generation is found, or with null when `signal` aborts. Never rejects. */
  run(signal: AbortSignal): Promise<StoodDown | null>;
  /** Resolves after the first round, with true if no later generation was found. */
  first: Promise<boolean>;
}

export function watchFellows({ clock, logger, everyMs, own, fellows, ask }: WatchFellowsDeps): FellowWatch {
  let tell: (alone: boolean) => void = () => undefined;
  const first = new Promise<boolean>((done) => {
    tell = done;
  });
  return {
    first,
    async run(signal) {
      while (!signal.aborted) {
        const present = own();
        const later = present === null ? null : await findLater(present, fellows(), ask);
        tell(later === null);
        if (later !== null) {
          logger.error(
            { ...later, own: present },
            'this cluster was recovered without this node; the node is excluded and stops serving',
          );
          return later;
        }
        await clock.sleep(everyMs, signal);
      }
      tell(true);
      return null;
    },
  };
}
