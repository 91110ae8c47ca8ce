/**
 * The leader's part of a rehearsal (design/snapshots.md). A plan says that one is due (plan-rehearsal.ts). The client
 * starts it here, follows it, and plans again with its ticket. The leader stores nothing, and asks the host (gather.ts).
 */
import { refusal, refusedBy } from '../../base/refusal.ts';
import { deployCommand } from '../../base/service-names.ts';
import { asClusterError, ClusterError } from '../../errors.ts';
import { defaultRolloutOptions } from '../../rollout/record.ts';
import { type GatherDeps, gather } from '../1-gather/gather.ts';
import { preflight } from '../2-preflight/preflight.ts';
import { ownEpoch } from '../builds/builds.ts';
import { readNodes } from '../hosts.ts';
import { deliverSecrets } from '../secrets/hosts.ts';
import type { DeployRequest } from '../service-api.ts';
import { startTask } from '../snapshots/tasks.ts';
import type { RehearsalProgress, RehearsalRef } from './api.ts';
import { askAboutRehearsal, taskIdOf } from './gather.ts';

/** It does nothing unless the rehearsal is all that the deployment lacks. Throws ClusterError. */
export async function startRehearsal(deps: GatherDeps, request: DeployRequest): Promise<void> {
  const { service, rehearsal: ticket } = request;
  if (ticket === undefined) throw new ClusterError('usage', 'the request names no rehearsal');
  const epoch = await ownEpoch(deps);
  const input = await gather(deps, request, null);
  const { rehearsal } = preflight(input);
  const { members, target, domains = [] } = input;
  const [node, source] = [ticket.nodeId, input.sources[0]].map((id) => members.find(({ nodeId }) => nodeId === id));
  if (rehearsal?.state !== 'due' || rehearsal.nodeId !== node?.nodeId || source === undefined) return;

  const [release, revision] = [target.version.buildHash, input.secrets?.revision ?? ''];
  const { stageTimeoutMs: timeoutMs } = defaultRolloutOptions;
  // As an upload, it publishes no assets.
  const staging = {
    release,
    from: { nodeId: source.nodeId, address: source.address },
    timeoutMs,
    asUpload: true as const,
  };
  try {
    if (node !== source) await deps.agents(node).call(service, 'stage', staging, { timeoutMs });
    await deliverSecrets(deps, { service, revision, epoch, node, entitled: true, members: async () => members });
    const order = { does: 'rehearse', release, secrets: revision, domains } as const;
    await startTask(deps, { service, node, epoch }, taskIdOf(ticket.id), order);
  } catch (thrown) {
    const { code, message, detail } = asClusterError(thrown);
    if (code === 'stale-epoch') throw thrown;
    const next = `${detail.next ?? 'try again'}, or run ${deployCommand(service, '--skip-rehearsal')}`;
    throw refusedBy({ refusals: [refusal('rehearsal', node.nodeId, message, 'a host that can rehearse', next)] });
  }
  deps.logger.info({ service, nodeId: node.nodeId, release, epoch }, 'rehearsal started');
}

/** A call waits this long for the end, so that the client needs few calls and no delay, ms. */
const followMs = 1_000;

/** The host ends a rehearsal that nobody asks about. Throws ClusterError. */
export async function followRehearsal(deps: GatherDeps, ref: RehearsalRef): Promise<RehearsalProgress> {
  const node = (await readNodes(deps)).find(({ nodeId }) => nodeId === ref.nodeId);
  for (const untilMs = deps.clock.nowMs() + followMs; ; await deps.clock.sleep(200)) {
    const status = node?.status === 'offline' ? undefined : node && (await askAboutRehearsal(deps, node, ref));
    if (status?.state !== 'running')
      return { step: null, output: status?.state === 'succeeded' ? status.result.output : [] };
    if (deps.clock.nowMs() >= untilMs) return { step: status.progress?.step ?? 'starting', output: [] };
  }
}
