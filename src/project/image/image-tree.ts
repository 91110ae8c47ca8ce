/** An image's file system in memory. Names have one character for each byte, and links resolve as they do inside it. */
import { ClusterError } from '../../errors.ts';
import { shownPath } from '../../release/list.ts';
import { serviceDepthMax } from '../../release/service-tree.ts';
import type { IndexEntry } from './layer-index.ts';
import { entriesMax, tooLarge } from './limits.ts';

export type Directory = Map<string, TreeNode>;
export type TreeNode = Directory | IndexEntry;

interface Resolved {
  /** The path from the top, without links. */
  names: string[];
  node: TreeNode | undefined;
}

/** The kernel's limit of links in one lookup, and ours of the names in their targets. */
const linksMax = 40;
const stepsMax = 512;

export const isDirectory = (node: TreeNode | undefined): node is Directory => node instanceof Map;
export const leafOf = (node: TreeNode | undefined): IndexEntry | undefined => (isDirectory(node) ? undefined : node);
export const namesOf = (path: string): string[] => path.split('/').filter((name) => name !== '' && name !== '.');
export const shownNames = (names: string[]): string => shownPath(`/${names.join('/')}`);

/** Yields everything below `dir`, each directory before its content. The paths begin with `above`. */
export function* walk(dir: Directory, above: string[] = []): Generator<{ names: string[]; node: TreeNode }> {
  const pending = [{ dir, above }];
  for (let next = pending.pop(); next !== undefined; next = pending.pop()) {
    for (const [name, node] of next.dir) {
      const names = [...next.above, name];
      yield { names, node };
      if (isDirectory(node)) pending.push({ dir: node, above: names });
    }
  }
}

export class ImageTree {
  readonly top: Directory = new Map();
  private directoryCount = 0;

  /** Follows all links. A missing name counts as a directory, and `..` at the top stays there. Returns null for a loop. */
  resolve(path: string[]): Resolved | null {
    const names: string[] = [];
    const nodes: (TreeNode | undefined)[] = [this.top];
    const todo = path.toReversed();
    let links = 0;
    let steps = 0;
    for (let name = todo.pop(); name !== undefined; name = todo.pop()) {
      steps += 1;
      if (links > linksMax || steps > stepsMax) return null;
      const parent = nodes[names.length];
      const node = isDirectory(parent) ? parent.get(name) : undefined;
      const leaf = leafOf(node);
      if (name === '..') names.pop();
      else if (leaf?.kind === 'link') {
        links += 1;
        if (leaf.target.startsWith('/')) names.length = 0;
        todo.push(...namesOf(leaf.target).reverse());
      } else {
        names.push(name);
        nodes[names.length] = node;
      }
    }
    return { names, node: nodes[names.length] };
  }

  /**
   * Like `mkdir -p`, but also through dangling links. Throws ClusterError 'release-invalid'.
   * @param onPass is called for each directory on the way
   */
  makeDirectory(path: string[], onPass?: (dir: Directory) => void): Directory {
    const refuse = (seen: string): ClusterError =>
      new ClusterError('release-invalid', `${shownNames(path)} cannot be a directory in the image`, {
        seen,
        next: 'correct that path in the image or in the manifest',
      });
    const names = this.resolve(path)?.names;
    if (names === undefined) throw refuse('its links form a loop, or it is nested too deeply');
    if (names.length >= serviceDepthMax) throw refuse(`it is nested ${serviceDepthMax} or more levels deep`);
    let dir = this.top;
    for (const [index, name] of names.entries()) {
      const node = dir.get(name) ?? this.addDirectory(dir, name);
      if (!isDirectory(node)) throw refuse(`${shownNames(names.slice(0, index + 1))} is a file`);
      dir = node;
      onPass?.(dir);
    }
    return dir;
  }

  /** Replaces what has this path, even a link. Throws like `makeDirectory`. */
  put(path: string[], node: TreeNode): void {
    this.makeDirectory(path.slice(0, -1)).set(path.at(-1) ?? '', node);
  }

  /** Like `lstat`, it does not follow the last name. */
  get(path: string[]): TreeNode | undefined {
    const parent = this.resolve(path.slice(0, -1))?.node;
    return isDirectory(parent) ? parent.get(path.at(-1) ?? '') : undefined;
  }

  /**
   * Returns a relative target that never passes the top, so that the link leads to the same file for a program outside
   * the image. Links on its way stay links.
   * @param path of the link, without links
   */
  containedTarget(path: string[], target: string): string {
    const dir = path.slice(0, -1);
    const start = target.startsWith('/') ? [] : dir;
    let names = namesOf(target);
    const afterDots = names.lastIndexOf('..') + 1;
    const isPlain = afterDots <= start.length && names.slice(0, afterDots).every((name) => name === '..');
    if (isPlain && start === dir) return target;
    const turn = this.resolve([...start, ...names.slice(0, afterDots)]);
    // It leads into a loop, as a link to itself does.
    if (turn === null) return path.at(-1) ?? '';
    names = [...turn.names, ...names.slice(afterDots)];
    let shared = 0;
    while (shared < dir.length && dir[shared] === names[shared]) shared += 1;
    return [...dir.slice(shared).fill('..'), ...names.slice(shared)].join('/') || '.';
  }

  /** A layer need not list directories, so the limit of its entries does not bound them. */
  private addDirectory(parent: Directory, name: string): Directory {
    this.directoryCount += 1;
    if (this.directoryCount > entriesMax)
      throw tooLarge(`more than ${entriesMax} directories`, `at most ${entriesMax}`);
    const dir: Directory = new Map();
    parent.set(name, dir);
    return dir;
  }
}
