/**
 * Sends a worker's queries to any voter that responds. The daemon reuses its open connection; a standalone node command
 * connects first. The addresses come from the configuration, and later from the voters. They are saved in
 * data/voters.json, which is ignored if it is unreadable.
 */
import { join } from 'node:path';
import { z } from 'zod';
import { type ClusterQueries, queriesThrough } from '../../agent/node/cluster-queries.ts';
import { isAddress } from '../../base/address.ts';
import { readTextOrNull, writeJsonAtomic } from '../../base/files.ts';
import { parseOrNull } from '../../base/parse-as.ts';
import { nodePaths } from '../../base/paths.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import type { Clock } from '../../ports/clock.ts';
import type { Logger } from '../../ports/logger.ts';

/**
 * Timeout of a query, ms. It exceeds the time for which a voter retries a quorum check. The caller that requested the
 * stop waits slightly longer.
 */
const queryTimeoutMs = 12_000;

/** A connection to one voter. The caller must close it. */
export interface QueryConnection {
  address: string;
  /** Sends and returns JSON text (agent/node/cluster-queries.ts). Throws ClusterError. */
  ask(json: string, timeoutMs: number): Promise<string>;
  close(): void;
}

export interface AskVotersDeps {
  /** The voters to try, in order. */
  addresses(): string[];
  dial(address: string): QueryConnection;
  /** An existing connection, which is tried first and stays open. */
  warm?(): QueryConnection | null;
}

export interface VoterExchange {
  /** Returns the first acceptable answer, or null. @param isAcceptable by default every answer is acceptable */
  ask(json: string, isAcceptable?: (answer: string) => boolean): Promise<string | null>;
  /** Describes why each voter failed to answer the last query. */
  silent(): string;
}

export function exchangeWithVoters(deps: AskVotersDeps): VoterExchange {
  const silent: string[] = [];

  const exchange = async (json: string, isAcceptable = (_: string): boolean => true): Promise<string | null> => {
    silent.length = 0;
    const warm = deps.warm?.() ?? null;
    const ask = async (voter: QueryConnection): Promise<string | null> => {
      try {
        const reply = await voter.ask(json, queryTimeoutMs);
        if (isAcceptable(reply)) return reply;
        silent.push(`${voter.address} does not support this request`);
      } catch (thrown) {
        silent.push(asClusterError(thrown).message);
      }
      return null;
    };
    const answer = warm === null ? null : await ask(warm);
    if (answer !== null) return answer;
    for (const address of deps.addresses().filter((one) => one !== warm?.address)) {
      const voter = deps.dial(address);
      const reply = await ask(voter).finally(voter.close);
      if (reply !== null) return reply;
    }
    return null;
  };
  return { ask: exchange, silent: () => silent.join('; ') };
}

/** A query that no voter answers counts as refused (P1). */
export function askVoters(deps: AskVotersDeps): ClusterQueries {
  const voters = exchangeWithVoters(deps);
  const throwUnreachable = (): never => {
    throw new ClusterError('unavailable', 'this node cannot reach any voter', {
      seen: voters.silent() || 'no voter is known',
      wanted: 'a response from a voter',
      next: 'check that the voters are running and are listed under `voters` in config.yaml',
    });
  };
  const refusing: ClusterQueries = {
    quorumCheck: async () => throwUnreachable(),
    storeEpoch: async () => throwUnreachable(),
    updateEnded: async () => throwUnreachable(),
    whoIs: async () => throwUnreachable(),
    mayFetch: async () => throwUnreachable(),
    auditHeads: async () => throwUnreachable(),
  };
  return queriesThrough(
    (json) => voters.ask(json),
    () => refusing,
  );
}

const fileSchema = z.looseObject({ voters: z.array(z.string()), voterIds: z.array(z.string()).min(1).optional() });
type Learned = Pick<z.infer<typeof fileSchema>, 'voters' | 'voterIds'>;

export interface VoterList {
  /** Returns all addresses in a new random order, so that workers spread over the voters. `last` comes at the end. */
  dialOrder(last?: string): string[];
  /**
   * Returns the nodeIds that may answer at these addresses. Undefined if neither a voter nor the configuration has
   * named them; then any node of the cluster is accepted.
   */
  voterIds(): readonly string[] | undefined;
  /** Saves the list that a voter sent, if it changed. Logs disk errors and never throws. */
  learn(voters: readonly string[], voterIds?: readonly string[]): void;
}

export interface VoterListDeps {
  base: string;
  /** The initial addresses and nodeIds. */
  configured: { voters?: readonly string[] | undefined; voterIds?: readonly string[] | undefined };
  clock: Pick<Clock, 'randomId'>;
  logger: Logger;
}

export function createVoterList({ base, configured, clock, logger }: VoterListDeps): VoterList {
  const file = join(nodePaths(base).data, 'voters.json');
  let learned = readVoters(file);

  const shuffle = (addresses: readonly string[]): string[] =>
    addresses
      .map((address) => ({ address, lot: clock.randomId(4) }))
      .toSorted((one, two) => (one.lot < two.lot ? -1 : 1))
      .map((one) => one.address);

  return {
    dialOrder(last) {
      const others = (configured.voters ?? []).filter((one) => !learned.voters.includes(one));
      const all = [...shuffle(learned.voters), ...shuffle(others)];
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
    return sorted(parseOrNull(readTextOrNull(file), fileSchema) ?? { voters: [] });
  } catch {
    return { voters: [] };
  }
}
