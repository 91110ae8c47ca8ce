/** The environment that `install` and `build` share. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { BuildOrder } from '../../ports/builds.ts';
import { defaultPath, type Variables } from '../../services/environment.ts';
import type { BuildCache } from './cache.ts';
import { shareMirror } from './registry.ts';

const defaults: Variables = {
  CI: 'true',
  LANG: 'C.UTF-8',
  PYTHONUNBUFFERED: '1',
  npm_config_update_notifier: 'false',
  npm_config_fund: 'false',
  COREPACK_ENABLE_DOWNLOAD_PROMPT: '0',
  PIP_DISABLE_PIP_VERSION_CHECK: '1',
  // With that cache, later builds would skip install scripts, and lack what they write outside their package.
  pnpm_config_side_effects_cache: 'false',
  // A release must not point into the cache, which the application cannot read and other hosts do not have.
  YARN_ENABLE_GLOBAL_CACHE: 'false',
  UV_PYTHON_DOWNLOADS: 'never',
  UV_LINK_MODE: 'copy',
};

/** Also writes the settings that have no variable into the build's home. Throws errno errors. */
export function buildVariables(
  { spec, recipe }: BuildOrder,
  host: { env: Variables; secrets: Variables },
  cache: BuildCache,
): Variables {
  // With NODE_ENV, npm would skip the tools that build. NODE_OPTIONS may load a package that is not there yet.
  const { NODE_ENV: _mode, NODE_OPTIONS: _options, ...manifest } = spec.env;
  const chosen: Variables = { PATH: defaultPath(), ...defaults, ...host.env, ...manifest, ...host.secrets };
  // It names the headers of another Node.js.
  if (recipe.node !== undefined) delete chosen.npm_config_nodedir;
  const kept = (name: string): string => join(cache.root, name);
  const config = join(cache.home, '.config');
  // Before version 11, pnpm shares its variables with npm, which warns about those that it does not know.
  mkdirSync(join(config, 'pnpm'), { recursive: true });
  writeFileSync(join(config, 'pnpm', 'rc'), `store-dir=${kept('pnpm')}\nside-effects-cache=false\n`);
  return {
    ...chosen,
    ...shareMirror(chosen, cache.home),
    CLAUDECLUSTER_SERVICE: spec.name,
    // The manifest's directories are meant for the application, and the build cannot write to them.
    HOME: cache.home,
    TMPDIR: cache.temporary,
    XDG_CONFIG_HOME: config,
    XDG_CACHE_HOME: cache.other,
    npm_config_cache: kept('npm'),
    pnpm_config_store_dir: kept('pnpm'),
    YARN_GLOBAL_FOLDER: kept('yarn'),
    BUN_INSTALL_CACHE_DIR: kept('bun'),
    COREPACK_HOME: kept('corepack'),
    PIP_CACHE_DIR: kept('pip'),
    UV_CACHE_DIR: kept('uv'),
    ...(recipe.node !== undefined && { PATH: `${join(cache.node, 'bin')}:${cache.launchers}:${chosen.PATH}` }),
  };
}
