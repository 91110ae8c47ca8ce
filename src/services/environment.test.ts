import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { createDisk } from '../base/files.ts';
import type { ServiceSpec } from '../ports/services.ts';
import { keepDatabases, postgres } from './databases.ts';
import { nodeVariables, pruneBytecode, serviceEnvironment } from './environment.ts';
import { databaseUrl, postgresRoot } from './postgres.ts';

const root = tempDir('environment');
afterAll(() => removeDir(root));

it.each([
  ['nodeId: n1\nlisten: 10.0.0.1:7420\nservices:\n  listen: 10.0.0.9:7426\n', '10.0.0.1'],
  [
    '# listen: a:1\nhttp:\n  listen: b:1\nlisten: "[::]:7420"\nadvertise: h.example:7420\nnodeId: n1 # us\n',
    'h.example',
  ],
  ["\uFEFFnodeId: 'n1'\r\nlisten:\r\n  '[fd77::1]:7420'\r\n", 'fd77::1'],
  ['{\n  "nodeId": "n1",\n  "listen": "10.0.0.1:7420"\n}', '10.0.0.1'],
])('the configuration %j names the node and its address', (text, address) => {
  writeFileSync(join(root, 'config.yaml'), text);
  const wanted = { CLAUDECLUSTER_NODE: 'n1', CLAUDECLUSTER_ADDRESS: address };
  expect(nodeVariables(join(root, 'config.yaml'))).toEqual(wanted);
});

it('an unreadable configuration does not prevent a start', () => expect(nodeVariables(root)).toEqual({}));

it("Python's bytecode is deleted with its release", () => {
  const releases = join(root, 'releases');
  const cached = join(root, '.claudecluster-bytecode', releases);
  for (const dir of [join(releases, 'kept'), join(cached, 'kept'), join(cached, 'gone/app')])
    mkdirSync(dir, { recursive: true });
  pruneBytecode(root, releases);
  expect(readdirSync(cached)).toEqual(['kept']);
});

it('a release without `database` gets a committed database, unless it has another', () => {
  const input = { release: '', base: root, state: root, envFile: join(root, 'none'), port: null, host: {} };
  const variables = (spec: Partial<ServiceSpec>, secrets = {}): unknown[] => {
    const env = serviceEnvironment({ ...input, spec: spec as ServiceSpec, secrets });
    return [env.DATABASE_URL, env.PGUSER];
  };
  mkdirSync(postgresRoot(root));
  expect(variables({})).toEqual([undefined, undefined]);
  keepDatabases([postgres], { base: root, disk: createDisk() });
  expect(variables({})).toEqual([databaseUrl(root), 'app']);
  expect(variables({}, { DATABASE_URL: 'other' })).toEqual(['other', undefined]);
  expect(variables({ database: 'postgres' }, { DATABASE_URL: 'other' })).toEqual([databaseUrl(root), 'app']);
});

it.each([
  [{ built: { arch: 'x64', node: true } }, '/release/.claudecluster-node/bin:/usr/bin'],
  [{ built: { arch: 'x64', node: true }, env: { PATH: '/opt/bin' } }, '/release/.claudecluster-node/bin:/opt/bin'],
  [{ built: { arch: 'x64' } }, '/usr/bin'],
])('a release with %j has the PATH %s', (fields, path) => {
  const input = { release: '', dir: '/release', state: root, envFile: join(root, 'none'), port: null, secrets: {} };
  const spec = { v: 2, ...fields } as ServiceSpec;
  expect(serviceEnvironment({ ...input, spec, host: { PATH: '/usr/bin' } }).PATH).toBe(path);
});

it("a database with a port gives ordinary URLs, and the user's own JDBC_DATABASE_URL stays", () => {
  const input = { release: '', state: root, envFile: join(root, 'none'), port: null, host: {}, secrets: {} };
  const variables = (env: object): object =>
    serviceEnvironment({
      ...input,
      spec: { database: 'postgres', env } as ServiceSpec,
      access: { postgres: { port: 12345, password: 'pw' } },
    });
  expect(variables({})).toMatchObject({
    DATABASE_URL: 'postgresql://app:pw@127.0.0.1:12345/app',
    JDBC_DATABASE_URL: 'jdbc:postgresql://127.0.0.1:12345/app?user=app&password=pw',
  });
  expect(variables({ JDBC_DATABASE_URL: 'own' })).toMatchObject({ JDBC_DATABASE_URL: 'own' });
});
