import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { parse } from 'yaml';
import generated from '../../../test/support/generated-packages.json' with { type: 'json' };
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { parseManifest } from '../manifest/manifest.ts';
import { adviseOnManifest } from './first-manifest.ts';
import { proposeManifest } from './propose.ts';

type Files = Record<string, string>;

const root = tempDir('table');
afterAll(() => removeDir(root));

const npm = (json: object): Files => ({ 'package.json': JSON.stringify(json), 'package-lock.json': '{}' });
const scripts = (all: Files, dependency = 'a'): Files =>
  npm({ main: 'index.js', scripts: all, dependencies: { [dependency]: '1' } });

function propose(files: Files, isUnattended = false) {
  const proposal = proposeManifest(writeProject(root, files), { build: { isUnattended }, domain: ['a.example.com'] });
  if (proposal === null) return null;
  parseManifest(proposal.text);
  return { ...parse(proposal.text), notes: proposal.notes.join('\n') };
}

const angular = (options: object, builder = '@angular/build:application'): Files => ({
  ...npm(generated.angular),
  'angular.json': JSON.stringify({ projects: { admin: { architect: { build: { builder, options } } } } }),
});
const spa = (dir: string) => ({ static: { dir, fallback: 'index.html' } });
const hugo = { 'hugo.toml': "baseURL = 'https://example.org/'" };
const preview = { 'public/index.html': '<script src="/livereload.js?port=1313"></script>' };

it.each<[string, Files, object]>([
  [
    'Docusaurus',
    npm(generated.docusaurus),
    { build: 'npm run build', static: 'build', assets: { '/assets': 'build/assets' } },
  ],
  [
    'Docusaurus with a base',
    { ...npm(generated.docusaurus), 'docusaurus.config.ts': "{baseUrl: '/a/'}" },
    { static: 'build-site', health: '/a/' },
  ],
  [
    'Eleventy after a preview',
    { ...npm(generated.eleventy), 'node_modules/a': '', '_site/index.html': '' },
    { build: 'rm -rf _site && npm run build', static: '_site' },
  ],
  [
    'Eleventy without scripts',
    {
      ...scripts({}, '@11ty/eleventy'),
      '.eleventy.js': 'c.addPlugin(math, {output: "html"}); return {dir: {output: "o"}}',
    },
    { build: 'rm -rf o && npx @11ty/eleventy', static: 'o' },
  ],
  [
    'Eleventy beside Sass',
    scripts(
      {
        start: 'run-p w:*',
        'w:a': 'sass -w a',
        'w:b': 'eleventy --serve',
        build: 'run-s b:*',
        'b:a': 'eleventy --output=o',
      },
      '@11ty/eleventy',
    ),
    { build: 'rm -rf o && npm run build' },
  ],
  [
    'VitePress',
    npm(generated.vitepress),
    {
      build: 'npm run docs:build',
      static: join('docs', '.vitepress/dist'),
      assets: { '/assets': join('docs', '.vitepress/dist/assets') },
    },
  ],
  ['Angular', angular({}), spa('dist/admin/browser')],
  ['Angular with its older builder', angular({ outputPath: 'o' }, '@angular-devkit/build-angular:browser'), spa('o')],
  [
    'Create React App',
    { ...npm(generated.createReactApp), Procfile: 'web: npm start' },
    { ...spa('build'), assets: { '/static': 'build/static' } },
  ],
  ['Gatsby', npm(generated.gatsby), { build: 'rm -rf public && npm run build', static: 'public' }],
  ['Hexo', npm(generated.hexo), { build: 'npm run build', static: 'public' }],
  ['Vue CLI', scripts({ build: 'vue-cli-service build' }, '@vue/cli-service'), spa('dist')],
  ['`nuxt generate`', scripts({ build: 'nuxt generate' }, 'nuxt'), { static: '.output/public' }],
  [
    'MkDocs',
    { 'mkdocs.yml': '', 'requirements.txt': 'mkdocs-material' },
    { build: '.venv/bin/mkdocs build', static: 'site' },
  ],
  [
    'Hugo after a preview',
    { ...hugo, ...preview },
    { build: 'rm -rf public && hugo --baseURL https://a.example.com/', packages: ['hugo'], static: 'public' },
  ],
  [
    'Hugo with modules',
    { 'hugo.yaml': 'publishDir: o', 'go.mod': 'module a' },
    { packages: ['hugo', 'golang-go', 'git'], static: 'o' },
  ],
  [
    'SvelteKit with a 404 page',
    { ...scripts({ build: 'vite build' }, '@sveltejs/adapter-static'), 'svelte.config.js': "({fallback: '404.html'})" },
    { static: 'build' },
  ],
])('%s is built and served as files', (_, files, expected) => {
  for (const isUnattended of [false, true]) {
    expect(propose(files, isUnattended)).toMatchObject({ ...expected, soak: '2s' });
    expect(propose(files, isUnattended)).not.toHaveProperty('run');
  }
});

it('a script that has built a Hugo site deploys it as it is, with a note on drafts', () => {
  const { build, notes } = propose({ ...hugo, 'public/index.html': '' }, true);
  expect([build, notes]).toEqual([undefined, expect.stringContaining('drafts')]);
});

const starting = (start: string): Files => ({ ...scripts({ start }), 'a.js': '', 'a.ts': '' });
const compiled = {
  ...scripts({ start: 'node dist/index.js', build: 'tsc' }),
  'src/index.ts': '',
  'tsconfig.json': '{"compilerOptions": {"outDir": "./dist"}}',
};

it.each<[Files, string]>([
  [angular({ ssr: {}, outputMode: 'server' }), 'node dist/admin/server/server.mjs'],
  [{ ...scripts({ start: 'react-scripts start' }, 'express'), 'server.js': '' }, 'node server.js'],
  [starting('nodemon -w src a.js'), 'node a.js'],
  [starting('nodemon --exec "node a.js"'), 'node a.js'],
  [starting('node --watch a.js'), 'node a.js'],
  [starting('tsx watch a.ts'), 'node_modules/.bin/tsx a.ts'],
  [starting('node a.js --serve vite'), 'node a.js --serve vite'],
  [{ Procfile: 'web: bin/shop --serve', 'bin/shop': '' }, 'bin/shop --serve'],
  [
    { Procfile: 'web: flask run', 'app.py': 'app = Flask()', 'requirements.txt': '' },
    '.venv/bin/python -m gunicorn --bind 127.0.0.1:$PORT app:app',
  ],
  [starting('node node_modules/a/cli.js'), 'node node_modules/a/cli.js'],
  [scripts({ start: 'dotenv -- node a.js', build: 'dotenv -- tsc' }), 'node_modules/.bin/dotenv -- node a.js'],
  [compiled, 'node dist/index.js'],
  [{ ...compiled, 'drizzle.config.ts': '' }, 'node dist/src/index.js'],
])('a server gets its command for production (%#)', (files, run) => {
  expect(propose(files).run).toBe(run);
});

it.each([
  'webpack serve --mode development',
  'cross-env A=1 parcel src/index.html',
  'tsc && npx newtool dev',
  'newtool build --watch --serve',
  'newtool serve',
  'nodemon --config watch.json',
  'php artisan serve',
  'concurrently "vite" "node api.js"',
])('`%s` is not proposed, nor are the pages beside it, and the advice says why', (start) => {
  const files = { ...scripts({ start, build: 'newtool build' }), 'dist/index.html': '' };
  expect(propose(files)).toBeNull();
  expect(adviseOnManifest(writeProject(root, files))).toMatch(/for development.*`static: /);
});

it('a proposal says that it does not know a tool that has another script for development', () => {
  const files = scripts({ start: 'newtool start', dev: 'newtool dev', build: 'newtool build' });
  expect(propose(files).notes).toContain('does not know `newtool start`');
});

it.each<[string, Files, string]>([
  ['the preview of an unknown generator', preview, 'public/ holds a preview'],
  [
    "Jekyll's preview",
    { Gemfile: '', '_site/index.html': '<link rel="canonical" href="http://localhost:4000/">' },
    '_site/ holds a preview',
  ],
  ['the main file that `npm init` names', scripts({ build: 'newtool' }), '`static: '],
  ['a file that nothing builds', scripts({ start: 'node dist/a.js' }), 'dist/a.js, which does not exist'],
  ['a site that nothing builds', { '.eleventy.js': '' }, 'Eleventy builds into _site/'],
])('%s is not proposed', (_, files, advice) => {
  expect(propose(files)).toBeNull();
  expect(adviseOnManifest(writeProject(root, files))).toContain(advice);
});

it.each<[string, Files, string]>([
  ['zola build', { 'config.toml': 'base_url = "/"', 'templates/index.html': '{{ a }}' }, 'public'],
  ['zola build', { 'zola.toml': 'base_url = "/"\noutput_dir = "docs/"' }, 'docs'],
  ['mdbook build', { 'book.toml': '[book]' }, 'book'],
  ['bundle exec jekyll build', { '_config.yml': 'destination: o', Gemfile: '' }, 'o'],
])('a site for `%s` gets that advice, and then a proposal of its output', (command, files, output) => {
  expect(propose(files)).toBeNull();
  expect(adviseOnManifest(writeProject(root, files))).toMatch(new RegExp(`${command}\`.*\`static: ${output}\``));
  const built = propose({ ...files, [`${output}/index.html`]: '' });
  expect(built).toMatchObject({ static: output, notes: expect.stringContaining(command) });
});

it('a script that has installed a server, but not compiled it, gets a build', () => {
  expect(propose({ ...compiled, 'node_modules/a': '' }, true).build).toBe('npm run build');
});

it.each<[Files, string | undefined]>([
  [{ 'heroku-postbuild': 'a' }, 'npm run heroku-postbuild'],
  [{ 'heroku-postbuild': '' }, undefined],
  [
    { 'heroku-prebuild': 'a', 'heroku-cleanup': 'b' },
    'npm run heroku-prebuild\nnpm ci\nnpm run build\nnpm run heroku-cleanup\n',
  ],
])("a build runs the scripts %j in Heroku's order", (more, build) => {
  expect(propose({ ...scripts({ build: 'tsc', ...more }), 'server.js': '' }).build).toBe(build);
});
