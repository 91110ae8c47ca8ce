/**
 * From version 11 on, `pnpm run` checks the dependencies and writes the time of that check into node_modules. Each release
 * would then need a layer of its own.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { namesIn, quietly } from '../../base/files.ts';
import { readProjectFile } from '../../project/manifest/project.ts';
import type { ManagerUse } from '../../project/pack/choose-manager.ts';

/** Returns a function that restores pnpm's state, unless pnpm has changed the packages. Neither throws. */
export function rememberPnpmState(uses: ManagerUse[]): () => void {
  const root = uses.find(({ manager }) => manager.name === 'pnpm')?.root;
  if (root === undefined) return () => {};
  const dir = join(root, 'node_modules');
  const names = namesIn(dir).filter((name) => name.startsWith('.pnpm-workspace-state'));
  const states = new Map(names.map((name) => [name, readProjectFile(dir, name)]));
  const readInstalled = (): string => readProjectFile(dir, '.modules.yaml') + readProjectFile(dir, '.pnpm/lock.yaml');
  const installed = readInstalled();
  return () => {
    if (readInstalled() !== installed) return;
    for (const [name, before] of states) {
      const now = readProjectFile(dir, name);
      if (before !== '' && now !== '' && now !== before) quietly(() => writeFileSync(join(dir, name), before));
    }
  };
}
