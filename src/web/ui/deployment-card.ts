/** One deployment on the page of its service or in its report: how far it is, what its requests say, and why it failed. */
import { html } from '../../client/render/html.ts';
import type { Tree } from '../../client/render/tree.ts';
import { liveShareOf, previousOf } from '../../client/services/requests-text.ts';
import { changeText, hasFailed, versionText } from '../../client/services/words.ts';
import { jobsSection } from '../../client/timeline/report-page.ts';
import type { NodeTask, UpdateRecord } from '../../cluster/update/record.ts';
import type { ReleaseRef } from '../../ports/release-info.ts';
import type { TrafficView } from '../../ports/traffic.ts';
import { aside, badge, facts, notice, tableOf } from './elements.ts';
import {
  controlButtons,
  failureOf,
  latestTasks,
  outcomeText,
  phaseOf,
  progressOf,
  requiredAction,
  waitOf,
} from './rollout.ts';
import { countText, errorShare, responseText, whoAndWhen } from './service-state.ts';

/** The progress bar counts all hosts, and the timeline of the report shows them. */
const hostsShown = 10;

/** @param token the CSRF token, or null if the user may not control the deployment */
export function deploymentCard(record: UpdateRecord, token: string | null, traffic?: TrafficView): Tree {
  const { id, outcome, requested, deployment, endedAt } = record;
  const change = changeText({ ...record, action: deployment?.action ?? 'deploy', nodes: 0 });
  const tone = hasFailed(record) || record.failure !== null ? 'bad' : outcome === null ? 'busy' : 'good';
  const asked = requested !== null && endedAt === '' ? `, ${requested} requested` : '';
  return html`<div class="card edged ${tone}">
    <div class="heading">
      <div><h2>${change}${outcome !== null && hasFailed(record) ? ` ${outcomeText(outcome)}` : ''}</h2><small>${whoAndWhen(record)}${asked} · <a href="/updates/${id}">Report</a></small></div>
      ${controlButtons(record, token)}
    </div>
    ${deployment?.automatic && notice('warn', `Automatic rollback: ${deployment.automatic.why}`)}${requiredAction(record)}
    ${endedAt === '' ? [progressOf(record), waitOf(record), sideBySide(record, traffic)] : null}
    ${failureOf(record)}${hostsOf(record)}${jobsSection(record)}
  </div>`;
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
