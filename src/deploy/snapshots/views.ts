/** Describes snapshots for clients, from the records of their hosts. No host is asked. */
import type { NodeInfo } from '../../ports/membership.ts';
import type { GatherDeps } from '../1-gather/gather.ts';
import { type Definition, findRelease } from '../model/definition.ts';
import type { ServiceView } from '../service-api.ts';
import { isLate } from './due.ts';
import { policyOf } from './pruning.ts';
import { hasRounds } from './rounds/plan.ts';
import { viewRounds } from './rounds/views.ts';
import { snapshotHostsOf, whyUnsupported } from './rules.ts';
import { type HostRecord, recordFor } from './stored.ts';

/** Returns each service's part of a `ServiceView`. It makes one read, or none if no service has snapshots. */
export async function viewSnapshots(
  deps: GatherDeps,
  definitions: Definition[],
  members: NodeInfo[],
): Promise<Pick<ServiceView, 'snapshots' | 'lacksSnapshots'>[]> {
  const records = definitions.some(({ snapshots }) => snapshots) ? await deps.snapshots() : null;
  const nowMs = Date.parse(deps.clock.wallIso());
  const ownAheadMs = members.find(({ nodeId }) => nodeId === deps.selfNodeId)?.clockAheadMs ?? 0;
  return definitions.map((definition) => {
    const { name, current, snapshots: settings } = definition;
    if (settings === undefined) {
      const { hasData, database, redis } = findRelease(definition, current)?.settings ?? {};
      return (hasData || database || redis) && whyUnsupported(definition) === null ? { lacksSnapshots: true } : {};
    }
    const { repository, at, since } = settings;
    const hosts = snapshotHostsOf(definition, members).map((node) => {
      const { nodeId } = node;
      const record = recordFor(settings, records?.get(`${name}/${nodeId}`), nowMs);
      const times = deps.snapshotTimes(at, record);
      return {
        nodeId,
        last: record.last,
        lastTest: record.lastTest,
        problem: problemOf(record.save),
        testProblem: problemOf(record.test),
        isLate: isLate(times, 'save', nowMs),
        isTestLate: isLate(times, 'test', nowMs),
        ...(hasRounds(definition) && { rounds: viewRounds(name, node, record, { nowMs, ownAheadMs }) }),
      };
    });
    return { snapshots: { repository, ...policyOf(settings), since, hosts } };
  });
}

const problemOf = ({ failure }: HostRecord['save']): string =>
  failure === undefined ? '' : [failure.why || 'no reason given', failure.next].filter(Boolean).join('; ');
