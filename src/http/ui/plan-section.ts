/** What an update would do, before it begins; and the button, or the command, that begins exactly that. */
import type { UpdatePlan } from '../../cluster/update/update-plan.ts';
import { formatBytes, formatDuration } from '../../front/duration.ts';
import { releaseText } from '../../front/render/text.ts';
import { html } from '../../front/story/html.ts';
import type { Tree } from '../../front/story/tree.ts';

/**
 * An update plan, with the button or the command that starts exactly this plan.
 * @param token the CSRF token, or null to show the command because the user cannot start updates here
 */
export function planSection(plan: UpdatePlan, token: string | null): Tree {
  const { target, order, refusals, leaderMoves, notes } = plan;
  const row = (node: UpdatePlan['order'][number], at: number): Tree => {
    const then = node.left || (node.skip ? 'up to date' : releaseText(target));
    return html`<tr><td>${at + 1}</td><th scope="row">${node.nodeId}</th><td>${node.role}</td><td>${releaseText(node.from)}</td><td>${then}</td></tr>`;
  };
  const list = (title: string, texts: readonly string[]): Tree | null =>
    texts.length === 0 ? null : html`<h2>${title}</h2><ul>${texts.map((text) => html`<li>${text}</li>`)}</ul>`;
  const refused = refusals.map(({ code, nodeId, seen, wanted, next }) =>
    [`${code}${nodeId ? ` ${nodeId}` : ''}: ${seen}`, `wanted: ${wanted}`, next].filter(Boolean).join('. '),
  );
  const command = `claudecluster update ${target.buildHash.slice(0, 12)} --plan ${plan.planHash.slice(0, 12)}`;
  const begin =
    token === null
      ? html`<p>To start this plan, run this on a machine with your certificate: <code>${command}</code></p>`
      : html`<form method="post" action="/start"><input type="hidden" name="token" value="${token}" /><input type="hidden" name="release" value="${target.buildHash}" /><input type="hidden" name="plan" value="${plan.planHash}" /><button data-ask="Update ${order.length} nodes to ${releaseText(target)}?">Start this update</button></form>`;
  return html`<p>To <strong>${releaseText(target)}</strong>: ${plan.healthyVoters} of ${plan.voters} voters healthy, ${plan.quorum} needed. It takes ${formatDuration(plan.bestMs)} at best and ${formatDuration(plan.worstMs)} at worst, and transfers at most ${formatBytes(plan.bytesAtMost)} to each node.</p>
<div class="scroll" tabindex="0"><table><thead><tr><th scope="col">#</th><th scope="col">Node</th><th scope="col">Role</th><th scope="col">Current</th><th scope="col">Target</th></tr></thead><tbody>${order.map(row)}</tbody></table></div>
${list('Leader changes', leaderMoves)}${list('Notes', notes)}${list('Refused', refused)}${refused.length === 0 ? begin : null}`;
}
