/** A rollback from the page: the offer in the history, and the question with its plan. */

import { html } from '../../client/render/html.ts';
import type { Tree } from '../../client/render/tree.ts';
import { deployPlanLines } from '../../client/services/plan-text.ts';
import { dataActivityText, versionText } from '../../client/services/words.ts';
import { isBelowFloor } from '../../deploy/2-preflight/one-way.ts';
import type { DeployPlan, ServiceDetail } from '../../deploy/service-api.ts';
import { hasStrayHost } from '../../deploy/views/conditions.ts';
import { type Access, aside, form, nextStep, notice } from './elements.ts';

/** The release chooses its version, and the user pastes the command into a shell. */
const isPlainWord = (version: string): boolean => /^\w[\w.+-]*$/.test(version);

/** A button, or on a voter's page the command. Returns null if the rollback does not apply or is not permitted. */
export function rollbackOffer(service: ServiceDetail, hash: string, access: Access | null): Tree {
  const { name, releases, deployment, minimumVersion } = service;
  const release = releases.find(({ buildHash }) => buildHash === hash);
  const isChanging = deployment?.endedAt === '' || dataActivityText(service) !== '';
  if (access === null || release === undefined || isChanging) return null;
  if (release.blocked !== null || isBelowFloor(release, minimumVersion)) return null;
  if (release.role === 'current' && !hasStrayHost(service)) return null;
  const { version } = release;
  const namesake = releases.find((one) => one !== release && one.version === version);
  if (access.isLocal)
    return html`<a class="button" href="/services/${name}/rollback/${hash}">Roll back to ${versionText(release, namesake)}</a>`;
  return html`<code>claudecluster rollback ${name} ${!namesake && isPlainWord(version) ? version : hash.slice(0, 12)}</code>`;
}

/** The button starts exactly this plan. */
export function rollbackQuestion(plan: DeployPlan, token: string): Tree {
  const { service, target, planHash, refusals } = plan;
  const namesake = plan.order.find(
    ({ from }) => from?.version === target.version && from.buildHash !== target.buildHash,
  );
  const version = versionText(target, namesake?.from);
  const back = (text: string): Tree => html`<a class="button" href="/services/${service}">${text}</a>`;
  if (refusals.length > 0) {
    const reasons = refusals.map(({ nodeId, seen, wanted, next }) =>
      notice(
        'bad',
        html`<strong>${nodeId ? `${nodeId}: ` : ''}${seen}.</strong> Wanted: ${wanted}.${next && html` Next: ${nextStep(next)}`}`,
      ),
    );
    return html`<div class="card question"><h1>Cannot roll back ${service} to ${version}</h1><p>Nothing was changed.</p>${reasons}<div class="actions">${back(`Back to ${service}`)}</div></div>`;
  }
  const buttons = html`<button class="primary">Roll back to ${version}</button>${back('Cancel')}`;
  return html`<div class="card question"><h1>Roll back ${service} to ${version}?</h1>
    ${deployPlanLines(plan).map((line) => html`<p>${line.map(({ text, style }) => (style === 'dim' ? aside(text) : text))}</p>`)}
    <p>A rollback does not undo migrations or changes to data.</p>
    ${form('/rollback', { token, service, release: target.buildHash, plan: planHash }, buttons)}</div>`;
}
