/**
 * The leader's rules for the smoke test (design/traffic.md). Pure. The host runs it, and is not healthy until it has
 * passed.
 */

import type { SmokeFailure } from '../../ports/smoke.ts';
import type { SmokeReport } from '../../services/messages/reports.ts';
import type { InstanceCommands } from '../../services/messages.ts';
import { describeServed } from '../../services/private-files.ts';
import { workedOn } from '../model/pages.ts';
import type { DeploymentRecord, Host, HostTask } from '../model/record.ts';
import { retires, timingOf } from '../model/task-rules.ts';

/** Enough for a page that never responds, and for two requests to the old process, ms. */
const pagesMs = 60_000;

type Order = Pick<InstanceCommands['activate']['request'], 'smoke' | 'worked' | 'checkPrivate'>;

/** Returns the fields for the command that starts the task's process. Nothing may hold up a return to a known release. */
export function smokeOrderOf({ kind, deployment }: DeploymentRecord, task: HostTask): Order {
  const { action } = deployment;
  const isUsersChange = kind !== 'straggler' && (action === 'deploy' || action === 'secrets');
  if (!isUsersChange || task.direction !== 'forward' || retires(task)) return {};
  // No setting allows a leak. A change of secrets keeps the release, and must work after one.
  return { ...(action === 'deploy' && { checkPrivate: true }), ...pagesOrderOf(deployment, task) };
}

function pagesOrderOf(deployment: DeploymentRecord['deployment'], task: HostTask): Order {
  const { judged, settings } = deployment;
  if (settings?.smoke === false) return {};
  const worked = workedOn(deployment, task.nodeId);
  if (worked.length > 0) return { smoke: judged ? 'all' : 'listed', worked };
  if (judged) return { smoke: 'all' };
  return settings?.smoke ? { smoke: 'listed' } : {};
}

export const smokeOf = ({ record, task, report: { smoke } }: Host): SmokeReport | undefined =>
  task.direction === 'forward' && smoke?.updateId === record.id ? smoke : undefined;

/** Returns the time that a host gets for its pages, beyond `ready`, once its process has passed a health check, in ms. */
export function smokeLimitMs(host: Host): number {
  const hasBegun = (smokeOf(host)?.state ?? 'due') !== 'due';
  return hasBegun ? Math.max(pagesMs, timingOf(host.record, host.task).readyMs) : 0;
}

/** Such as "GET / got status 500 in 6 attempts (1.8.0: status 200)". */
export function describeSmoke({ record, task }: Host, { page, got, attempts, gotBefore }: SmokeFailure): string {
  const old = task.from?.version && task.from.version !== record.target.version ? task.from.version : 'before';
  const when = workedOn(record.deployment, task.nodeId).some((one) => one.page === page) ? 'before the migration' : old;
  return `GET ${page} got ${got} in ${attempts} attempts${gotBefore && ` (${when}: ${gotBefore})`}`;
}

/** Returns why the host's smoke test has failed, or undefined. */
export function describeSmokeFailure(host: Host): string | undefined {
  const { served, failure } = smokeOf(host) ?? {};
  return served ? describeServed(served) : failure && describeSmoke(host, failure);
}
