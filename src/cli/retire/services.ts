/** Decides what the retirement of a node means for each service. Pure. */
import { type Refusal, refusal } from '../../base/refusal.ts';
import { deployCommand } from '../../base/service-names.ts';
import { listText } from '../../client/services/words.ts';
import { hostsLine } from '../../deploy/2-preflight/data-notes.ts';
import type { ServiceView } from '../../deploy/service-api.ts';
import { type Cluster, hostsOf } from './situation.ts';

export type Fate =
  /** The old node does not run it. */
  | { kind: 'elsewhere' }
  /** It has no data, and other hosts run it too. It stops on the old node at the removal. */
  | { kind: 'shared'; others: string[] }
  | { kind: 'move' }
  /** Its move to the target is running. */
  | { kind: 'moving' }
  | { kind: 'refused'; refusal: Refusal };

const refused = (...parts: Parameters<typeof refusal>): Fate => ({ kind: 'refused', refusal: refusal(...parts) });

export function fateOf(cluster: Cluster, service: ServiceView, from: string, to: string): Fate {
  const { name, release, move, nodes, quorum, data } = service;
  if (move?.isRunning && move.from === from && move.to === to) return { kind: 'moving' };
  if (move?.isRunning && [move.from, move.to].includes(from)) {
    const next = `wait for it: \`claudecluster services move ${name} --to ${move.to}\``;
    return refused('update-running', from, `${name} is moving from ${move.from} to ${move.to}`, 'no other move', next);
  }
  if (nodes.some(({ nodeId, adopted }) => nodeId === from && adopted !== undefined)) {
    const seen = `${name} runs under an adopted unit, which may keep its data anywhere on the host`;
    const next = `as root on ${from}, run \`claudecluster services release-to-host ${name}\`, which restarts nothing. Copy its unit and its data to ${to} yourself, and adopt it there`;
    return refused('adopted', from, seen, 'a node without adopted services', next);
  }
  const hosts = hostsOf(cluster, service);
  if (release === null || !hosts.includes(from)) return { kind: 'elsewhere' };
  const others = hosts.filter((nodeId) => nodeId !== from);
  if (quorum !== undefined) {
    const next = `replace that member by the service's own procedure, set ${hostsLine([...new Set([...others, to])])}, and run ${deployCommand(name, '--members-changed')}`;
    return refused('members-changed', from, `${name} has \`quorum\`, and a member on ${from}`, 'no member', next);
  }
  if (others.length === 0) return { kind: 'move' };
  if (data?.hosts.includes(from)) {
    const seen = `${name} has separate data on each of ${listText(hosts)}, which no move can merge`;
    const next = `to keep the data of ${from}, set ${hostsLine([from])} in claudecluster.yaml; to keep that of ${listText(others)}, set ${hostsLine(others)}. Deploy with --accept-empty-data, and run this command again`;
    return refused('move', from, seen, 'data on one side', next);
  }
  return refuseCaller(cluster, service, from) ?? refuseShared(service, from, others) ?? { kind: 'shared', others };
}

/** A proxy reaches only the services of its own host, so the visitors of this one would get 503 after the move. */
function refuseCaller(
  cluster: Cluster,
  { name, stopped, uses = {}, routes = {} }: ServiceView,
  from: string,
): Fate | null {
  const called = [...Object.values(uses), ...Object.values(routes)];
  const leaving = cluster.services.find((one) => called.includes(one.name) && hostsOf(cluster, one).join() === from);
  if (stopped || leaving === undefined) return null;
  const next = `set ${hostsLine([from])} in the claudecluster.yaml of ${name} and deploy, so that both move together`;
  return refused('target', from, `${name} would stay on ${from} without ${leaving.name}`, 'both on one host', next);
}

/** Another host must have the release and the secrets, and run every process. */
function refuseShared({ name, stopped, release, nodes }: ServiceView, from: string, others: string[]): Fate | null {
  const instances = nodes.filter(({ nodeId }) => others.includes(nodeId));
  const wanted = `${name} on another host`;
  if (stopped) {
    if (instances.some((one) => one.release?.buildHash === release?.buildHash)) return null;
    const next = `run \`claudecluster start ${name}\`, which brings it there. You can then stop it again`;
    return refused('stopped', from, `${name} is stopped, and ${listText(others)} lacks its release`, wanted, next);
  }
  if (!instances.some(({ healthy }) => healthy)) {
    const next = `wait until it is, or see \`claudecluster services show ${name}\``;
    return refused('node-unhealthy', from, `${name} is not healthy on ${listText(others)}`, wanted, next);
  }
  const elsewhere = instances.flatMap(({ processes }) => processes?.map((one) => one.name) ?? 'web');
  const own = nodes.find(({ nodeId }) => nodeId === from)?.processes ?? [];
  // The removal starts a singleton on another host.
  const lost = own.find((one) => !one.singleton && !elsewhere.includes(one.name));
  if (lost === undefined) return null;
  const next = `change \`processes.${lost.name}.hosts\` in claudecluster.yaml, and deploy`;
  return refused('no-hosts', from, `only ${from} runs the process ${lost.name} of ${name}`, 'another host', next);
}
