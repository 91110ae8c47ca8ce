/** Chooses the host of a rehearsal, and asks it for what the plan needs. It changes nothing. */
import { createHash } from 'node:crypto';
import type { TaskStatus } from '../../ports/snapshots.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import { statusOfTask } from '../../services/messages/snapshots.ts';
import { matchesPlacement } from '../../services/spec.ts';
import type { DeployInput, RehearsalInput } from '../1-gather/input.ts';
import type { DeploymentsDeps } from '../hosts.ts';
import { findRelease, refOf } from '../model/definition.ts';
import { reportedWeb } from '../model/processes.ts';
import type { RehearsalRef } from './api.ts';

/** A deployer must not be able to name the task of a snapshot. */
export const taskIdOf = (id: string): string =>
  createHash('sha256').update(`rehearsal ${id}`).digest('hex').slice(0, 16);

/** Throws ClusterError if the host does not respond. */
export async function askAboutRehearsal(
  { agents }: DeploymentsDeps,
  node: { nodeId: string; address: string },
  { service, id }: RehearsalRef,
): Promise<TaskStatus<'rehearse'>> {
  const status = await agents(node).call(service, 'snapshotTask', { id: taskIdOf(id) }, { timeoutMs: 8_000 });
  return statusOfTask('rehearse', status);
}

export async function gatherRehearsal(deps: DeploymentsDeps, input: DeployInput): Promise<RehearsalInput> {
  const { request, definition, members, reports, target } = input;
  const { service, rehearsal: ticket } = request;
  const ranked = members.flatMap((node) => {
    const report = reports.get(node.nodeId);
    const buildHash = report?.trial?.knownGood ?? report?.installed ?? emptyRelease;
    // Only `hosts` entitles a node to the release and its secrets (P9).
    if (report === undefined || buildHash === emptyRelease || !matchesPlacement(input.hosts, node)) return [];
    const from = refOf(findRelease(definition, buildHash)?.version ?? { ...report.release, buildHash });
    const merits = [
      node.nodeId === ticket?.nodeId,
      buildHash === definition?.current,
      reportedWeb(report) === 'healthy',
    ];
    return { node, from, rank: merits.reduce((sum, merit) => 2 * sum + Number(merit), 0) };
  });
  const [best] = ranked.sort((one, two) => two.rank - one.rank);
  if (best === undefined) return { host: null };
  const { node, from } = best;
  const found: RehearsalInput = { host: { nodeId: node.nodeId, from } };
  if (ticket?.nodeId === node.nodeId) found.status = await askAboutRehearsal(deps, node, { ...ticket, service });

  const paths = target.settings.rehearse;
  const source = members.find(({ nodeId }) => nodeId === input.sources[0]);
  if (!Array.isArray(paths) || source === undefined) return found;
  const answers = await Promise.all([
    deps.agents(source).call(service, 'digestPaths', { release: target.version.buildHash, paths }),
    deps.agents(node).call(service, 'digestPaths', { release: from.buildHash, paths }),
  ]).catch(() => null);
  if (answers === null) return found;
  const [after, before] = answers;
  return { ...found, paths: { areSame: after.digest === before.digest, missing: after.missing } };
}
