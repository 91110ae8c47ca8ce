/** Names the directories and the domains that a service has before a change, but not after it. Pure. */

import { withoutImageRoot } from '../../ports/images.ts';
import { publicNames } from '../../release/parts.ts';
import type { DeployInput } from '../1-gather/input.ts';
import { droppedPaths, layoutOfKnown } from '../1-gather/left-data.ts';
import { findRelease } from '../model/definition.ts';
import { knowsDataPaths } from '../model/recorded-data.ts';
import { acceptedLossNotes } from './data-refusals.ts';

export const lossNotes = (input: DeployInput): string[] => [
  ...acceptedLossNotes(input),
  ...rollbackNotes(input),
  ...domainNotes(input),
];

/** A deployment is refused for this, but nothing may stop a rollback. */
function rollbackNotes({ request, stragglers, definition, target, reports, facts }: DeployInput): string[] {
  // The directories of an adopted service stay linked without `data`.
  if (request.action !== 'rollback' || stragglers !== null || definition?.adopted) return [];
  // An aborted deployment leaves hosts on its release.
  const inUse = new Set([definition?.current, ...[...reports.values()].map(({ installed }) => installed)]);
  const replaced = [...inUse].flatMap((hash) => findRelease(definition, hash) ?? []);
  const dropped = replaced.flatMap((one) => droppedPaths(layoutOfKnown(one), layoutOfKnown(target)));
  const overlays = [...facts.values()].flatMap((one) => one.overlays ?? []);
  const isInherited = (path: string): boolean =>
    overlays.length > 0 && overlays.every(({ nextInherits }) => nextInherits?.includes(path));
  const left = new Set(dropped.filter((path) => !isInherited(path)));
  if (left.size === 0 || !knowsDataPaths(target.settings)) return [];
  const names = [...left].map(withoutImageRoot).join(', ');
  return [
    `${request.service} no longer sees its files in ${names}. They return with a release that lists them in \`data\``,
  ];
}

function domainNotes({ request: { action }, definition, domains = [] }: DeployInput): string[] {
  const dropped = publicNames(definition?.domains).filter((name) => action === 'stop' || !domains.includes(name));
  if (dropped.length === 0 || (action === 'stop' && definition?.stopped)) return [];
  const note = `this takes ${dropped.join(', ')} offline`;
  if (action !== 'deploy') return [note];
  const it = dropped.length === 1 ? 'it' : 'them';
  const fields = publicNames(domains).length === 0 ? '`domain`' : '`domain` or `redirect`';
  return [`${note}, and a rollback does not bring ${it} back. To keep ${it}, list ${it} in ${fields}`];
}
