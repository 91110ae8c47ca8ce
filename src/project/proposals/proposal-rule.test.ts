import { afterAll, expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { parseManifest } from '../manifest/manifest.ts';
import { adviseOnManifest } from './first-manifest.ts';
import { proposeManifest } from './propose.ts';

const root = tempDir('proposal-rule');
afterAll(() => removeDir(root));

type Files = Record<string, string>;
const propose = (files: Files, isUnattended = false) =>
  proposeManifest(writeProject(root, files), { build: { isUnattended } });
const npm = (scripts: Files, ...names: string[]): Files => ({
  'package.json': JSON.stringify({ scripts, dependencies: Object.fromEntries(names.map((name) => [name, '1'])) }),
  'package-lock.json': '{}',
});
const sh = (text: string): string => `#!/bin/sh\n${text}\n`;
const typescript = { 'tsconfig.json': '{"compilerOptions": {"outDir": "./dist", /* a */}}', 'src/main.ts': '' };
const nest = {
  ...npm({ start: 'nest start', build: 'prisma generate && nest build' }),
  ...typescript,
  'tsconfig.build.json': '{"extends": "./tsconfig.json", "exclude": ["test", "**/*spec.ts"]}',
  'test/a.ts': '',
};
const router = (config: string, start = 'react-router-serve ./build/server/index.js'): Files => ({
  ...npm({ start, build: 'react-router build' }, '@react-router/dev'),
  'react-router.config.ts': `export default {${config}};`,
});

it.each<[string, Files]>([
  ['target/*.jar', { Procfile: 'web: java $JAVA_OPTS -jar target/*.jar', 'pom.xml': '' }],
  ['target/release/shop', { Procfile: 'web: A=1 ./target/release/shop', 'Cargo.toml': '' }],
  ['out/Shop.dll', { Procfile: 'web: cd out && dotnet Shop.dll' }],
  ['out/shop', { Procfile: 'web: out/shop', 'go.mod': 'module shop', 'main.go': 'package main' }],
  ['app.py', { Procfile: 'web: gunicorn app:app', 'requirements.txt': '' }],
  ['migrate.sh', { Procfile: 'web: node a.js\nrelease: bash migrate.sh', 'a.js': '' }],
  ['worker.rb', { Procfile: 'worker: bundle exec ruby worker.rb' }],
  ['a.jar', { 'start.sh': sh('exec java -jar a.jar') }],
  ['src/main.js', { ...npm({ start: 'node src/main.js', build: 'node ace build' }), ...typescript }],
  ['dist/server.js', { ...npm({ start: 'node -r a dist/server.js', build: 'rimraf dist && tsc' }), ...typescript }],
  ['dist/a.js', npm({ start: 'cross-env A=1 node dist/a.js', build: 'tailwindcss -o dist/a.css' })],
  ['server.js', npm({ start: 'node server.js', build: 'next build' }, 'next')],
  ['build/server/index.js', router('ssr: false', 'node build/server/index.js')],
  ['node_modules/.bin/pm2', { ...npm({ start: 'pm2' }), 'package-lock.json': '{"packages": {"node_modules/a": {}}}' }],
])('a project that neither has nor builds %s gets no proposal, and the advice names it', (path, files) => {
  expect([propose(files), propose(files, true)]).toEqual([null, null]);
  expect(adviseOnManifest(writeProject(root, files))).toContain(`needs ${path}, which does not exist`);
});

it.each([
  ['reset-db.sh', 'psql -c "drop schema public"; npm start'],
  ['db.sh', 'exec psql -p $PORT'],
  ['run.sh', '# gunicorn\nexec python3 report.py'],
  ['start.sh', 'exec docker compose up'],
  ['bounce', 'pkill gunicorn'],
])('the lone script %s is not proposed', (name, text) => {
  const files = { [name]: sh(text), 'report.py': '' };
  expect(propose(files)).toBeNull();
  expect(adviseOnManifest(writeProject(root, files))).toContain(`nothing shows that ${name}`);
});

it.each<[string, Files]>([
  ['run: ./shop', { shop: sh('exec node lib/a.js'), 'lib/a.js': 'app.listen(3000)' }],
  ['run: ./start.sh', { 'start.sh': sh('python3 bot.py'), 'bot.py': '' }],
  ['static: public', { 'deploy.sh': sh('rsync -a public a:'), 'public/index.html': '' }],
  ['-jar target/*.jar', { Procfile: 'web: java -jar target/*.jar', 'target/a.jar': '' }],
  ['./optional', { Procfile: 'web: ./optional || true; node a.js', 'a.js': '' }],
  ['node src/main.js', { ...npm({ start: 'node src/main.js', build: 'esbuild src/main.ts' }), ...typescript }],
  ['node a.js', { ...npm({ start: 'node a.js', build: 'tsc', postbuild: 'cp dist/main.js a.js' }), ...typescript }],
  ['node dist/main', nest],
  ['node dist/src/main', { ...nest, 'prisma/seed.ts': '' }],
  ['node dist/main', { ...nest, 'prisma.config.ts': '', 'nest-cli.json': '{"compilerOptions": {"webpack": true}}' }],
  ['react-router-serve', router('ssr: true')],
  ['static: {dir: build/client, fallback: index.html}', router('ssr: false')],
  ['fallback: __spa-fallback.html', router('ssr: false, prerender: true')],
  ['.venv/bin/serve', { 'pyproject.toml': '[ project ]\nscripts = {serve = "a:b"}' }],
])('a project whose files allow it gets `%s` (%#)', (text, files) => {
  expect(propose(files)?.text).toContain(text);
});

it('a note names a file that only an unknown tool could write', () => {
  expect(propose(npm({ start: 'node a.js', build: 'newtool' }))?.notes.join()).toContain('a.js does not exist yet');
});

it('a migration whose file is missing is not offered', () => {
  const proposal = propose({ ...npm({ migrate: 'node m.js' }), 'server.js': '' });
  expect(proposal).toMatchObject({ extras: [], notes: [expect.stringContaining('needs m.js')] });
});

it('standalone Next.js keeps the files that its migration needs', () => {
  const files = { 'next.config.js': "({output: 'standalone'})", 'prisma/migrations/a': '' };
  const text = propose({ ...npm({ build: 'next build' }, 'next', 'prisma'), ...files })?.text ?? '';
  expect(text).not.toContain('buildOutput');
  expect(parseManifest(text)).toMatchObject({
    run: ['node', '.next/standalone/server.js'],
    writable: ['.next/standalone/.next'],
  });
});
