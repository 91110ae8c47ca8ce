/** All that the plan of a retirement depends on. gather.ts reads it anew in each run, so no run records its progress. */
import type { SavedCluster } from '../../client/saved-clusters.ts';
import type { ClusterStatus, NodeStatusView } from '../../cluster/control/status.ts';
import type { ServiceView } from '../../deploy/service-api.ts';
import type { MovePlan } from '../../deploy/snapshots/move/api.ts';
import type { Labels } from '../../ports/services.ts';
import { matchesPlacement } from '../../services/spec.ts';
import type { HostFacts } from '../setup/host-facts.ts';
import type { Problem } from '../setup/survey.ts';
import type { HostFiles } from './host-files.ts';
import type { DnsAnswer } from './resolve-domain.ts';

export interface Server {
  nodeId: string;
  facts: HostFacts;
  files: HostFiles;
}

export interface Cluster {
  status: Pick<ClusterStatus, 'nodes' | 'update' | 'cas'>;
  services: ServiceView[];
  labels: Record<string, Labels>;
}

export interface Situation extends Cluster {
  old: Server;
  target: Server;
  saved: Pick<SavedCluster, 'name' | 'addresses' | 'hosts'>;
  /** One for each group of tied services that runs only on the old server. */
  moves: MovePlan[];
  /** The ports that the target would need as a voter, and that are closed. */
  gaps: Problem[];
  /** By name, for the domains that the old server serves or forwards. */
  dns: Record<string, DnsAnswer>;
  /** The services that have secrets, but no release that would bring them to another host. */
  undeliveredSecrets: string[];
  /** The holders of operator's files, without this client. */
  people: string[];
  /** Wall clock. */
  nowMs: number;
}

export const recordOf = ({ status }: Pick<Cluster, 'status'>, nodeId: string): NodeStatusView | undefined =>
  status.nodes.find((one) => one.nodeId === nodeId);

/** The nodes that the service's `hosts` select. */
export function hostsOf({ status, labels }: Cluster, { hosts }: ServiceView): string[] {
  return status.nodes
    .filter((node) => node.status !== 'pending_approval')
    .filter(({ nodeId, role }) => matchesPlacement(hosts, { nodeId, role, labels: labels[nodeId] }))
    .map(({ nodeId }) => nodeId);
}

/** A demotion counts until its last step, when the host no longer has a voter's keys. */
export const hasVote = ({ facts: { node } }: Server): boolean => node?.role === 'voter' || node?.isDemoting === true;

/** A promotion counts only when it is complete. */
export const isVoter = ({ facts: { node } }: Server): boolean => node?.role === 'voter' && !node.isPromoting;

/** The vote is on its way, perhaps with two voters. Completing that comes before everything else. */
export function isHandingOver({ old, target }: Pick<Situation, 'old' | 'target'>): boolean {
  if (old.facts.node?.isDemoting) return true;
  const hasBegun = isVoter(target) || target.facts.node?.isPromoting === true;
  return hasVote(old) && old.facts.retirement?.to === target.nodeId && hasBegun;
}
