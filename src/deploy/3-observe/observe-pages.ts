/** Polls the hosts that request pages around a migration (plan-pages.ts). */

import { asClusterError, isTransient } from '../../errors.ts';
import { findNode } from '../../rollout/observation.ts';
import { isFailure } from '../../services/page-results.ts';
import { currentRound, keyOfRound, momentOfRound, roundLimitMs } from '../4-plan/plan-pages.ts';
import type { DeploymentsDeps } from '../hosts.ts';
import { resultsOn } from '../model/pages.ts';
import type { DeploymentRecord, InstanceObservation, ServiceObservation } from '../model/record.ts';

type Answers = NonNullable<ServiceObservation['pages']>;

const limits = { timeoutMs: 4_000 };

/** Leaves out the hosts that do not respond. Never rejects. */
export async function observePages(
  { agents }: DeploymentsDeps,
  record: DeploymentRecord,
  nodes: InstanceObservation[],
): Promise<Answers> {
  const [round, checks] = [currentRound(record), record.deployment.pages];
  if (round === undefined || checks === undefined || checks[momentOfRound(round)] !== undefined) return [];
  const calls = round.ending?.outcome === 'committed' && checks.calls;
  const order = {
    id: `${record.id} ${round.epoch} ${keyOfRound(round)}`,
    withinMs: roundLimitMs(record, round),
    ...(calls && { calls }),
  };
  const ask = async (nodeId: string): Promise<Answers> => {
    const node = findNode({ nodes }, nodeId);
    const before = resultsOn(checks.before, nodeId);
    // A site that is failing already must not delay its fix.
    const mayWait = !!round.ending && !record.deployment.isFirst;
    const pages = checks.paths.map((page, at) => ({ page, patient: mayWait && !isFailure(before?.[at]) }));
    try {
      return node
        ? [{ nodeId, ...(await agents(node).call(record.service, 'pages', { ...order, pages }, limits)) }]
        : [];
    } catch (thrown) {
      return isTransient(asClusterError(thrown).code) ? [] : [{ nodeId, release: '', results: [], done: true }];
    }
  };
  return (await Promise.all(round.hosts.map(ask))).flat();
}
