/**
 * A new host has no committed release during its first trial, so only a deployment that installs one there plans it.
 * After any other, the host would keep serving until the trial's deadline: with old secrets, or despite a `stop`.
 */

import pMap from 'p-map';
import { bestEffort } from '../../rollout/attempt.ts';
import { inFlightPhases } from '../../rollout/record.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import type { DeployInput } from '../1-gather/input.ts';
import { concurrency, type DeploymentsDeps, isOnline, reportTimeoutMs } from '../hosts.ts';
import type { DeploymentRecord } from '../model/record.ts';
import { quorumOfInput } from '../quorum/preflight.ts';
import type { DeployPlan } from '../service-api.ts';

/**
 * Rolls back the first trials that a user's plan leaves out. Those hosts catch up afterwards. It never throws, because
 * the guard ends a trial in any case (P3).
 * @param replaced the catch-up just before its end, which may have switched a host since the reports
 */
export async function rollBackFirstTrials(
  { agents }: DeploymentsDeps,
  input: DeployInput,
  { plan, replaced, epoch }: { plan: DeployPlan; replaced: DeploymentRecord | null; epoch: number },
): Promise<void> {
  // The other members may need the new one for their quorum.
  if (input.stragglers !== null || quorumOfInput(input) !== undefined) return;
  const updateIds = new Map<string, string | undefined>();
  for (const { nodeId, phase, from } of replaced?.tasks ?? [])
    if (from?.buildHash === emptyRelease && inFlightPhases.includes(phase)) updateIds.set(nodeId, replaced?.id);
  for (const [nodeId, { trial }] of input.reports)
    if (trial?.knownGood === emptyRelease) updateIds.set(nodeId, trial.updateId);
  for (const { nodeId } of plan.order) updateIds.delete(nodeId);
  const calls = input.members.filter(isOnline).flatMap((node) => {
    const updateId = updateIds.get(node.nodeId);
    if (updateId === undefined) return [];
    return () => agents(node).call(plan.service, 'rollback', { updateId, epoch }, { timeoutMs: reportTimeoutMs });
  });
  await pMap(calls, bestEffort, { concurrency });
}
