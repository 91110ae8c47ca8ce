import { expect, it } from 'vitest';
import type { ClusterError } from '../../errors.ts';
import { parseClusterName, parseVariants } from './manifest.ts';
import { notesOnScript } from './manifest-notes.ts';

const least = 'name: shop\nrun: node a.js\n';
const variantOf = (fields: string) => parseVariants(least + fields)[0];

function problemsOf(text: string): string {
  try {
    return `accepted ${parseVariants(text).length}`;
  } catch (thrown) {
    return (thrown as ClusterError).detail.seen ?? '';
  }
}

it.each([
  ['a block', 'build: |\n  npm ci\n  npm run build\n'],
  ['a block that is saved with CRLF', 'build: |\r\n  npm ci\r\n  npm run build\r\n'],
  ['a list of lines', 'build:\n  - npm ci\n  - npm run build\n'],
])('`build` as %s gives the same script, with the defaults', (_, fields) => {
  expect(variantOf(fields).build).toEqual({ script: 'npm ci\nnpm run build', secrets: [], timeoutMs: 1_800_000 });
});

it('only `packages` of the new fields reaches the spec', () => {
  const settings = 'buildOutput: ./dist/\nbuildSecrets: B, A\nbuildTimeout: 1h\nbuildMemory: 2G\nruntime: node 22';
  const { manifest, build, cluster } = variantOf(`build: make\n${settings}\npackages: make g++\ncluster: prod`);
  expect(manifest).toEqual({ ...variantOf('').manifest, packages: ['g++', 'make'] });
  const limits = { timeoutMs: 3_600_000, memoryBytes: 2 ** 31 };
  expect(build).toEqual({ script: 'make', output: 'dist', node: '22', secrets: ['A', 'B'], ...limits });
  expect(cluster).toBe('prod');
});

it.each([
  ['Node.js v22.1.0', '22.1.0'],
  ['node@22', '22'],
  ['nodejs22.x', '22.x'],
  ['node lts', 'lts/*'],
  ['node lts/Iron', 'lts/iron'],
  ['node >=20 <23', '>=20 <23'],
  ['node latest', 'latest'],
  ['none', null],
])('`runtime: %s` selects %s', (runtime, node) => {
  expect(variantOf(`build: make\nruntime: ${runtime}`).build?.node).toBe(node);
});

it.each([
  ['runtime: node 22', /line 3: runtime: .*`build` as well/],
  ['buildOutput: dist', /line 3: buildOutput: .*`build` as well/],
  ['build: make\nruntime: python 3.12', /hosts' own.*python3-venv/],
  ['build: make\nruntime: node', /its version, such as `node 22`/],
  ['build: make\nruntime: ruby 3', /belong in `packages`/],
  ['build:', /got nothing, expected a shell script/],
  ['build: .', /expected a shell script/],
  ['build: {context: .}', /expected a shell script/],
  ['build: [npm, run, build]', /not a list of arguments/],
  ['build: [sh, -c, "npm ci"]', /not a list of arguments/],
  ['build: npm\u00a0ci', /normal spaces/],
  ['build:\n  npm ci\n  npm run build', /line 4: build: .*`build: \|`/],
  ['environments:\n  a:\n    build: npm ci\n      npm test', /line 5: build: .*`build: \|`/],
  ['build: npm ci &&\n  npm test', /accepted/],
  ['build: make\nbuildOutput: ../dist', /inside the project/],
  ['build: make\nbuildTimeout: 30', /with its unit/],
  ['installCommand: npm ci', /did you mean install\?/],
  ['instal: npm ci', /did you mean install\?/],
  ['install:', /got nothing, expected a shell script such as `npm ci`/],
  ['install: [npm, ci]', /not a list of arguments/],
  ['install:\n  npm ci\n  make', /line 4: install: .*`install: \|`/],
  ['build: make\ninstallFiles: [a]', /installFiles: .*the field `install` as well/],
  ['install: make\ninstallFiles: [a/*.js]', /without wildcards/],
  ['install: make\ninstallFiles: [./]', /inside the project/],
  ['install: make\ninstallFiles: [/etc]', /inside the project/],
  ['buildCommand: make', /did you mean build\?/],
  ['packages: [libvips42=8.14]', /without a version/],
  ['packages: [-y]', /Debian package/],
  ['cluster: ../prod', /saved cluster/],
])('the manifest with %j gets a clear answer', (fields, answer) => {
  expect(problemsOf(least + fields)).toMatch(answer);
});

it('`install` stands alone with all settings, and an environment removes it with them', () => {
  const text = `${least}install: npm ci\ninstallFiles: [./b/, a]\nruntime: node 22\nenvironments:
  a: {build: null}
  b: {install: null}
  c: {install: null, build: make}
  d: {build: make}`;
  const install = { script: 'npm ci', inputs: ['a', 'b'] };
  const rest = { node: '22', secrets: [], timeoutMs: 1_800_000 };
  expect(parseVariants(text).map(({ build }) => build)).toEqual([
    { install, ...rest },
    undefined,
    undefined,
    { script: 'make', ...rest },
    { install, script: 'make', ...rest },
  ]);
  expect(parseVariants(`build: make\n${text}`)[1]?.build).toBeUndefined();
});

it('`install` and `build` are refused beside an adopted unit', () => {
  expect(problemsOf('name: shop\nunit: shop\ninstall: make')).toMatch(/line 3: install: .*`unit`/);
  expect(problemsOf('name: shop\nunit: shop\nbuild: make')).toMatch(/line 3: build: .*`unit`.*deploy the result/);
});

it('an environment changes the build and the cluster, and removes the settings of a build with it', () => {
  const text = `${least}build: make\nbuildSecrets: [A]\nruntime: node 22\ncluster: prod\nenvironments:
  plain: {build: null, cluster: null}
  staging: {buildSecrets: [B], packages: [make], cluster: test}`;
  const [, plain, staging] = parseVariants(text);
  expect([plain?.build, plain?.cluster]).toEqual([undefined, undefined]);
  expect(staging).toMatchObject({ build: { node: '22', secrets: ['B'] }, manifest: { packages: ['make'] } });
  const clusters = [undefined, 'plain', 'staging'].map((name) => parseClusterName(Buffer.from(text), 'a', name));
  expect(clusters).toEqual(['prod', undefined, 'test']);
});

it('a half-edited manifest still names its cluster, and an invalid name selects no other one', () => {
  expect(parseClusterName(Buffer.from('cluster: prod\nport: x'), 'a', undefined)).toBe('prod');
  for (const name of ['', 'Prod!'])
    expect(() => parseClusterName(Buffer.from(`${least}cluster: ${name}`), 'a', undefined)).toThrow('a is invalid');
});

it.each([
  ['npm ci && npm run build\ncp a b', 1],
  ['npm ci &&\n  npm run build\ncp a b', 1],
  ['cp a b\nnpm ci && npm run build\n# done', 0],
  ['[ -d a ] && cp a b\nmake && make install || exit 1\necho "a && b"\nmake', 0],
])('the script %j gets %i notes on a failure that `sh -e` overlooks', (script, count) => {
  expect(notesOnScript(script)).toHaveLength(count);
});
