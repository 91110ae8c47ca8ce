/**
 * The notifications about services. Pure. Viewers and chat rooms read them, so they leave out the text of a failure,
 * which may quote the application.
 */

import { shareText } from '../../base/share-text.ts';
import type { NotificationDraft } from '../../cluster/notifications/notification.ts';
import { crashCounting } from '../../ports/services.ts';
import { wasAborted } from '../../rollout/record.ts';
import { emptyRelease } from '../../services/base-directory.ts';
import { awaitedAction, crossesFloor } from '../4-plan/plan-one-way.ts';
import { describePublicAgain } from '../domains/access.ts';
import { describeBreakage, describeFailingPages, failingPages } from '../model/pages.ts';
import type { DeploymentRecord } from '../model/record.ts';
import { nameSome } from '../model/task-rules.ts';
import type { InstanceView, ServiceView } from '../service-api.ts';

const actionNouns: Record<string, string> = {
  deploy: 'deployment',
  remove: 'removal',
  secrets: 'change of the secrets',
};
/** One notification covers any number of hosts, and names this many. */
const namedHosts = 10;

function describe({ id, service, target, deployment }: DeploymentRecord) {
  // One damaged record must not hold up the notifications of other services.
  const action = deployment?.action ?? 'deploy';
  const release = action === 'remove' || target.buildHash === emptyRelease ? null : target;
  const to = action === 'deploy' || action === 'rollback' ? ` to ${target.version}` : '';
  return {
    title: `${actionNouns[action] ?? action} of ${service}${to}`,
    data: { service, updateId: id, action, version: release?.version ?? null, buildHash: release?.buildHash ?? null },
  };
}

export function deploymentStarted(record: DeploymentRecord): NotificationDraft {
  const { title, data } = describe(record);
  const { id: subject, startedBy: by } = record;
  return { type: 'deployment.started', subject, text: `${title} started by ${by}`, data: { ...data, by } };
}

/** Returns no notification unless `watch` began this deployment. */
export function automaticRollback(record: DeploymentRecord): NotificationDraft[] {
  const { id: subject, service, target, deployment } = record;
  if (deployment?.automatic === undefined) return [];
  const { updateId: undoes, why, cause, nodeId, excuse } = deployment.automatic;
  const blame = excuse ? `That release is not blocked (${excuse})` : 'That release is blocked';
  const text = `${service} failed after its deployment: ${why}. ${blame}, and the leader rolls back to ${target.version}. Details: claudecluster updates show ${subject}`;
  const data = { ...describe(record).data, undoes, cause, nodeId };
  return [{ type: 'deployment.automatic-rollback', subject, text, data }];
}

/** Returns null unless the deployment is paused, or waits for an approval or after a canary without a duration. */
export function deploymentPaused(record: DeploymentRecord): NotificationDraft | null {
  const { id: subject, waiting } = record;
  const awaited = awaitedAction(record);
  if (!waiting || awaited === null) return null;
  const { title, data } = describe(record);
  const next = awaited === 'approval' ? '' : `. Continue with: claudecluster updates resume ${subject}`;
  const text = `${title} is waiting: ${waiting.seen}${next}`;
  return { type: 'deployment.action-required', subject, text, data: { ...data, nodeId: waiting.nodeId } };
}

/** A failure and a blocked release get notifications of their own, for receivers that subscribe only to those. */
export function deploymentEnded(record: DeploymentRecord): NotificationDraft[] {
  const { id: subject, service, target, outcome, failure, deployment } = record;
  const { title, data: about } = describe(record);
  const breakage = describeBreakage(record);
  const failing = breakage ?? describeFailingPages(record);
  const warning = [failing, describePublicAgain(record)].map((text) => (text === null ? '' : `. ${text}`)).join('');
  const pages = breakage ? 'broken-by-migration' : failingPages(record).length > 0 && 'failing';
  const data = { ...about, outcome, ...(pages && { pages }) };
  const drafts: NotificationDraft[] = [
    {
      type: 'deployment.ended',
      subject,
      text: `${title}: ${wasAborted(record) ? 'aborted' : outcome}${warning}`,
      data,
    },
  ];
  const hostFailed = failure !== null && failure.kind !== 'operator';
  // A user's deployment ends that of a straggler without a failure.
  const wasReplaced = record.kind === 'straggler' && failure === null;
  if ((outcome === 'failed' && !wasReplaced) || (outcome !== 'committed' && hostFailed) || failure?.kind === 'job') {
    const where = hostFailed ? ` on ${failure.nodeId} (${failure.kind})` : '';
    const what = outcome === 'committed' ? `the afterCommand of the ${title}` : title;
    const text = `${what} ${wasAborted(record) ? 'was aborted' : 'failed'}${where}${warning}. Details: claudecluster updates show ${subject}`;
    const cause = { nodeId: failure?.nodeId ?? null, kind: failure?.kind ?? null };
    drafts.push({ type: 'deployment.failed', subject, text, data: { ...data, ...cause } });
  }
  if (record.operatorMust) {
    const advice = breakage || (deployment?.floor && crossesFloor(record)) ? `: ${record.operatorMust}` : '';
    const text = `${title} needs an operator${advice}. Details: claudecluster updates show ${subject}`;
    drafts.push({
      type: 'deployment.action-required',
      subject,
      text,
      data: { ...data, nodeId: failure?.nodeId ?? null },
    });
  }
  if (deployment?.blocked) {
    const log = `claudecluster logs ${service} --release ${target.buildHash.slice(0, 12)}`;
    const text = `${service} ${target.version} is blocked. Log: ${log}`;
    drafts.push({ type: 'deployment.blocked', subject, text, data });
  }
  return drafts;
}

/** Returns one notification for all `changed` instances, or none if there are none. */
export function healthChanged(
  type: 'service.unhealthy' | 'service.recovered',
  { name: service, nodes }: ServiceView,
  changed: readonly InstanceView[],
): NotificationDraft[] {
  const [first] = changed;
  if (first === undefined) return [];
  const { hosts, nodeIds } = nameHosts(changed);
  const healthy = nodes.filter((node) => node.healthy).length;
  const process = ['unhealthy', 'stopped', 'starting'].flatMap(
    (worst) => first.processes?.find((one) => one.state === worst) ?? [],
  )[0];
  // In a node's record, only the beginning of the reason shows that it is about a replica.
  const why = first.reason || first.state;
  const reason = process === undefined || why.startsWith(process.name) ? why : `${process.name}: ${why}`;
  const state =
    type === 'service.recovered' ? `healthy again on ${hosts}` : `unhealthy on ${hosts} (${first.nodeId}: ${reason})`;
  const text = `${service} is ${state}. ${shareText(healthy, nodes.length, 'instance is', 'instances are')} healthy`;
  const data = {
    service,
    nodeIds,
    count: changed.length,
    healthy,
    instances: nodes.length,
    ...(process && { process: process.name }),
  };
  return [{ type, subject: service, text, data }];
}

/** Returns one notification for all instances in a crash loop, or none if there are none. */
export function crashLoopBegan(service: string, looping: readonly InstanceView[]): NotificationDraft[] {
  const [first] = looping;
  if (first === undefined) return [];
  const { hosts, nodeIds } = nameHosts(looping);
  const { nodeId, restarts = 0, lastCrash, release } = first;
  const process = first.processes?.toSorted((one, two) => (two.restarts ?? 0) - (one.restarts ?? 0))[0]?.name;
  const [subject, filter] =
    process === undefined ? [service, ''] : [`${process} of ${service}`, ` --process ${process}`];
  const text = `${subject} ${release?.version} keeps crashing on ${hosts} (${nodeId}: ${restarts} restarts within ${crashCounting.windowMs / 60_000} minutes, last: ${lastCrash}). Log: claudecluster logs ${service} --node ${nodeId}${filter}`;
  const data = {
    service,
    nodeIds,
    count: looping.length,
    restarts,
    version: release?.version ?? null,
    ...(process && { process }),
  };
  return [{ type: 'service.crash-loop', subject: service, text, data }];
}

/** Returns one notification for all `changed` instances of an adopted service, or none if there are none. */
export function guardBypassed(service: string, changed: readonly InstanceView[]): NotificationDraft[] {
  const [first] = changed;
  if (first === undefined) return [];
  const { hosts, nodeIds } = nameHosts(changed);
  const text = `${service} was changed outside claudecluster on ${hosts} (${first.nodeId}: ${first.adopted?.bypassed})`;
  return [
    { type: 'service.guard-bypassed', subject: service, text, data: { service, nodeIds, count: changed.length } },
  ];
}

/** Returns one notification for all `changed` instances, or none if there are none. An application can name files. */
export function releaseDamaged(service: string, changed: readonly InstanceView[]): NotificationDraft[] {
  if (changed.length === 0) return [];
  const { hosts, nodeIds } = nameHosts(changed);
  const text = `a release of ${service} is damaged on ${hosts}. The leader repairs it if another host has an intact copy. Check: claudecluster services show ${service}`;
  return [{ type: 'service.damaged', subject: service, text, data: { service, nodeIds, count: changed.length } }];
}

function nameHosts(instances: readonly InstanceView[]): { hosts: string; nodeIds: string } {
  const all = instances.map(({ nodeId }) => nodeId);
  return { hosts: nameSome(all, namedHosts), nodeIds: all.slice(0, namedHosts).join(',') };
}
