/**
 * Where a worker's voters are: the addresses of its configuration to begin with, then what voters say, kept in
 * data/voters.json. A file that cannot be read is as good as none.
 */
import { join } from 'node:path';
import { z } from 'zod';
import { isAddress } from '../base/address.ts';
import { readTextOrNull, writeJsonAtomic } from '../base/files.ts';
import { parseAs } from '../base/parse-as.ts';
import { nodePaths } from '../base/paths.ts';
import { asClusterError } from '../errors.ts';
import type { Clock } from '../ports/clock.ts';
import type { Logger } from '../ports/logger.ts';

const fileSchema = z.looseObject({ voters: z.array(z.string()), voterIds: z.array(z.string()).min(1).optional() });
type Learned = Pick<z.infer<typeof fileSchema>, 'voters' | 'voterIds'>;

export interface VoterBook {
  /** Returns all addresses in a new random order, so that workers spread over the voters. `last` comes at the end. */
  turn(last?: string): string[];
  /**
   * Returns the nodeIds that may answer at these addresses. Undefined if neither a voter nor the configuration has
   * named them; then any node of the cluster is accepted.
   */
  voterIds(): readonly string[] | undefined;
  /** Saves the list that a voter sent, if it changed. Logs disk errors and never throws. */
  learn(voters: readonly string[], voterIds?: readonly string[]): void;
}

export interface VoterBookDeps {
  base: string;
  /** The initial addresses and nodeIds. */
  configured: { voters?: readonly string[] | undefined; voterIds?: readonly string[] | undefined };
  clock: Pick<Clock, 'randomId'>;
  logger: Logger;
}

export function createVoterBook({ base, configured, clock, logger }: VoterBookDeps): VoterBook {
  const file = join(nodePaths(base).data, 'voters.json');
  let learned = readVoters(file);

  const draw = (addresses: readonly string[]): string[] =>
    addresses
      .map((address) => ({ address, lot: clock.randomId(4) }))
      .toSorted((one, two) => (one.lot < two.lot ? -1 : 1))
      .map((one) => one.address);

  return {
    turn(last) {
      const others = (configured.voters ?? []).filter((one) => !learned.voters.includes(one));
      const all = [...draw(learned.voters), ...draw(others)];
      return last !== undefined && all.includes(last) ? [...all.filter((one) => one !== last), last] : all;
    },
    voterIds: () => (learned.voters.length === 0 ? configured.voterIds : learned.voterIds),
    learn(voters, voterIds) {
      // The order only reflects which voters were online at the time.
      const now = sorted({ voters, voterIds });
      if (now.voters.length === 0 || JSON.stringify(now) === JSON.stringify(learned)) return;
      learned = now;
      try {
        writeJsonAtomic(file, { v: 1, ...now });
      } catch (thrown) {
        logger.warn({ error: asClusterError(thrown, 'disk').message }, 'cannot save the list of voters');
      }
    },
  };
}

function sorted({
  voters,
  voterIds,
}: {
  voters: readonly string[];
  voterIds?: readonly string[] | undefined;
}): Learned {
  const addresses = [...new Set(voters)].filter(isAddress).sort();
  return voterIds === undefined ? { voters: addresses } : { voters: addresses, voterIds: voterIds.toSorted() };
}

function readVoters(file: string): Learned {
  try {
    const parsed = parseAs(readTextOrNull(file) ?? '', fileSchema);
    return 'value' in parsed ? sorted(parsed.value) : { voters: [] };
  } catch {
    return { voters: [] };
  }
}
