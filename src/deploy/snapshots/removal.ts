/** With snapshots on, a removal deletes only the data that it has saved after the stop. Pure. */
import type { Deployment, HostSnapshot } from '../../ports/deployment.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import type { DeployInput } from '../1-gather/input.ts';
import { type Definition, findRelease } from '../model/definition.ts';
import { nameSome } from '../model/task-rules.ts';
import type { DeployPlan, PlannedHost } from '../service-api.ts';
import { isEntitled } from './rules.ts';

/** Returns every host that may have data. One that cannot save it has the reason. */
export function finalSnapshots(input: DeployInput, definition: Definition, order: PlannedHost[]): HostSnapshot[] {
  const { members, reports, facts, request } = input;
  const { installedOn = [], dataOn = [], databaseOn, current } = definition;
  const retiring = new Set(order.flatMap(({ nodeId, does }) => (does === 'retire' ? nodeId : [])));
  const [installed, withData] = [new Set(installedOn), new Set([...dataOn, databaseOn])];
  const mayHaveData = ({ nodeId }: NodeInfo): boolean =>
    retiring.has(nodeId) ||
    withData.has(nodeId) ||
    (reports.has(nodeId) ? (facts.get(nodeId)?.data ?? []).length > 0 : installed.has(nodeId));
  const whyNot = (node: NodeInfo): string | undefined => {
    if (!reports.has(node.nodeId)) return 'it is offline';
    if (!isEntitled(definition, node)) return '`hosts` no longer matches it';
    if (facts.get(node.nodeId)?.overlays?.hasData && !request.options?.keepData)
      return 'the image has written data outside `data`';
    return current === null && !retiring.has(node.nodeId) ? 'it has no release' : undefined;
  };
  return members.filter(mayHaveData).map((node) => {
    const why = whyNot(node);
    return { nodeId: node.nodeId, ...(why && { why }) };
  });
}

export function removalNotes({ definition, request }: DeployInput, { snapshotsAfter, deletes }: DeployPlan): string[] {
  if (definition === null) return [];
  const { snapshots, snapshotsOff = definition.formerSnapshots, current } = definition;
  const { repository } = snapshots ?? snapshotsOff ?? {};
  if (repository === undefined) return [];
  const notes = [`its snapshots stay in ${repository}; keep the restore file, which opens them`];
  if (snapshotsAfter === undefined) {
    const loss = request.options?.keepData ? '' : ': changes to `data` since the last snapshot are lost';
    return [`${snapshots ? 'no snapshot is taken' : 'snapshots are off, so none is taken'}${loss}`, ...notes];
  }
  if (deletes && findRelease(definition, current)?.settings.snapshots)
    notes.unshift('any paths of `snapshots.exclude` in these directories are deleted without a copy');
  return [...unsavedTexts(snapshotsAfter), ...notes];
}

/** One text for each reason. */
export function unsavedTexts(hosts: HostSnapshot[]): string[] {
  const reasons = new Set(hosts.flatMap(({ why }) => why ?? []));
  return [...reasons].map((reason) => {
    const names = hosts.filter(({ why }) => why === reason).map(({ nodeId }) => nodeId);
    return `the data stays on ${nameSome(names)}, which cannot save it: ${reason}`;
  });
}

/** A removal deletes the data on all hosts, unless `keepData` is set. Then it deletes it only on `savedOn`. */
export type KeptData = Pick<Definition, 'keepData' | 'savedOn'>;

export function keptDataOf({ action, keepData, snapshotsAfter }: Deployment): KeptData {
  if (keepData) return { keepData };
  if (action !== 'remove' || snapshotsAfter === undefined) return {};
  return { keepData: true, savedOn: snapshotsAfter.flatMap(({ nodeId, id }) => (id === undefined ? [] : nodeId)) };
}

export const keepsDataOn = ({ keepData, savedOn = [] }: KeptData, nodeId: string): boolean =>
  keepData === true && !savedOn.includes(nodeId);
