/** Gives the target everything but the data while the source serves, and checks that visitors can be forwarded to it. */

import { hostAndPort } from '../../../base/address.ts';
import { ClusterError } from '../../../errors.ts';
import type { NodeInfo } from '../../../ports/membership.ts';
import { bestEffort } from '../../../rollout/attempt.ts';
import { defaultRolloutOptions } from '../../../rollout/record.ts';
import { fixedPortsOf } from '../../../services/spec.ts';
import type { GatherDeps } from '../../1-gather/gather.ts';
import type { DeployInput } from '../../1-gather/input.ts';
import { proxyOf } from '../../domains/addresses.ts';
import { readMembers, summaryOf } from '../../hosts.ts';
import { type Definition, findRelease } from '../../model/definition.ts';
import { deliverSecrets } from '../../secrets/hosts.ts';
import { throwFirst } from '../rules.ts';
import { planStart } from './gather.ts';
import type { Move } from './state.ts';

/** One attempt of a phase. */
export interface Attempt {
  deps: GatherDeps;
  move: Move;
  epoch: number;
  signal: AbortSignal;
}

/** Repeating it costs little. Throws ClusterError, with 'refused' if the target could not start the service. */
export async function prepareTarget(attempt: Attempt, definition: Definition, target: NodeInfo): Promise<void> {
  const { deps, move, epoch, signal } = attempt;
  const { name: service, current, previous, secrets } = definition;
  const { input, refusals } = await planStart(deps, definition, target.nodeId, move.id);
  const passing = refusals.find(({ code }) => code === 'no-hosts' || code === 'update-running');
  if (passing) throw new ClusterError('unavailable', passing.seen, { next: passing.next });
  throwFirst(refusals);

  // A rollback must still work after the source has left the cluster.
  if (previous !== null) await bestEffort(() => stage(attempt, input, target, previous));
  if (current !== null) await stage(attempt, input, target, current);
  if (secrets === undefined) return;
  const { revision } = secrets;
  await deliverSecrets(deps, {
    service,
    revision,
    epoch,
    node: target,
    entitled: true,
    members: async () => input.members,
    signal,
  });
}

/** Throws ClusterError, with 'refused' if another program has taken the service's port on the target. */
export async function requireFreePort({ deps, move }: Attempt, definition: Definition): Promise<void> {
  if (fixedPortsOf(findRelease(definition, definition.current)?.settings).length === 0) return;
  const { refusals } = await planStart(deps, definition, move.to, move.id);
  throwFirst(refusals.filter(({ code }) => code === 'port'));
}

async function stage({ deps, signal }: Attempt, input: DeployInput, target: NodeInfo, release: string): Promise<void> {
  const has = ({ nodeId }: NodeInfo): boolean => input.reports.get(nodeId)?.staged.includes(release) === true;
  const holder = [target, ...input.members].find(has);
  if (holder === undefined)
    throw new ClusterError('unavailable', `no responding host has release ${release.slice(0, 12)}`);
  // A host that has the release verifies it.
  const timeoutMs = defaultRolloutOptions.stageTimeoutMs;
  const request = { release, from: { nodeId: holder.nodeId, address: holder.address }, timeoutMs };
  await deps.agents(target).call(input.request.service, 'stage', request, { timeoutMs, signal });
}

/** Sends the sites of a service. Throws ClusterError 'unavailable' unless these nodes have confirmed theirs. */
export async function deliverSites(
  { deps, epoch }: Attempt,
  { name, domains }: Definition,
  nodeIds: string[],
): Promise<void> {
  if (domains === undefined) return;
  const delivered = await deps.sites.deliver(name, epoch);
  const lacking = nodeIds.find((nodeId) => !delivered.includes(nodeId));
  if (lacking === undefined) return;
  const next = `on ${lacking}, see \`journalctl -u claudecluster\``;
  throw new ClusterError('unavailable', `the proxy of ${lacking} has not confirmed the site of ${name}`, { next });
}

/** Throws ClusterError 'unavailable' while a proxy is not ready, and 'refused' if the source cannot reach the target's. */
export async function requireForwarding(attempt: Attempt, definition: Definition): Promise<void> {
  const { deps, move } = attempt;
  const { name, domains } = definition;
  if (domains === undefined) return;
  await deliverSites(attempt, definition, [move.from, move.to]);
  const members = await readMembers(deps);
  const [source, target] = [move.from, move.to].map((nodeId) => members.find((one) => one.nodeId === nodeId));
  if (source === undefined || target === undefined) throw new ClusterError('not-found', 'a host has left the cluster');
  for (const node of [source, target]) {
    const { problem, peer } = summaryOf(node, name)?.site ?? {};
    const seen = problem ?? (peer === undefined ? 'it has no certificate for other proxies' : '');
    if (seen !== '') throw new ClusterError('unavailable', `the proxy of ${node.nodeId} is not ready`, { seen });
  }

  const reach = { host: hostAndPort(target.address).host, port: hostAndPort(proxyOf(target).peer).port };
  const { unreachable } = await deps.agents(source).call(name, 'facts', { requires: [], withData: false, reach });
  if (unreachable === undefined) return;
  throw new ClusterError(
    'refused',
    `${move.from} cannot reach the proxy of ${move.to}, so it could not forward visitors`,
    {
      seen: unreachable,
      next: `open TCP port ${reach.port} of ${move.to} for ${move.from}, also in your provider's firewall, and move again`,
    },
  );
}
