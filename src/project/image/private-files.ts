/** Names the files of a project that do not belong in its image, and that `COPY . .` takes along. */
import { namesText } from '../manifest/field-types.ts';
import { isNamedLikeSecret } from '../pack/secrets.ts';
import { type ImageTree, isDirectory, shownNames, type TreeNode, walk } from './image-tree.ts';
import { namesOfText } from './places.ts';

/** Package managers and version managers keep repositories of their own. */
const ofTools = /(^|\/)(node_modules|site-packages|vendor|deps|\.[^/]+)\//;

function isPrivate(names: string[], node: TreeNode): boolean {
  const path = names.join('/');
  if (ofTools.test(path)) return false;
  return isDirectory(node) ? names.at(-1) === '.git' && node.size > 0 : node.size > 0 && isNamedLikeSecret(path);
}

function findPrivateFiles(tree: ImageTree, root: string): string[] {
  const { names: above = [], node: dir } = tree.resolve(namesOfText(root)) ?? {};
  if (!isDirectory(dir)) return [];
  // Below the top of the image, the project's files cannot be told from those of the base image.
  const entries = above.length === 0 ? [...dir].map(([name, node]) => ({ names: [name], node })) : walk(dir);
  const found: string[] = [];
  for (const { names, node } of entries) if (isPrivate(names, node)) found.push(shownNames([...above, ...names]));
  return found;
}

/** @param roots the absolute directories that may have the project's files */
export function notesOnPrivateFiles(tree: ImageTree, roots: string[]): string[] {
  const found = [...new Set(roots.flatMap((root) => findPrivateFiles(tree, root)))];
  if (found.length === 0) return [];
  const them = found.length === 1 ? 'it' : 'them';
  return [
    `The image has ${namesText(found)}, so every host of the service and everybody who may deploy it can read ${them}. List ${them} in .dockerignore, and set variables with \`claudecluster secrets set --from FILE\`.`,
  ];
}
