/** Names the directories and the domains that a service has before a change, but not after it. Pure. */

import { isWithin } from '../../base/paths.ts';
import { imageRoot, withoutImageRoot } from '../../ports/images.ts';
import { publicNames } from '../../release/parts.ts';
import { dataRoot } from '../../services/data.ts';
import type { DeployInput } from '../1-gather/input.ts';

export const lossNotes = (input: DeployInput): string[] => [...directoryNotes(input), ...domainNotes(input)];

function directoryNotes({ request, dataPaths }: DeployInput): string[] {
  if (dataPaths === undefined) return [];
  const root = dataRoot('$STATE_DIRECTORY');
  if (dataPaths === 'unknown')
    return [
      `no host could compare \`data\` with the previous release. A directory that is no longer listed stays in ${root}`,
    ];
  const before = dataPaths.before.map(withoutImageRoot);
  const after = dataPaths.after.map(withoutImageRoot);
  const left = before.filter((path) => !after.some((top) => isWithin(path, top)));
  if (left.length === 0) return [];
  const names = left.map((path) => {
    const kept = after.filter((inner) => isWithin(inner, path));
    return kept.length === 0 ? path : `${path} (except ${kept.join(', ')})`;
  });
  const added = after.filter((path) => !before.some((old) => isWithin(path, old) || isWithin(old, path)));
  const [directory, it] = left.length === 1 ? ['directory', 'it'] : ['directories', 'them'];
  const storage = left.every((path) => path.startsWith('/')) ? `${root}/${imageRoot}` : root;
  const notMoved = added.length === 0 ? '' : `, and they are not moved to ${added.join(', ')}`;
  return [
    `this leaves the data ${directory} ${names.join(', ')} behind: ${request.service} no longer sees those files${notMoved}. They stay in ${storage}, and return with a release that lists ${it} in \`data\``,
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
