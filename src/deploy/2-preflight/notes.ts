/** The warnings in the plan of a deployment. Pure. */

import { webProcess } from '../../ports/services.ts';
import { type DeployInput, lacksSecrets, migratedByOf, scopeOfInput } from '../1-gather/input.ts';
import { accessNotes } from '../domains/access.ts';
import { moveNotes } from '../domains/move.ts';
import { publicPortNotes } from '../domains/public-ports.ts';
import { changesDomains } from '../domains/rules.ts';
import { targetNotes } from '../domains/targets.ts';
import { adoptionNotes } from '../model/adopted.ts';
import { breaksOlderReleases } from '../model/jobs.ts';
import { selects } from '../model/processes.ts';
import { nameSome } from '../model/task-rules.ts';
import { quorumNotes } from '../quorum/preflight.ts';
import { isRenewal } from '../secrets/renewal.ts';
import type { DeployPlan } from '../service-api.ts';
import { leftCopyNotes } from '../snapshots/move/state.ts';
import { copiedDataPlanNotes } from '../snapshots/restore/copied-data.ts';
import { replacedDataNotes } from '../snapshots/restore/state.ts';
import { watchedUntil } from '../watch/state.ts';
import { dataPlanNotes } from './data-notes.ts';
import { databaseNotes } from './database.ts';
import { systemPlanNotes } from './host-system.ts';
import { lossNotes } from './loss-notes.ts';
import { nodeChangeNotes } from './node-notes.ts';
import { oneWayNotes } from './one-way.ts';
import { overlapNotes } from './overlap.ts';
import { overlayNotes } from './overlay-data.ts';
import { plannedWeb, processPlanNotes, sparesWeb } from './plan-processes.ts';
import { writableNotes } from './writable.ts';

export function notesOf(input: DeployInput, plan: DeployPlan): string[] {
  if (input.obstacles.length > 0 || isRenewal(input)) return [];
  const { service, action, order, target } = plan;
  const notes: string[] = [];
  const later = order.filter(({ does }) => does === 'later').map(({ nodeId }) => nodeId);
  if (later.length > 0) {
    notes.push(
      `offline, and ${action === 'restart' ? 'not restarted' : 'brought up to date later'}: ${later.join(', ')}`,
    );
    if (breaksOlderReleases(plan.jobs)) notes.push('the afterCommand does not run while a host is offline');
  }
  if (input.definition?.stopped === true) {
    if (action === 'deploy') notes.push(`${service} is stopped, and this deployment starts it`);
    if (action === 'rollback')
      notes.push(`${service} stays stopped; \`claudecluster start ${service}\` starts ${target.version}`);
    if (action === 'secrets') notes.push(`${service} is stopped, and gets the secrets when it starts`);
  }
  if (action === 'deploy' && input.target.settings.checksProcessOnly)
    notes.push('without `port` or `health`, only the process is checked: a release that hangs counts as healthy');
  if (action === 'deploy' && plan.redirects !== undefined && changesDomains(input))
    notes.push(`${plan.redirects.join(', ')} will redirect to ${plan.urls?.[0]}`);
  if (input.request.options?.ignoreErrors)
    notes.push('failed requests do not roll this change back, and `watch` does not apply; health checks still count');
  if (input.unblocks.length > 0)
    notes.push(`this lifts the block of ${nameSome(input.unblocks)}, which failed without these secrets`);
  const migratedBy = migratedByOf(input);
  if (action === 'rollback' && migratedBy !== undefined)
    notes.push(`the database keeps the new schema: a rollback does not undo the releaseCommand of ${migratedBy}`);
  const replaced = order
    .filter(
      ({ nodeId, from, does }) => from !== null && does === 'change' && lacksSecrets(input, input.reports.get(nodeId)),
    )
    .map(({ nodeId }) => nodeId);
  if (action !== 'secrets' && action !== 'restart' && replaced.length > 0)
    notes.push(`the stored secrets replace those on ${nameSome(replaced)}`);
  const deleting = plan.snapshotsAfter?.filter(({ why }) => why === undefined) ?? order;
  const unlisted = deleting.map(({ nodeId }) => nodeId).filter((nodeId) => !input.facts.has(nodeId));
  if (action === 'remove' && input.request.options?.keepData !== true && unlisted.length > 0)
    notes.push(`any \`data\` directories on ${nameSome(unlisted)} are deleted too, but cannot be listed now`);
  return [
    ...notes,
    ...lossNotes(input),
    ...moveNotes(input),
    ...accessNotes(input),
    ...publicPortNotes(input),
    ...targetNotes(input),
    ...dataPlanNotes(input, plan),
    ...(plan.action === 'remove' ? [...replacedDataNotes(input.definition), ...leftCopyNotes(input.definition)] : []),
    ...copiedDataPlanNotes(input),
    ...databaseNotes(input, plan),
    ...oneWayNotes(input, plan),
    ...systemPlanNotes(input, plan),
    ...nodeChangeNotes(input, plan),
    ...processPlanNotes(input, plan),
    ...takenPortNotes(input, plan),
    ...adoptionNotes(scopeOfInput(input), input.members),
  ];
}

/** Says how the running release is replaced. A note appears only once, but every plan has these sentences. */
export function procedureOf(input: DeployInput, plan: DeployPlan): string[] {
  if (input.obstacles.length > 0 || isRenewal(input)) return [];
  return [
    ...writableNotes(input, plan),
    ...overlayNotes(input, plan),
    ...watchNotes(input, plan),
    ...overlapNotes(input, plan),
    ...quorumNotes(input, plan),
    ...(sparesWeb(input) || plan.overlap ? [] : readinessNotes(input, plan)),
  ];
}

/** It is no refusal, because the program may listen on another address than the release. The trial decides. */
function takenPortNotes(
  { target: { settings }, members, facts }: DeployInput,
  { service, order }: DeployPlan,
): string[] {
  const hosts = members
    .filter(({ nodeId }) => order.some((one) => one.nodeId === nodeId && one.does === 'change'))
    .filter(
      (node) =>
        selects(settings, webProcess, node) &&
        facts.get(node.nodeId)?.takenPorts?.some((port) => port === settings.port),
    )
    .map(({ nodeId }) => nodeId);
  if (hosts.length === 0) return [];
  return [
    `another program listens on port ${settings.port} of ${nameSome(hosts)}, so ${service} may fail to start. \`ss -ltnp\` names it there`,
  ];
}

function watchNotes({ target, definition }: DeployInput, { service, action }: DeployPlan): string[] {
  const notes =
    definition?.maintenance && action !== 'remove' ? [`${service} stays in maintenance, so its clients get 503`] : [];
  if ((action === 'secrets' || action === 'stop') && definition !== null && watchedUntil(definition) !== undefined)
    notes.push(`This ends the watch, so a later failure does not roll ${target.version.version} back`);
  return notes;
}

/** Warns if a load balancer seems intended, but does not follow the readiness of a host that is about to restart. */
function readinessNotes({ reports }: DeployInput, { service, action, order, rotation }: DeployPlan): string[] {
  const serving = order.filter((host) => plannedWeb(host) === 'healthy');
  if (action === 'stop' || action === 'remove' || serving.length < 2) return [];
  const changed = serving.filter(({ does }) => does !== 'nothing').map(({ nodeId }) => nodeId);
  const unasked = changed.filter((nodeId) => reports.get(nodeId)?.rotation?.asked === false);
  const listens = (nodeId: string): boolean => reports.get(nodeId)?.rotation?.listens === true;
  const off = (rotation?.drainMs ?? 0) > 0 ? unasked.filter((nodeId) => !listens(nodeId)) : [];
  const ignored = unasked.filter(listens);
  const risk = 'so a load balancer may send requests to an instance that restarts';
  return [
    ...(off.length > 0 ? [`\`services.listen\` is not set on ${nameSome(off)}, ${risk}`] : []),
    ...(ignored.length > 0
      ? [`Nothing has asked ${nameSome(ignored)} for /ready/${service} in the last minute, ${risk}`]
      : []),
  ];
}
