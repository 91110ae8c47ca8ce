/** What the page says while the cluster does not answer: the error that the command line prints. */
import { html } from '../../client/render/html.ts';
import type { Tree } from '../../client/render/tree.ts';
import type { ClusterError } from '../../errors.ts';
import { aside, whenOf } from './elements.ts';

/** These end without the user of the page, so the page waits for them. */
export const isOutage = ({ code }: ClusterError): boolean => code === 'unavailable' || code === 'no-leader';

/**
 * While it is shown, the style sheet marks all other sections as out of date.
 * @param lastAt when the cluster last answered, ISO 8601
 */
export function outageNotice({ message, detail: { seen, next } }: ClusterError, lastAt?: string): Tree {
  const steps = next?.split('\n').map((text) => html`<li>${text}</li>`);
  const age = lastAt && html`The cluster last answered at ${whenOf(lastAt)}. `;
  return html`<div class="notice bad outdated" role="alert">
    <p><strong>${message.replace(/^./, (letter) => letter.toUpperCase())}.</strong> ${age}This page recovers by itself.</p>
    ${seen?.split('\n').map(aside)}${steps && html`<ul>${steps}</ul>`}</div>`;
}
