/** A node's own questions to whichever voter answers: a worker's daemon has one warm, a verb by itself dials. */
import { asClusterError, ClusterError } from '../errors.ts';
import { type OwnQuestions, questionsThrough } from '../host/own-questions.ts';

/** Longer than a voter tries to find an answer. A node that orders a stop waits slightly longer than this. */
const answerMs = 12_000;

/** A connection to one voter. The caller must close it. */
export interface Asked {
  address: string;
  /** Sends and returns JSON text (host/own-questions.ts). Throws ClusterError. */
  ask(json: string, timeoutMs: number): Promise<string>;
  close(): void;
}

export interface AskVotersDeps {
  /** The voters to try, in order. */
  addresses(): string[];
  dial(address: string): Asked;
  /** An existing connection, which is tried first and stays open. */
  warm?(): Asked | null;
  /** A fallback for when no voter answers the query. Without it, a missing answer counts as a refusal (P1). */
  otherwise?(): OwnQuestions | null;
}

type Voters = Pick<AskVotersDeps, 'addresses' | 'dial' | 'warm'>;

export interface Exchange {
  /** Returns the first acceptable answer, or null. @param willDo by default every answer is acceptable */
  ask(json: string, willDo?: (answer: string) => boolean): Promise<string | null>;
  /** Describes why each voter failed to answer the last query. */
  silent(): string;
}

export function exchangeWithVoters(deps: Voters): Exchange {
  const silent: string[] = [];

  const exchange = async (json: string, willDo = (_: string): boolean => true): Promise<string | null> => {
    silent.length = 0;
    const warm = deps.warm?.() ?? null;
    const ask = async (voter: Asked): Promise<string | null> => {
      try {
        const said = await voter.ask(json, answerMs);
        if (willDo(said)) return said;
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
      const said = await ask(voter).finally(voter.close);
      if (said !== null) return said;
    }
    return null;
  };
  return { ask: exchange, silent: () => silent.join('; ') };
}

export function askVoters(deps: AskVotersDeps): OwnQuestions {
  const voters = exchangeWithVoters(deps);
  const nobody = (): never => {
    throw new ClusterError('unavailable', 'this node cannot reach any voter', {
      seen: voters.silent() || 'no voter is known',
      wanted: 'a response from a voter',
      next: 'check that the voters are running and are listed under `voters` in config.yaml',
    });
  };
  const refusing: OwnQuestions = {
    quorumCheck: async () => nobody(),
    storeEpoch: async () => nobody(),
    updateEnded: async () => nobody(),
    whoIs: async () => nobody(),
    mayFetch: async () => nobody(),
    auditHeads: async () => nobody(),
  };
  return questionsThrough(
    (json) => voters.ask(json),
    () => deps.otherwise?.() ?? refusing,
  );
}
