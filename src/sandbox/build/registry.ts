/** Makes npm's variable for a mirror apply to the managers that do not read it. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { orElse, quietly } from '../../base/files.ts';
import type { ManagerUse } from '../../project/pack/choose-manager.ts';
import type { Variables } from '../../services/environment.ts';

function mirrorIn(env: Variables): URL | null {
  const address = (env.npm_config_registry || env.NPM_CONFIG_REGISTRY || '').trim().replace(/\/*$/, '/');
  return URL.canParse(address) ? new URL(address) : null;
}

/** Returns the variable of pnpm 11 and later, and writes the settings of Yarn 2 and later. Throws errno errors. */
export function shareMirror(env: Variables, home: string): Variables {
  const mirror = mirrorIn(env);
  if (mirror === null) return {};
  // Variables would override the project's own settings.
  const settings = `npmRegistryServer: "${mirror.href.slice(0, -1)}"\nunsafeHttpWhitelist: ["${mirror.hostname}"]\n`;
  writeFileSync(join(home, '.yarnrc.yml'), settings);
  return env.pnpm_config_registry || env.PNPM_CONFIG_REGISTRY ? {} : { pnpm_config_registry: mirror.href };
}

/**
 * Yarn 1 downloads from the addresses in its lock file, whatever its registry is. The checksums still apply. Returns a
 * function that removes the mirror's address again, because it may have a password. Throws errno errors.
 */
export function redirectYarnLock(uses: ManagerUse[], env: Variables): () => void {
  const mirror = mirrorIn(env)?.href;
  const root = uses.find(({ lockFile }) => lockFile === 'yarn.lock')?.root;
  if (mirror === undefined || root === undefined) return () => {};
  const [file, state] = [join(root, 'yarn.lock'), join(root, 'node_modules/.yarn-integrity')];
  const read = (path: string): string => orElse(() => readFileSync(path, 'utf8'), '');
  const original = read(file);
  const redirected = original.replace(
    /(?<=^ +resolved "?)https?:\/\/registry\.(yarnpkg\.com|npmjs\.org)\//gm,
    () => mirror,
  );
  if (redirected === original) return () => {};
  writeFileSync(file, redirected);
  return () => {
    if (read(file) === redirected) writeFileSync(file, original);
    for (const path of [file, state].filter((one) => read(one) !== original && read(one).includes(mirror)))
      quietly(() => writeFileSync(path, read(path).replaceAll(mirror, 'https://registry.yarnpkg.com/')));
  };
}
