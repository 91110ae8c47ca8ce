import { afterAll, expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { parseManifest } from '../manifest/manifest.ts';
import { packService } from '../pack.ts';
import { adviseOnManifest } from './first-manifest.ts';
import { type ProposalOptions, proposeManifest } from './propose.ts';

type Files = Record<string, string>;

const root = tempDir('sites');
afterAll(() => removeDir(root));

const attended = { build: { isUnattended: false }, domain: ['shop.example.com'] };
const textOf = (files: Files, options: ProposalOptions = attended): string =>
  proposeManifest(writeProject(root, files), options)?.text ?? '';
const propose = (files: Files, options?: ProposalOptions) => parseManifest(textOf(files, options));

const source = (dependency: string, build: string, scripts = {}): Files => ({
  'package.json': JSON.stringify({
    main: 'index.js',
    scripts: { build, ...scripts },
    dependencies: { [dependency]: '1' },
  }),
  'package-lock.json': '{}',
});
const config = (tool: string, settings: string): Files => ({ [`${tool}.config.js`]: `export default {${settings}}` });
const page = { 'index.html': '<script type="module" src="/app.js"></script>' };
const vite = (settings = '', scripts = {}): Files => ({
  ...source('vite', 'vite build', scripts),
  ...config('vite', settings),
  ...page,
});
const next = (settings = ''): Files => ({
  ...source('next', 'next build', { start: 'next start' }),
  ...config('next', settings),
});
const astro = source('astro', 'astro build', { start: 'astro dev' });
const django = (storage: string): Files => ({
  'manage.py': '"DJANGO_SETTINGS_MODULE", "shop.settings"',
  'requirements.txt': '',
  'shop/settings.py': `STATIC_URL = "static/"\nSTATIC_ROOT = BASE_DIR / "files"\nSTATICFILES_STORAGE = "${storage}"`,
});
const rails = { 'config.ru': '', 'bin/rails': '' };
const laravel = {
  ...source('laravel-vite-plugin', 'vite build'),
  'composer.json': '{}',
  Procfile: 'web: php artisan octane:start --port=$PORT',
};
const spa = { dir: 'dist', fallback: 'index.html' };
const usual = { '/assets': 'dist/assets' };

it.each<[string, Files, object, object?]>([
  ['Vite', vite('// base: "/old/",\n'), spa, usual],
  ['Vite with a preview', vite('base: "./"', { start: 'vite preview --port 81' }), spa, usual],
  ['Vue', vite('', { build: 'run-p check "build-only {@}"', 'build-only': 'vite build' }), spa, usual],
  ['Vite with several pages', vite('build: {rollupOptions: {input: ["a.html"]}}'), { dir: 'dist' }, usual],
  [
    'Vite with its own paths',
    vite('build: {outDir: "./www/", assetsDir: "a"}'),
    { ...spa, dir: 'www' },
    { '/a': 'www/a' },
  ],
  [
    'Vite with an option',
    vite('', { build: 'vite build --outDir o' }),
    { ...spa, dir: 'o' },
    { '/assets': 'o/assets' },
  ],
  [
    'Vite with a base',
    vite('base: "/a/"'),
    { dir: 'dist-site', fallback: 'a/index.html' },
    { '/a/assets': 'dist-site/a/assets' },
  ],
  ['Vite with a computed base', vite('base'), spa],
  ['Vite with its own file names', vite('entryFileNames: "[name].js"'), spa],
  ['Astro', astro, { dir: 'dist' }, { '/_astro': 'dist/_astro' }],
  ['an export of Next.js', next('output: "export"'), { dir: 'out' }, { '/_next/static': 'out/_next/static' }],
  [
    'SvelteKit',
    source('@sveltejs/adapter-static', 'vite build'),
    { dir: 'build' },
    { '/_app/immutable': 'build/_app/immutable' },
  ],
  ['a page with its script', { ...page, 'package.json': '{}', 'app.js': 'alert(1)' }, { dir: '.' }],
  ['a page in public/', { 'public/index.html': '' }, { dir: 'public' }],
  ['Jekyll', { Gemfile: '', 'index.html': '---\n', '_site/index.html': '' }, { dir: '_site' }],
])('%s is proposed as a static site, with or without a domain', (_, files, site, assets = undefined) => {
  const manifest = propose(files);
  expect([manifest.static, manifest.assets, manifest.port, manifest.env]).toEqual([site, assets, null, {}]);
  expect(propose(files, { build: { isUnattended: true } })).toMatchObject({ static: site, port: expect.any(Number) });
});

it.each<[string, Files]>([
  ['PHP in a subdirectory', { ...page, 'api/v1/mail.php': '' }],
  ['Python', { ...page, 'bot.py': '' }],
  ['a server without package.json', { ...page, 'app.js': 'server.listen(80)' }],
  ['Express', { 'public/index.html': '', 'package.json': '{"dependencies":{"express":"5"}}' }],
  ['TypeScript', { 'index.html': '<script type="module" src="main.ts"></script>' }],
  ['Parcel', { ...page, 'package.json': '{"dependencies":{"parcel":"2"}}' }],
  ['a server beside the preview', vite('', { start: 'vite --host & node api.js' })],
  ['Astro with an unknown adapter', { ...astro, ...config('astro', 'adapter: deno()') }],
  ['a server with an unknown main file', { ...source('typescript', 'tsc'), 'public/index.html': '' }],
  ['Vite with a computed output', vite('build: {outDir: process.env.OUT}')],
])('a page beside the source of %s is not published, and the advice names `static`', (_, files) => {
  expect(textOf(files)).toBe('');
  expect(adviseOnManifest(writeProject(root, files))).toContain('`static: ');
});

it.each<[string, Files]>([
  ['a main file', { ...page, 'package.json': '{}', 'app.js': 'require("./lib")' }],
  ['a compiled server', { ...source('typescript', 'tsc'), 'index.ts': '', 'public/index.html': '' }],
])('a project with pages and %s keeps its command', (_, files) => {
  expect(textOf(files)).toContain('\nrun: ');
});

it.each<[string, Files, object?]>([
  ['Next.js', next(), { '/_next/static': '.next/static' }],
  ['standalone Next.js', next('output: "standalone", basePath: "/a"'), { '/a/_next/static': '.next/static' }],
  ['Next.js with a CDN', next('assetPrefix: "https://cdn.example.com"')],
  ['Next.js with an unknown build', source('next', 'make')],
  ['Nuxt', source('nuxt', 'nuxt build'), { '/_nuxt': '.output/public/_nuxt' }],
  ['SvelteKit', source('@sveltejs/adapter-node', 'vite build'), { '/_app/immutable': 'build/client/_app/immutable' }],
  ['Astro without scripts', source('@astrojs/node', 'astro build')],
  [
    'Astro',
    { ...source('@astrojs/node', 'astro build'), 'dist/client/_astro/a.js': '' },
    { '/_astro': 'dist/client/_astro' },
  ],
  [
    'React Router',
    source('@react-router/dev', 'react-router build', { start: 'serve' }),
    { '/assets': 'build/client/assets' },
  ],
  ['Django', django('ManifestStaticFilesStorage'), { '/static': 'files' }],
  ['Django without hashes', django('StaticFilesStorage')],
  ['Rails', { ...rails, 'public/assets/a.js': '' }, { '/assets': 'public/assets' }],
  ['Rails with ignored assets', { ...rails, 'public/assets/a.js': '', '.claudeclusterignore': 'public' }],
  ['Rails as an API', rails],
  ['Laravel', { ...laravel, 'public/build/assets/a.js': '' }, { '/build/assets': 'public/build/assets' }],
  ['Laravel before its build', laravel],
])('a proposal for %s has `assets` only if the release will have them', (_, files, assets = undefined) => {
  expect(propose(files).assets).toEqual(assets);
});

it('a script that has installed Vite, but not built the site, gets a build', () => {
  expect(textOf({ ...vite(), 'node_modules/a': '' }, { build: { isUnattended: true } })).toContain('npm run build');
});

it.each([
  ['domain: shop.example.com', true],
  ['domain: shop.example.com\nassets: {}', false],
  ['port: 8080', false],
])('whether a saved manifest of Vite with %j gets a note about `assets` is %s', async (lines, isNoted) => {
  const manifestText = `name: shop\nbuild: npm run build\nstatic: dist\n${lines}`;
  const { notes } = await packService({
    path: writeProject(root, vite()),
    manifestText,
    env: { XDG_CACHE_HOME: root },
  });
  expect(notes.join().includes('add `assets: {/assets: dist/assets}`')).toBe(isNoted);
});
