/** Carries Node.js and the result of `install` from one build to the next, by renaming their directories. */

import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, renameSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { quietly } from '../../base/files.ts';
import { pathBelow } from '../../project/manifest/project.ts';
import { type BuildCache, evictedName, isReachedDirectly, remove } from './cache.ts';
import { type OnIntact, readInventory, undoChanges, writeInventory } from './inventory.ts';

/** `install` may add to Node.js, so both layers describe that tree: as it was unpacked, and as `install` left it. */
type Layer = 'node' | 'install';

interface Reuse<About> {
  /** Returns why the layer does not fit this build, or null. */
  whyNot(about: About): string | null;
  onIntact?: OnIntact | undefined;
}

export interface KeptTrees {
  /** Puts the layer's trees in their places as they were recorded, or says why it cannot. */
  reuse<About>(layer: Layer, options: Reuse<About>): Promise<{ about: About } | { whyNot: string }>;
  /** Deletes the last result of `install`. */
  dropInstall(): Promise<void>;
  /** Throws errno errors. */
  record<About>(layer: Layer, about: About, places: string[]): Promise<void>;
  has(place: string): boolean;
  /** The trees in the build's directory, from its top. */
  inWorkDir(): string[];
  /** Renames a tree within the build. Throws errno errors. */
  move(place: string, to: string): Promise<void>;
  /** Returns the trees to the cache. Throws errno errors. */
  putBack(): void;
  /** Returns where a file of the build is after `putBack`. */
  locate(file: string): string;
}

/** Package managers rewrite their state, and Prisma replaces its placeholder with the generated client. */
const oftenChanged = /\/node_modules\/(\.[^/]+$|\.prisma\/|\.pnpm\/lock\.yaml$)|\/\.yarn\/[^/]+$/;

const nameOf = (place: string): string => createHash('sha256').update(place).digest('hex').slice(0, 32);

export function openKeptTrees(cache: BuildCache, workDir: string): KeptTrees {
  const { movable } = cache;
  const stored = movable(join(cache.installed, 'trees'));
  /** A killed build loses this directory, so the cache has either all trees or none. */
  const taken = movable(join(cache.scratch, 'trees'));
  const find = (place: string): string => join(taken, nameOf(place));
  /** The present path of each tree, by its place. */
  const trees = new Map<string, string>();
  const changedBefore = new Set<string>();

  return {
    async reuse<About>(layer: Layer, { whyNot, onIntact }: Reuse<About>) {
      const dir = join(cache.installed, layer);
      const inventory = readInventory<About>(dir);
      if (inventory === null) return { whyNot: 'this host has no earlier result' };
      try {
        for (const path of inventory.spared) changedBefore.add(path);
        const difference = whyNot(inventory.about);
        if (difference !== null) return { whyNot: difference };
        quietly(() => renameSync(stored, taken));
        if (!existsSync(taken)) return { whyNot: 'the last build was interrupted' };
        const lost = undoChanges(dir, inventory, find, onIntact);
        for (const path of lost) changedBefore.add(path);
        if (lost.length > 0) return { whyNot: `the last build changed ${lost[0]?.replace(`${workDir}/`, '')}` };
      } catch (thrown) {
        return { whyNot: `the earlier result is unusable (${(thrown as Error).message})` };
      }
      for (const { name: place } of inventory.trees) {
        await remove(place);
        mkdirSync(dirname(place), { recursive: true });
        renameSync(find(place), movable(place));
        trees.set(place, place);
      }
      return { about: inventory.about };
    },
    async dropInstall() {
      for (const dir of [join(cache.installed, 'install'), stored, taken]) await remove(dir);
    },
    async record(layer, about, places) {
      const needsSpare = (path: string): boolean => changedBefore.has(path) || oftenChanged.test(path);
      await writeInventory(join(cache.installed, layer), about, places, needsSpare);
      for (const place of places) trees.set(place, place);
    },
    has: (place) => trees.has(place),
    inWorkDir: () => [...trees.keys()].flatMap((place) => pathBelow(workDir, place) ?? []),
    async move(place, to) {
      await remove(to);
      renameSync(movable(place), to);
      trees.set(place, to);
    },
    putBack() {
      if (trees.size === 0) return;
      mkdirSync(taken, { recursive: true });
      // Node.js is the first, because it may have moved into another tree.
      for (const [place, path] of trees) {
        try {
          if (path.startsWith(`${workDir}/`) && !isReachedDirectly(workDir, path)) trees.delete(place);
          else renameSync(movable(path), find(place));
        } catch {
          trees.delete(place);
        }
      }
      mkdirSync(cache.installed, { recursive: true });
      renameSync(taken, stored);
    },
    locate(file) {
      const tree = [...trees].find(([, path]) => `${file}/`.startsWith(`${path}/`));
      if (tree === undefined) return file;
      const dir = existsSync(stored) ? stored : join(workDir, evictedName, 'trees');
      return join(dir, nameOf(tree[0])) + file.slice(tree[1].length);
    },
  };
}
