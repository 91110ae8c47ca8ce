/** Has old rounds forgotten once an hour, and learns from the listing what the repository really has. */
import { quietly } from '../../base/files.ts';
import type { Round } from '../../ports/rounds.ts';
import { isRound, listedRoundsMax } from '../../services/rounds/format.ts';
import { lastMoment } from '../../services/rounds/moments.ts';
import { checked, step } from '../snapshots/step.ts';
import { attempt, type Chain, succeed } from './chain.ts';
import { writeKnownRounds } from './files.ts';

const everyMs = 3_600_000;
const retryMs = 600_000;

/**
 * It follows an upload, so an idle service sends no request, and the next round is as far away as possible. Returns 'gone'
 * if the repository has lost the chain. Never rejects.
 */
export async function thinIfDue(chain: Chain): Promise<'gone' | undefined> {
  const { plan, progress } = chain;
  const run = chain.runs.quick;
  const now = run.clock.wallIso();
  const restores = (rounds: Round[]): boolean =>
    lastMoment(rounds.filter((one) => one.chain === progress.chain)) !== null;
  const hasUploaded = run.clock.nowMs() - (chain.uploadedAtMs ?? -Infinity) < plan.everyMs / 4;
  if (!hasUploaded || now < (progress.thinAt ?? '') || !restores(chain.known)) return undefined;

  const inMs = (ms: number): string => new Date(Date.parse(now) + ms).toISOString();
  progress.thinAt = inMs(retryMs);
  return attempt(chain, 'thinning', async () => {
    const only = plan.prune === 'all' ? null : { cluster: plan.cluster, nodeId: plan.nodeId };
    const order = { keys: chain.keys, service: run.service, only, thinning: { days: plan.days } };
    const { rounds, wasLocked } = await step(run, 'thin', { ...order, onlyLists: plan.prune === 'none' }, {});
    const listed = checked('thin', rounds, Array.isArray).filter(isRound).slice(0, listedRoundsMax);
    chain.known = listed.sort((one, other) => Date.parse(one.at) - Date.parse(other.at));
    quietly(() => writeKnownRounds(run.base, chain.known));
    if (wasLocked !== true) progress.thinAt = inMs(everyMs);
    succeed(chain, 'thinning');
    return restores(chain.known) ? undefined : 'gone';
  });
}
