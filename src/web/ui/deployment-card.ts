/** One deployment on the page of its service or in its report: how far it is, what its requests say, and why it failed. */

import { html } from '../../client/render/html.ts';
import type { Tree } from '../../client/render/tree.ts';
import { entryText, isDeployment, latestEntryOf } from '../../client/services/history.ts';
import { liveShareOf, previousOf } from '../../client/services/requests-text.ts';
import { adviceOf } from '../../client/services/result.ts';
import { failureCause, hostsLeftOnTarget } from '../../client/services/result-text.ts';
import { hasFailed, listText, versionText } from '../../client/services/words.ts';
import { jobsSection } from '../../client/timeline/report-page.ts';
import type { NodeTask, UpdateRecord } from '../../cluster/update/record.ts';
import { summariseDeployment } from '../../deploy/model/definition.ts';
import type { ServiceDetail } from '../../deploy/service-api.ts';
import type { ReleaseRef } from '../../ports/release-info.ts';
import type { TrafficView } from '../../ports/traffic.ts';
import { type Access, aside, badge, facts, notice, type Tone, tableOf } from './elements.ts';
import { rollbackOffer } from './rollback.ts';
import { controlButtons, failureOf, latestTasks, phaseOf, progressOf, requiredAction, waitOf } from './rollout.ts';
import { countText, errorShare, responseText, whoAndWhen } from './service-state.ts';

/** The progress bar counts all hosts, and the timeline of the report shows them. */
const hostsShown = 10;

/** What the page of a service knows beside the record. A report has only the record. */
interface LiveContext {
  service: ServiceDetail;
  access: Access | null;
  traffic: TrafficView | undefined;
}

export function deploymentCard(record: UpdateRecord, live?: LiveContext): Tree {
  const { id, requested, deployment, endedAt, failure } = record;
  const summary = deployment ? summariseDeployment({ ...record, deployment }) : undefined;
  const latest = live && latestEntryOf(live.service);
  // The record may be newer than the view of its service.
  const entry = latest && !isDeployment(latest) ? latest : summary;
  const asked = requested !== null && endedAt === '' ? `, ${requested} requested` : '';
  const withAdvice = live === undefined || hasLastingCause(record);
  const advice = withAdvice
    ? adviceOf(record).map((text) => html`<p>Note: ${text}</p>`)
    : aside('The cause may have ended since. The report has the advice from that time.');
  return html`<div class="card edged ${toneOf(record, withAdvice)}">
    <div class="heading">
      <div><h2>${entry && entryText(entry)}</h2><small>${whoAndWhen(entry ?? record)}${asked} · <a href="/updates/${id}">Report</a></small></div>
      ${controlButtons(record, live?.access?.token ?? null)}
    </div>
    ${deployment?.automatic && notice('warn', `Automatic rollback: ${deployment.automatic.why}`)}${requiredAction(record)}
    ${endedAt === '' ? [progressOf(record), waitOf(record), sideBySide(record, live?.traffic)] : leftHosts(record, live)}
    ${failureOf(failure, withAdvice)}${advice}${hostsOf(record)}${jobsSection(record)}
  </div>`;
}

/**
 * A release never changes, so advice about it stays true. A cause on a host may have ended, and the conditions of the
 * service advise for as long as it lasts.
 */
function hasLastingCause({ endedAt, failure, deployment }: UpdateRecord): boolean {
  if (endedAt === '' || failure === null || failure.kind === 'operator' || deployment?.blocked) return true;
  return failure.phase !== 'pending' && failureCause(failure) !== '';
}

function toneOf(record: UpdateRecord, isLasting: boolean): Tone {
  if (record.failure?.kind === 'operator' || !isLasting) return 'warn';
  if (hasFailed(record) || record.failure !== null) return 'bad';
  return record.outcome === null ? 'busy' : 'good';
}

/** Where the release of an unsuccessful deployment still runs, and the rollback for those hosts. */
function leftHosts(record: UpdateRecord, live: LiveContext | undefined): Tree {
  const { target } = record;
  const runsTarget = (nodeId: string): boolean =>
    live?.service.nodes.some((node) => node.nodeId === nodeId && node.release?.buildHash === target.buildHash) ?? true;
  const hosts = hostsLeftOnTarget(record).filter(runsTarget);
  if (hosts.length === 0) return null;
  const committed = live?.service.release;
  const offer = live && committed && rollbackOffer(live.service, committed.buildHash, live.access);
  return html`<div class="actions"><p><strong>${versionText(target, committed)} still runs on ${listText(hosts)}.</strong></p>${offer}</div>`;
}

function hostsOf(record: UpdateRecord): Tree {
  const rank = (task: NodeTask): number => ['bad', 'busy', 'warn', 'good', 'idle'].indexOf(phaseOf(task)[0]);
  const all = latestTasks(record);
  if (all.every((task) => phaseOf(task)[0] === 'idle')) return null;
  const shown = all.length > hostsShown ? all.toSorted((one, other) => rank(one) - rank(other)) : all;
  return tableOf(shown.slice(0, hostsShown), {
    Host: ({ nodeId }) => nodeId,
    Step: (task) =>
      record.endedAt !== '' && phaseOf(task)[0] === 'idle' ? badge('idle', 'not touched') : badge(...phaseOf(task)),
    'Requests on trial': ({ requests }) =>
      requests && html`${countText(requests.seen.requests)}, ${errorShare(requests.seen)} failed`,
  });
}

/** The last minute of the old and the new release, while both get requests. */
function sideBySide(record: UpdateRecord, traffic?: TrafficView): Tree {
  const { target } = record;
  const old = previousOf(record);
  const share = liveShareOf(record);
  const minuteOf = ({ buildHash }: ReleaseRef) =>
    traffic?.releases.find((one) => one.buildHash === buildHash)?.lastMinute;
  if (!old || (share === undefined && !minuteOf(target)?.requests)) return null;
  const side = (release: ReleaseRef, other: ReleaseRef, role: string, percent?: number): Tree => {
    const minute = minuteOf(release);
    const figures = minute?.requests
      ? facts([
          ['Requests', countText(minute.requests)],
          ['Errors', errorShare(minute)],
          ['Response time', responseText(minute, 'median')],
        ])
      : html`<p>${traffic === undefined ? 'No figures.' : 'No requests.'}</p>`;
    const clients = percent === undefined ? '' : `, ${percent} % of clients`;
    return html`<div><h3>${versionText(release, other)}</h3>${aside(`${role}${clients}, last minute`)}${figures}</div>`;
  };
  return html`<div class="versus">${side(old, target, 'current', share && 100 - share)}${side(target, old, 'new', share)}</div>`;
}
