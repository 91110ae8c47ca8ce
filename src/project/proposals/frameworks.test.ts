import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { parse } from 'yaml';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { adviseOnManifest } from './first-manifest.ts';
import { proposeManifest } from './propose.ts';

const root = tempDir('frameworks');
afterAll(() => removeDir(root));

const projectWith = (dependency: string, scripts = {}): string =>
  writeProject(root, {
    'package.json': JSON.stringify({ scripts, dependencies: { [dependency]: '1' } }),
    'package-lock.json': '{}',
  });

const propose = (dir: string, domain: string[] = []) =>
  proposeManifest(dir, { build: { isUnattended: false }, domain });

it.each([
  ['@nestjs/core', { start: 'nest start', 'start:prod': 'node dist/src/main' }, 'node dist/src/main'],
  ['@nestjs/core', { start: 'nest start -b swc --watch' }, 'node dist/main'],
  ['@nestjs/core', { start: 'nest start', 'start:prod': 'NODE_ENV=production nest start' }, 'node dist/main'],
  ['@nestjs/core', { start: 'node migrate.js && npx nest start' }, 'node migrate.js && node dist/main'],
  ['@astrojs/node', { start: 'astro dev' }, 'node dist/server/entry.mjs'],
  ['@sveltejs/adapter-node', { start: 'vite preview --port 4173' }, 'node build/index.js'],
  ['nuxt', { start: 'nuxt dev' }, 'node .output/server/index.mjs'],
  ['next', { start: 'next dev' }, 'node_modules/.bin/next start'],
])('a proposal replaces the development server of %s in %j, and says so', (dependency, scripts, run) => {
  const { text = '', notes } = propose(projectWith(dependency, scripts)) ?? {};
  expect(String(parse(text).run).split('$PATH; ').at(-1)).toBe(run);
  expect(notes).toContainEqual(expect.stringContaining('is for development'));
});

it('a proposal for NestJS keeps a start script that runs the build', () => {
  const dir = projectWith('@nestjs/core', {
    build: 'nest build',
    start: 'node out/a.js',
    'start:prod': 'node dist/main',
  });
  expect(propose(dir)?.text).toContain('run: node out/a.js\n');
});

it('a note asks for the ORIGIN of SvelteKit only without a domain', () => {
  const dir = projectWith('@sveltejs/adapter-node');
  expect(propose(dir)?.notes.join()).toContain('ORIGIN');
  expect(propose(dir, ['shop.example.com'])?.notes.join()).not.toContain('ORIGIN');
});

it('SvelteKit with its default adapter gets the command that adds the adapter for Node.js', () => {
  const dir = projectWith('@sveltejs/adapter-auto');
  expect(propose(dir)).toBeNull();
  expect(adviseOnManifest(dir)).toContain('npx sv add sveltekit-adapter=adapter:node');
});

it('a note asks for the allowed domains of Astro only behind the proxy, and until they are set', () => {
  const dir = projectWith('@astrojs/node');
  const setting = "security: {allowedDomains: [{hostname: 'shop.example.com'}]}";
  expect(propose(dir)?.notes).toEqual([]);
  expect(propose(dir, ['shop.example.com'])?.notes.join()).toContain(setting);
  writeFileSync(join(dir, 'astro.config.ts'), `export default {${setting}}`);
  expect(propose(dir, ['shop.example.com'])?.notes).toEqual([]);
});

it('Node-RED gets its port as an option, because only its default settings read PORT', () => {
  expect(propose(projectWith('node-red'), ['shop.example.com'])?.text).toContain('--port $PORT');
});
