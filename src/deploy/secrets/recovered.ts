/**
 * After a recovery, hosts may have newer secrets than the store. A deployment would then bring back a value that was
 * rotated, so it is refused until an operator has set that secret again or accepted the stored value.
 */

import { type Refusal, refusal } from '../../base/refusal.ts';
import { generationOfEpoch } from '../../cluster/complete-recovery.ts';
import { secretDigest } from '../../services/secrets/revisions.ts';
import type { DeployInput } from '../1-gather/input.ts';
import { type DeploymentsDeps, summaryOf } from '../hosts.ts';
import { nameSome } from '../model/task-rules.ts';

/** Returns the revisions that may be newer than the store's, by nodeId. */
export async function findNewerSecrets(
  { raft }: Pick<DeploymentsDeps, 'raft'>,
  { definition, members, reports, request, secrets }: DeployInput,
): Promise<Map<string, string>> {
  const { revision: stored = '', generation = 0 } = definition?.secrets ?? {};
  const others = members.flatMap((node): [string, string][] => {
    const report = reports.get(node.nodeId);
    const revision = (report ? report.secrets?.committed : summaryOf(node, request.service)?.secrets) ?? '';
    return revision === '' || revision === stored ? [] : [[node.nodeId, revision]];
  });
  // A restart keeps the secrets of each host.
  if (secrets === null || request.action === 'restart' || others.length === 0) return new Map();
  return new Map(generation === generationOfEpoch((await raft.leadership()).epoch) ? [] : others);
}

/** A revert returns to the secrets of the hosts, because the stored ones may be older. */
export function revisionBefore({ newerSecrets, definition }: DeployInput): string {
  const counts = new Map<string, number>();
  for (const revision of newerSecrets?.values() ?? []) counts.set(revision, (counts.get(revision) ?? 0) + 1);
  return [...counts].sort((one, two) => two[1] - one[1])[0]?.[0] ?? definition?.secrets?.revision ?? '';
}

/** Every secret counts as different on a host that has not told its digests. Pure. */
export function refuseOldSecrets({ newerSecrets, secrets, facts, request }: DeployInput): Refusal[] {
  const { service, options, secrets: { set = [], remove = [] } = {} } = request;
  if (options?.acceptOld === true) return [];
  const changed = new Set([...set.map(({ name }) => name), ...remove]);
  const stored = new Map(secrets?.secrets.map((one) => [one.name, secretDigest(one)]));
  const hosts = [...(newerSecrets?.keys() ?? [])].flatMap((nodeId) => {
    const onHost = new Map(facts.get(nodeId)?.secrets);
    const differs = (name: string): boolean => !changed.has(name) && stored.get(name) !== onHost.get(name);
    const names = [...stored.keys(), ...onHost.keys()].filter(differs);
    return names.length === 0 ? [] : [{ nodeId, names }];
  });
  const names = [...new Set(hosts.flatMap((host) => host.names))].sort();
  if (names.length === 0) return [];
  const where = nameSome(hosts.map(({ nodeId }) => nodeId));
  const seen = `the store was recovered, and may be older than ${where} for ${nameSome(names)}`;
  const isOnlyOne = names.length === 1 && changed.size === 0;
  const setAgain = `\`claudecluster secrets set ${service} ${isOnlyOne ? names[0] : '--from FILE'}\``;
  const accept = changed.size === 0 ? `run \`claudecluster secrets accept ${service}\`` : 'add --accept-old';
  const next = `as an operator, set the current ${isOnlyOne ? 'value' : 'values together'} with ${setAgain}, or ${accept} to return to the stored secrets`;
  return [refusal('old-secrets', null, seen, 'secrets that an operator has confirmed since the recovery', next)];
}
