/** Finds what an image keeps in its user's home. Docker would set HOME to that directory, and hosts do not. */
import { isWithin } from '../../base/paths.ts';
import { type ImageSettings, imageRoot, imageState } from '../../ports/images.ts';
import { isDataPath } from '../../release/service-spec.ts';
import { belongsToHome } from '../../services/data-layout.ts';
import { homeIn } from '../../services/environment.ts';
import { namesText, visible } from '../manifest/field-types.ts';
import type { Manifest } from '../manifest/manifest.ts';
import { type ImageTree, isDirectory, namesOf, walk } from './image-tree.ts';
import { isTemporary, type Place, realPath } from './places.ts';

interface Folded {
  tree: ImageTree;
  settings: ImageSettings;
  places: Place[];
}

/** Distributions give root these without /etc/skel. */
const shellFiles = /^\.(bashrc|bash_profile|bash_logout|profile|cshrc|tcshrc)$/;
/** The homes of system accounts, such as `daemon` and `nobody`. */
const systemDirectories = /^(\/|(\/usr)?\/s?bin|\/(dev|proc|sys)(\/.*)?)$/;

const isMountable = (path: string): boolean => isDataPath(`${imageRoot}${path}`);

/** Returns the paths at the top of the home that have files beyond the skeleton's. */
function findOwnEntries({ tree, settings: { workdir } }: Folded, home: string): string[] {
  const dir = tree.get(namesOf(home));
  if (!isDirectory(dir)) return [];
  const isOwnFile = (names: string[]): boolean =>
    belongsToHome([home, ...names].join('/'), home, workdir) &&
    !shellFiles.test(names.join('/')) &&
    tree.get(['etc', 'skel', ...names]) === undefined;
  // In a home that is also the WORKDIR, only hidden directories tell the tools' files from the application's.
  const mayBeOwn = ([top = '', below]: string[]): boolean =>
    home !== workdir || (below !== undefined && /^\.(?!git)/.test(top));
  const tops = new Set<string>();
  for (const { names, node } of walk(dir))
    if (!isDirectory(node) && mayBeOwn(names) && isOwnFile(names)) tops.add(`${home}/${names[0]}`);
  return [...tops].sort();
}

/** @param accountHome the home of the image's USER in its /etc/passwd, or '' */
export function notesOnHome(image: Folded, manifest: Manifest, accountHome: string): string[] {
  const { tree, settings, places } = image;
  const written = settings.env.HOME || accountHome;
  const isChosen = 'HOME' in { ...manifest.env, ...manifest.expand } || homeIn(settings) !== imageState;
  if (isChosen || !written.startsWith('/')) return [];
  const home = realPath(tree, written);
  if (systemDirectories.test(home) || isTemporary(home) || isWithin(home, imageState) || !isMountable(home)) return [];
  const entries = findOwnEntries(image, home);
  const data = places.filter(({ field, real }) => field === 'data' && belongsToHome(real, home, settings.workdir));
  const found = [...new Set([...data.map(({ real }) => real), ...entries])];
  if (found.length === 0) return [];
  const names = found.map((path) => visible(`~${path.slice(home.length)}`));
  const edit =
    Object.keys(manifest.env).length > 0 ? `add \`HOME: ${home}\` to \`env\`` : `write \`env: {HOME: ${home}}\``;
  return [
    `HOME is ${imageState}, so the application may not find ${namesText(names, 4)} in its user's home ${home}. To use that home, ${edit}.`,
  ];
}
