/** Which services and hosts can have snapshots. Pure. */
import { type Refusal, refusal } from '../../base/refusal.ts';
import { ClusterError } from '../../errors.ts';
import type { ReleaseSettings } from '../../ports/deployment.ts';
import type { NodeInfo } from '../../ports/membership.ts';
import { matchesPlacement } from '../../services/spec.ts';
import { hasInstance, isOnline, summaryOf } from '../hosts.ts';
import { type Definition, findRelease } from '../model/definition.ts';

/** @param settings default: those of the release that runs, or is being deployed */
export function whyUnsupported(definition: Definition | null, settings?: ReleaseSettings): Refusal | null {
  if (definition === null) return null;
  const { name, current, running, last, adopted } = definition;
  const { quorum } = settings ?? findRelease(definition, running ? last?.target.buildHash : current)?.settings ?? {};
  const refuse = (seen: string, next: string): Refusal =>
    refusal('snapshots', null, seen, 'a service without `quorum` or an adopted unit', next);
  if (quorum !== undefined) {
    const seen = `${name} cannot have snapshots with \`quorum\`: a restored member would contradict the others`;
    return refuse(seen, "use the service's own backup tool");
  }
  if (adopted === undefined) return null;
  const seen = `${name} cannot have snapshots under an adopted unit, which may keep its data anywhere on the host`;
  return refuse(seen, "use the host's own backups");
}

/** Throws ClusterError 'refused' for the first refusal, if there is one. */
export function throwFirst(refusals: (Refusal | null)[]): void {
  const first = refusals.find((one) => one !== null);
  if (first !== undefined) throw new ClusterError('refused', first.seen, { wanted: first.wanted, next: first.next });
}

/** Only the leader's own records entitle a node to the keys. Reporting an instance does not (P9). */
export const isEntitled = ({ hosts, dataOn = [] }: Definition, node: NodeInfo): boolean =>
  matchesPlacement(hosts, node) || dataOn.includes(node.nodeId);

/** The hosts with an instance in any state, also offline ones. `members` need their labels. */
export function snapshotHostsOf(definition: Definition, members: NodeInfo[]): NodeInfo[] {
  if (definition.current === null) return [];
  const installed = new Set(definition.installedOn);
  return members.filter(
    (node) =>
      (isOnline(node) ? hasInstance(node, definition.name) : installed.has(node.nodeId)) &&
      isEntitled(definition, node),
  );
}

/** Identifies the release and the secrets that a save on this host would have. It is unknown during a trial. */
export function committedOn(node: NodeInfo, service: string): string | undefined {
  const summary = summaryOf(node, service);
  if (summary === undefined || summary.onTrial || !hasInstance(node, service)) return undefined;
  return `${summary.release} ${summary.secrets ?? ''}`;
}
