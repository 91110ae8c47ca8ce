/** Names the files that an image has in /tmp, /var/tmp and /run. Docker shows them, and hosts do not. */
import { isWithin } from '../../base/paths.ts';
import { type ImageSettings, imageMounts } from '../../ports/images.ts';
import { namesText } from '../manifest/field-types.ts';
import { type ImageTree, isDirectory, namesOf, shownNames, walk } from './image-tree.ts';
import type { Place } from './places.ts';

/** Base images and builds leave these behind, and no application misses them. */
const leftovers = [
  /^\/run\/(systemd|blkid|mount|lock|shm|utmp|secrets|\.containerenv)(\/|$)/,
  /^(\/var)?\/tmp\/([^/]*cache[^/]*|hsperfdata_[^/]*|(yarn-|npm|pip|go-build|bundler|tmp)[^/]*|pear)\//,
  /\/(requirements[^/]*\.txt|pyproject\.toml|package(-lock)?\.json|Gemfile|Pipfile)$/,
  /\.(pid|lock|log|tar|t?gz|xz|bz2|zip|deb|rpm|apk|whl)$/,
];

export function notesOnTemporaryFiles(tree: ImageTree, settings: ImageSettings, places: Place[]): string[] {
  const { entrypoint, command, env } = settings;
  const words = [...entrypoint, ...command, ...Object.values(env)].flatMap((text) => text.split(/[\s=:,;"']+/));
  const named = words.filter((word) => /^(\/var)?\/(tmp|run)\/./.test(word));
  const isNeeded = (path: string): boolean =>
    named.some((word) => isWithin(path, word)) || !leftovers.some((leftover) => leftover.test(path));
  const isInData = (path: string): boolean =>
    places.some(({ field, real }) => field === 'data' && isWithin(path, real));

  const hidden: string[] = [];
  for (const top of imageMounts.temporary.map(namesOf)) {
    const dir = tree.get(top);
    if (!isDirectory(dir)) continue;
    for (const { names, node } of walk(dir, top)) {
      if (isDirectory(node) || (node.size === 0 && node.kind !== 'link')) continue;
      const path = `/${names.join('/')}`;
      if (isNeeded(path) && !isInData(path)) hidden.push(shownNames(names));
    }
  }
  if (hidden.length === 0) return [];
  return [
    `The application will not find ${namesText(hidden.sort(), 4)}, because /tmp, /var/tmp and /run start without the image's files. In the Dockerfile, put the files that it reads into another directory, such as /opt, and delete the rest.`,
  ];
}
