/** Describes the singletons of a service, and the processes that have no host. Pure. */

import type { NodeInfo } from '../../ports/membership.ts';
import { webProcess } from '../../ports/services.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { isOnline, summaryOf } from '../hosts.ts';
import { type Definition, findRelease } from '../model/definition.ts';
import { processesOf, selects, singletonsOf } from '../model/processes.ts';
import type { SingletonView } from '../service-api.ts';
import { workersWait } from '../snapshots/restore/state.ts';
import { type Assignments, rivalsOf } from './stored.ts';

export function singletonViews(definition: Definition, members: NodeInfo[], stored?: Assignments): SingletonView[] {
  const all = singletonsOf(findRelease(definition, definition.current)?.settings);
  if (all.length === 0) return [];
  const nodes = new Map(members.map((node) => [node.nodeId, node]));
  const hosts = (stored?.hosts ?? []).flatMap((host) => {
    const node = nodes.get(host.nodeId);
    return node === undefined ? [] : [{ ...host, node }];
  });
  return all.map((name): SingletonView => {
    const holder = hosts.find(({ singletons }) => singletons.includes(name));
    const rivals = [
      ...hosts.filter((host) => rivalsOf(host, name, all).length > 0),
      ...hosts.filter(({ unconfirmed }) => unconfirmed),
    ];
    const host = holder ?? rivals.find(({ node }) => !isOnline(node)) ?? rivals[0];
    if (host === undefined) return { name, nodeId: null, state: definition.stopped ? 'stopped' : 'absent' };
    const { nodeId, node } = host;
    const hasStopped = definition.stopped && !definition.missed.includes(nodeId);
    if (!isOnline(node)) return { name, nodeId, state: hasStopped ? 'stopped' : 'unknown' };
    if (holder === undefined) return { name, nodeId, state: 'moving' };
    const summary = summaryOf(node, definition.name);
    const state = summary?.processes?.find((one) => one.name === name)?.state;
    return {
      name,
      nodeId,
      state: state ?? (summary?.state === 'stopped' || workersWait(definition) ? 'stopped' : 'starting'),
    };
  });
}

export const unknownAdvice = (nodeId: string | null): string =>
  `If ${nodeId} is off for good, \`claudecluster nodes remove ${nodeId}\` moves it`;

export function processNotes(definition: Definition, members: NodeInfo[], singletons: SingletonView[]): string[] {
  const release = findRelease(definition, definition.current)?.settings;
  if (release?.processes === undefined) return [];
  const placed = members.filter((node) => matchesPlacement(definition.hosts, node));
  const homeless = processesOf(release).filter(
    ([name, { hosts }]) => hosts !== undefined && !placed.some((node) => selects(release, name, node)),
  );
  return [
    ...homeless.map(([name]) => {
      const result = name === webProcess ? 'its last hosts keep it' : 'it does not run';
      return `no host matches the \`hosts\` of the process ${name}, so ${result}`;
    }),
    ...singletons
      .filter(({ state }) => state === 'unknown')
      .map(({ name, nodeId }) => `${nodeId} is offline and may still run ${name}. ${unknownAdvice(nodeId)}`),
  ];
}
