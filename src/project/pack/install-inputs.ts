/** Says which files of a source `install` sees. The same files decide whether it runs again. Pure. */

import { posix } from 'node:path';
import type { BuildOrder } from '../../ports/builds.ts';
import { type ListEntry, listPath } from '../../release/list.ts';
import { serviceDepthMax } from '../../release/service-tree.ts';
import { parentsOf } from './draft.ts';

/**
 * They count in every directory, because a workspace has many packages, and a script may enter any of them. `*` stands for
 * a part of a name, and `**` for a part of a path. docs/reference/build-rules.md lists them.
 */
const known = {
  node: 'package.json .nvmrc .node-version .tool-versions .corepack.env *.patch patches/**.diff',
  npm: 'package-lock.json npm-shrinkwrap.json .npmrc',
  pnpm: 'pnpm-lock.yaml pnpm-workspace.yaml package.yaml package.json5 .pnpmfile.*',
  yarn: 'yarn.lock .yarnrc .yarnrc.yml .yarnclean .yarn/releases/** .yarn/plugins/** .yarn/patches/** .yarn/cache/**',
  bun: 'bun.lock bun.lockb bunfig.toml',
  // Without these, the install scripts of Prisma and Puppeteer succeed with another result.
  dependencies: '*.prisma .puppeteerrc* puppeteer.config.*',
  pip: '*requirements*.txt requirements/**.txt *constraints*.txt pylock*.toml pyproject.toml .python-version',
  python: 'uv.lock uv.toml poetry.lock poetry.toml Pipfile Pipfile.lock pdm.lock pdm.toml',
  ruby: 'Gemfile Gemfile.lock gems.rb gems.locked *.gemspec .ruby-version .bundle/config vendor/cache/**',
  go: 'go.mod go.sum go.work go.work.sum',
  php: 'composer.json composer.lock symfony.lock',
  cargo: 'Cargo.toml Cargo.lock rust-toolchain rust-toolchain.toml .cargo/config.toml',
};

const syntax: Record<string, string> = { '**': '.*', '*': '[^/]*', '.': '\\.', ' ': '|' };
const choices = Object.values(known)
  .join(' ')
  .replace(/\*\*|[*. ]/g, (part) => syntax[part] ?? part);
const knownPattern = new RegExp(`(?:^|/)(?:${choices})$`, 's');

/**
 * Returns a test for the path of a file or a link, from the top of the source.
 * @param added the recipe's `install.inputs`
 * @param home the spec's `workspace`, to which they are relative
 */
export function matchInstallInputs(added: string[], home = ''): (path: string) => boolean {
  const prefixes = added.map((path) => posix.join('/', home, path, '/'));
  return (path) => knownPattern.test(path) || prefixes.some((prefix) => `/${path}/`.startsWith(prefix));
}

/** Returns the entries of a source that `install` sees: its inputs, their directories, and the targets of their links. */
export function inputsIn(entries: ListEntry[], { recipe, spec }: BuildOrder): ListEntry[] {
  const home = listPath(spec.workspace ?? '');
  const isInput = matchInstallInputs((recipe.install?.inputs ?? []).map(listPath), home);
  const targetOf = ({ path, content }: ListEntry): string =>
    posix.join(posix.dirname(path), Buffer.from(content, 'hex').toString('latin1'), '.');
  const links = new Map(entries.filter(({ kind }) => kind === 'link').map((link) => [link.path, targetOf(link)]));
  const seen = new Set([home, ...parentsOf(home)]);
  const wanted = new Set(entries.filter(({ kind, path }) => kind !== 'dir' && isInput(path)).map(({ path }) => path));
  for (const path of wanted) {
    const way = [...parentsOf(path), path];
    for (const one of way) seen.add(one);
    const link = way.find((one) => links.has(one));
    if (link === undefined || way.length > serviceDepthMax) continue;
    const target = posix.join(links.get(link) ?? '', path.slice(link.length));
    wanted.add(target);
    for (const one of entries) if (one.path.startsWith(`${target}/`)) wanted.add(one.path);
  }
  // A workspace may reach a package through a link.
  for (const [path, target] of links) if (seen.has(target)) for (const one of [...parentsOf(path), path]) seen.add(one);
  return entries.filter(({ path }) => seen.has(path));
}
