import { afterAll, expect, it } from 'vitest';
import { writeProject } from '../../../test/support/project.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { parseManifest } from '../manifest/manifest.ts';
import { readStart } from '../manifest/project.ts';
import { proposeManifest } from './propose.ts';
import { checkToolchains } from './toolchain-version.ts';

const root = tempDir('toolchains');
afterAll(() => removeDir(root));

type Files = Record<string, string | Buffer>;
const go = { 'go.mod': 'module example.com/shop/v2\n\ngo 1.22\n' };
const tool = 'package main\n';
const server = `${tool}http.ListenAndServe(":"+os.Getenv("PORT"), nil)`;
const rack = { Gemfile: 'gem "puma"\n# gem "mysql2"', 'Gemfile.lock': '', 'config.ru': '' };
const rails = { ...rack, 'bin/rails': '', 'Gemfile.lock': '    propshaft (1.1.0)\n    pg (1.5.9)' };
const bundler = { 'package.json': '{"scripts":{"start":"vite","build":"vite build"}}', 'package-lock.json': '{}' };

function propose(files: Files, isUnattended = false): string {
  const { text = '', notes = [] } =
    proposeManifest(writeProject(root, files), { build: { isUnattended }, domain: ['shop.test'] }) ?? {};
  parseManifest(text);
  return text + notes.join('\n');
}

it.each<[string, Files, RegExp[]]>([
  ['Go', { ...go, 'main.go': server }, [/-o bin\/ \.\n/, /\[golang-go]/, /run: bin\/shop\n/, /^(?!.*\nport:)/s]],
  [
    'Go with several programs',
    {
      ...go,
      'cmd/a/a.go': tool,
      'cmd/b/b.go': server,
      'gen.go': `//go:build ignore\n${server}`,
      'vendor/web/a.go': server,
    },
    [/-o bin\/ \.\/cmd\/\.\.\.\n/, /run: bin\/b\n/, /several programs/],
  ],
  [
    'Go with a fixed port',
    { ...go, 'a.go': `${tool}http.ListenAndServe(":4000", nil)` },
    [/\nport: 4000/, /read PORT/],
  ],
  ['Go with C', { ...go, 'a.go': `${server}\nimport "C"` }, [/golang-go, build-essential/]],
  ['Go with a bundler', { ...go, ...bundler, 'main.go': server }, [/npm run build\n.*go build/s, /run: bin\/shop/]],
  ['Go in cmd with a bundler', { ...go, ...bundler, 'cmd/web/main.go': server }, [/run: bin\/web/]],
  [
    'Go for Heroku',
    {
      ...go,
      'main.go': server,
      'jobs/main.go': tool,
      'bin/go-pre-compile': '',
      Procfile: 'web: shop -v\nworker: go run ./jobs\nrelease: go run main.go up',
    },
    [
      /pre-compile\n.*-tags heroku -o bin\/ \. \.\/jobs/,
      /run: bin\/shop -v/,
      /worker: bin\/jobs/,
      /Command: bin\/shop up/,
    ],
  ],
  [
    'Rack',
    rack,
    [/install: .*bundle install/s, /build-essential]/, /puma -b tcp:..127.0.0.1:\$PORT/, /RACK_ENV: production/],
  ],
  ['Rack with a local gem', { ...rack, Gemfile: 'gem "a", path: "a"' }, [/build: .*bundle install/s, /no web server/]],
  ['Sinatra', { Gemfile: 'gem "puma"', 'app.rb': "require 'sinatra'" }, [/ruby app.rb -o 127/, /no Gemfile.lock/]],
  ['a Ruby worker', { Gemfile: '', Procfile: 'worker: sidekiq' }, [/worker: bundle exec sidekiq/, /RACK_ENV/]],
  ['Rails', rails, [/assets:precompile/, /libpq-dev/, /requires: \[SECRET_KEY_BASE]/, /\/assets: public\/assets/]],
  ['Rails with its key', { ...rails, 'config/master.key': '' }, [/requires: \[RAILS_MASTER_KEY]/]],
  ['Rails with a bundler', { ...rails, ...bundler }, [/npm ci.*bundle install.*precompile/s, /run: bundle exec puma/]],
  [
    'Rails for Heroku',
    { ...rails, Procfile: 'web: rails s\nrelease: rake db:migrate && A=1 rake b' },
    [/run: bundle exec rails s/, /bundle exec rake db:migrate && A=1 bundle exec rake b/, /RAILS_SERVE_STATIC_FILES/],
  ],
])('%s is proposed with a build on the server', (_, files, patterns) => {
  const text = propose(files);
  for (const pattern of patterns) expect(text).toMatch(pattern);
});

it.each<[string, Files, Files]>([
  ['Go', { ...go, 'main.go': server, Procfile: 'web: bin/shop' }, { 'bin/shop': readStart('/bin/sh', 1024) }],
  ['Ruby', rack, { 'vendor/bundle/a': '' }],
])('a script that has built a project in %s deploys it as it is', (_, source, built) => {
  expect(propose(source, true)).toMatch(/^packages:/m);
  expect(propose({ ...source, ...built }, true)).not.toMatch(/^(packages|build|install):/m);
});

function check(files: Files, version: string, env = {}, packages = ['golang-go', 'ruby-bundler']): string {
  const hosts = [
    { nodeId: 'n1', arch: 'x64', go: version, ruby: version },
    { nodeId: 'older', arch: 'x64' },
  ];
  try {
    return checkToolchains(writeProject(root, files), 'go build\nbundle install', { env, packages }, hosts).length
      ? 'noted'
      : 'fine';
  } catch (thrown) {
    expect(thrown).toMatchObject({ code: 'release-invalid', detail: { seen: expect.stringMatching(/ on n1$/) } });
    return 'refused';
  }
}

it.each<[Files, string, string]>([
  [{ 'go.mod': 'go 1.9' }, '1.24.4', 'fine'],
  [{ 'go.mod': 'go 1.24.5' }, '1.24.4', 'noted'],
  [{ 'go.mod': 'go 1.20' }, '1.19.8', 'noted'],
  [{ 'go.mod': 'go 1.22.0' }, '1.19.8', 'refused'],
  [{ Gemfile: 'ruby "3.3.8" # was "3.1"' }, '3.3.8', 'fine'],
  [{ Gemfile: 'ruby "3.3.0"' }, '3.3.8', 'refused'],
  [{ Gemfile: 'ruby "~> 3.1"' }, '3.3.8', 'fine'],
  [{ Gemfile: 'ruby "~> 3.1.0"' }, '3.3.8', 'refused'],
  [{ Gemfile: "ruby '>= 3.1', '< 4'" }, '3.3.8', 'fine'],
  [{ Gemfile: 'ruby file: ".ruby-version"', '.ruby-version': 'ruby-3.4.1' }, '3.3.8', 'refused'],
  [{ '.ruby-version': '3.4.1' }, '3.3.8', 'noted'],
  [{ 'Gemfile.lock': '    railties (8.0.2)' }, '3.1.2', 'refused'],
])('%j on a host with version %s is %s', (files, version, verdict) => expect(check(files, version)).toBe(verdict));

it('a newer Go is refused only if the build can get no other compiler', () => {
  const [files, local] = [{ 'go.mod': 'go 1.25.0' }, { GOTOOLCHAIN: 'local' }];
  expect(check(files, '1.24.4', local)).toBe('refused');
  expect(check(files, '1.24.4', local, [])).toBe('noted');
  expect(check(files, '1.24.4', { ...local, PATH: '/opt/go/bin' })).toBe('fine');
});

it.each([
  ['go 1.24\r\n', '1.22.2', 'write `go 1.24.0`'],
  ['go 1.24', '1.22.5', 'module proxy'],
  ['go 1.24.0', '1.22.2', 'module proxy'],
  ['go 1.24\ntoolchain go1.24.2', '1.22.2', 'module proxy'],
])('a go.mod with %j on a host with Go %s gets the advice %j', (goMod, go, advice) => {
  const dir = writeProject(root, { 'go.mod': goMod });
  const notes = checkToolchains(dir, 'go build', { env: {} }, [{ nodeId: 'n1', arch: 'x64', go }]);
  expect(notes).toEqual([expect.stringContaining(advice)]);
});

const embedding = (pattern: string): Files => ({
  ...go,
  'main.go': server,
  'ui/files.go': `package ui\n//go:embed ${pattern}\nvar Files embed.FS`,
});
const frontEnd = (at: string): Files => ({ [`${at}/package.json`]: '{"scripts": {"build": "vite build"}}' });

it.each<[string, Files, RegExp]>([
  [
    'a missing directory of a front end',
    { ...embedding('build/*'), ...frontEnd('ui'), 'ui/package-lock.json': '{}', ...frontEnd('other') },
    /\(cd ui && npm ci && npm run build && rm -rf node_modules\)\n.*go build.*runtime: node lts/s,
  ],
  [
    'an ignored directory beside the only front end',
    { ...embedding('all:dist'), ...frontEnd('web'), 'web/.nvmrc': '24', '.gitignore': 'dist/', 'ui/dist/a.js': '' },
    /\(cd web && npm install.*runtime: node 24/s,
  ],
  [
    'a directory with only a placeholder',
    { ...embedding('"dist"'), ...frontEnd('ui'), 'ui/dist/.gitignore': '*\n!.gitignore' },
    /\(cd ui /,
  ],
  ['a missing file without a front end', embedding('a.css'), /embeds ui\/a.css, which a fresh checkout lacks. Add the/],
  ['committed files', { ...embedding('*.go dist'), ...frontEnd('ui'), 'ui/dist/a.js': '' }, /^(?!.*(npm|embeds))/s],
])('the proposal for a Go module that embeds %s says how to make it', (_, files, expected) => {
  expect(propose(files)).toMatch(expected);
});
