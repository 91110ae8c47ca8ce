/** Reports a condition of a service once for all hosts, and its end when no host has it. Pure. */
import { conditionBegan } from '../../cluster/notifications/conditions.ts';
import type { NotificationDraft } from '../../cluster/notifications/notification.ts';
import { type Condition, needsAction } from '../../ports/conditions.ts';
import type { ServiceView } from '../service-api.ts';
import { isDeploying } from '../views/conditions.ts';

/** The hosts have waited before they report those with 'found'. A host that returns needs some time to catch up. */
const rules = [
  { code: 'service.errors', holds: 'found', end: 'requests no longer keep failing' },
  { code: 'service.data-missing', holds: 'found', end: 'its data is no longer missing' },
  { code: 'service.data-in-overlay', holds: 'found', end: 'it has no data outside `data`' },
  { code: 'service.data-read-only', holds: 'found', end: 'its data is no longer read-only' },
  { code: 'service.data-replaced', holds: 'found', end: 'its processes use the directories that the host has now' },
  { code: 'service.database-down', holds: 'found', end: 'its database accepts connections again' },
  { code: 'service.redis-down', holds: 'found', end: 'its Redis server accepts connections again' },
  { code: 'service.database-outdated', holds: 'found', end: 'its database no longer needs a restart' },
  { code: 'service.out-of-memory', holds: 'found', end: 'no process has been killed for memory for ten minutes' },
  { code: 'service.stop-failed', holds: 'found', end: 'no old process fails to stop any more' },
  { code: 'service.write-denied', holds: 'found', end: 'its log shows no recent denied write' },
  { code: 'service.collation-changed', holds: 'found', end: "its indexes match the host's collations again" },
  { code: 'snapshot.other-cluster', holds: 'found', end: 'an operator has settled the snapshot of another cluster' },
  { code: 'snapshot.behind', holds: 'behind', end: 'its rounds are no longer behind' },
  { code: 'service.old-release', holds: 'behind', end: 'no host is left on another release' },
  { code: 'service.target-missing', holds: 'behind', end: 'it reaches the services of its `uses` and `routes` again' },
  { code: 'service.exposed', holds: 'behind', end: 'no failed firewall leaves its port open any more' },
] as const;

/** By code, with a host that had it. */
export type ReportedConditions = Record<string, string>;

export function readConditions(
  view: ServiceView,
  conditions: Condition[],
  before: ReportedConditions = {},
  hasLasted: (change: 'found' | 'behind' | 'recovered', code: string) => boolean,
): { reported: ReportedConditions | undefined; drafts: NotificationDraft[] } {
  const [reported, drafts]: [ReportedConditions, NotificationDraft[]] = [{ ...before }, []];
  // An open port may be the operator's choice.
  const notable = conditions.filter((one) => one.code !== 'service.exposed' || needsAction(one));
  for (const { code, holds, end } of rules) {
    const [found, nodeId] = [notable.find((one) => one.code === code), before[code]];
    if (found !== undefined) {
      if (nodeId === undefined && !hasLasted(holds, code)) continue;
      if (nodeId === undefined) drafts.push(conditionBegan(code, view.name, found));
      if (!found.nodeIds.includes(nodeId ?? '')) reported[code] = found.nodeIds[0] ?? '';
    } else if (nodeId !== undefined) {
      const isSilent = view.nodes.some((node) => node.nodeId === nodeId && node.state === 'offline');
      if (isSilent || (holds === 'behind' && isDeploying(view)) || !hasLasted('recovered', code)) continue;
      delete reported[code];
      drafts.push(conditionEnded(code, view.name, view.stopped ? `it is stopped, which ends ${code}` : end));
    }
  }
  return { reported: Object.keys(reported).length > 0 ? reported : undefined, drafts };
}

function conditionEnded(code: (typeof rules)[number]['code'], service: string, how: string): NotificationDraft {
  return { type: `${code}-ended`, subject: service, text: `${service}: ${how}`, data: { service } };
}

export const endedByRemoval = (service: string, reported: ReportedConditions = {}): NotificationDraft[] =>
  rules.flatMap(({ code }) =>
    code in reported ? conditionEnded(code, service, `it was removed, which ends ${code}`) : [],
  );
