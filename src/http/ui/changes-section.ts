/** Who changed what on the voters, and who was refused. */
import type { LastChanges } from '../../front/last-changes.ts';
import { html } from '../../front/story/html.ts';
import type { Tree } from '../../front/story/tree.ts';
import { whenOf } from './sections.ts';

/** The audit log of the voters, including refused requests. */
export function changesSection({ lines, missing }: LastChanges): Tree {
  const row = ({ at, nodeId, who, peer, method, what, outcome, why }: LastChanges['lines'][number]): Tree => {
    const isWell = outcome === 'done' || outcome === 'begun';
    const end = html`<span class="${isWell ? 'good' : 'bad'}">${isWell ? '✓' : '✗'} ${[outcome, why].filter(Boolean).join(', ')}</span>`;
    return html`<tr><td>${whenOf(at)}</td><th scope="row">${who || 'unknown'}</th><td>${what || method}</td><td>${end}</td><td>${nodeId}</td><td>${peer}</td></tr>`;
  };
  const silent = missing.map(({ nodeId, why }) => html`<li>Cannot read the audit log of ${nodeId}: ${why}</li>`);
  return html`<p>Entries from all voters, newest first. To see the arguments of a command, run this on the host that executed it: <code>claudecluster audit tail</code>.</p>${silent.length === 0 ? null : html`<ul>${silent}</ul>`}
<div class="scroll" tabindex="0"><table><thead><tr><th scope="col">When</th><th scope="col">Who</th><th scope="col">What</th><th scope="col">Outcome</th><th scope="col">Node</th><th scope="col">From</th></tr></thead><tbody>${lines.map(row)}</tbody></table></div>`;
}
