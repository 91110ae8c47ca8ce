import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { parse, stringify } from 'yaml';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { loadClientConfig } from '../config/client.ts';
import { configDirectory, defaultClusterName } from './cluster-directory.ts';
import { findSavedCluster, listSavedClusters, removeCluster, saveCluster, selectCluster } from './saved-clusters.ts';
import { operatorFileOf } from './testing/operator-file.ts';

const [operatorFile, otherFile] = await Promise.all([operatorFileOf('one'), operatorFileOf('two')]);
const routes = { ssh: { '10.0.0.1:7420': 'root@server:2222' }, hosts: { host1: 'root@server:2222' } };
let env: { HOME: string };
beforeEach(() => {
  env = { HOME: tempDir('home') };
});
afterEach(() => removeDir(env.HOME));

it.each([
  ['linux', { HOME: '/home/ann' }, '/home/ann/.config/claudecluster'],
  ['darwin', { HOME: '/Users/ann' }, '/Users/ann/.config/claudecluster'],
  ['darwin', { HOME: '/Users/ann', XDG_CONFIG_HOME: '/x' }, '/x/claudecluster'],
  ['linux', { HOME: '/home/ann', XDG_CONFIG_HOME: 'relative' }, '/home/ann/.config/claudecluster'],
  ['win32', { HOME: '/c/ann', APPDATA: 'C:\\Users\\ann\\Roaming' }, 'C:\\Users\\ann\\Roaming\\claudecluster'],
  ['linux', {}, null],
] as const)('the directory of saved clusters on %s with %o is %s', (platform, given, dir) => {
  expect(configDirectory(given, platform)).toBe(dir);
});

it('a saved cluster is an ordinary configuration that only its owner can read', () => {
  const saved = saveCluster(env, { name: 'prod', operatorFile, ...routes });
  expect(saved).toMatchObject({ clusterId: 'one', selected: true, identity: { role: 'operator', name: 'ann' } });
  expect(loadClientConfig(saved.file)).toMatchObject({ addresses: ['10.0.0.1:7420'], ...routes, warnings: [] });
  expect([saved.file, dirname(saved.file)].map((path) => statSync(path).mode & 0o777)).toEqual([0o600, 0o700]);
  expect(findSavedCluster(env, 'prod')).toEqual(saved);
  expect(findSavedCluster(env, 'other')).toBeNull();
});

it('saving a cluster again records its new voters and keeps the rest', () => {
  const { file } = saveCluster(env, { name: 'prod', operatorFile, ...routes });
  const voters = [1, 2].map((n) => ({ nodeId: `host${n}`, address: `10.0.0.${n}:7420` }));
  saveCluster(env, { name: 'prod', operatorFile: readFileSync(file, 'utf8'), voters });
  expect(loadClientConfig(file)).toMatchObject({ nodes: ['host1', 'host2'], ...routes });
});

it('a saved cluster contains the certificates that its file only named', () => {
  const { tls, ...rest } = parse(operatorFile);
  for (const name of Object.keys(tls)) writeFileSync(join(env.HOME, name), tls[name]);
  const named = stringify({ ...rest, tls: { ca: 'ca', cert: 'cert', key: 'key' } });
  const { file } = saveCluster(env, { name: 'prod', operatorFile: named, from: join(env.HOME, 'ann.yaml') });
  expect(loadClientConfig(file).tls).toEqual(tls);
});

it('saving a second cluster does not change the selected one', () => {
  saveCluster(env, { name: 'prod', operatorFile });
  expect(saveCluster(env, { name: 'lab', operatorFile: otherFile }).selected).toBe(false);
  expect(defaultClusterName(env)).toBe('prod');
  selectCluster(env, 'lab');
  expect(listSavedClusters(env).map(({ name, selected }) => `${name} ${selected}`)).toEqual(['lab true', 'prod false']);
  removeCluster(env, 'lab');
  expect(defaultClusterName(env)).toBe('prod');
});

it('the file of another cluster is replaced only on request', () => {
  saveCluster(env, { name: 'prod', operatorFile });
  const other = { name: 'prod', operatorFile: otherFile };
  expect(() => saveCluster(env, other)).toThrow('another cluster is saved as prod');
  expect(saveCluster(env, { ...other, replace: true }).clusterId).toBe('two');
});

it.each([
  [{ name: '../prod' }, 'invalid name of a cluster'],
  [{ name: 'Prod' }, 'invalid name of a cluster'],
  [{ ssh: { '10.0.0.1:7420': '-oProxyCommand=x' } }, '[USER@]HOST[:PORT]'],
  [{ operatorFile: operatorFile.slice(0, -200) }, 'cannot be used together'],
  [{ operatorFile: '' }, 'contains no settings'],
])('invalid input saves no cluster (%#)', (change, message) => {
  expect(() => saveCluster(env, { name: 'prod', operatorFile, ...change })).toThrow(message);
  expect(readdirSync(env.HOME)).toEqual([]);
});

it('a damaged file hides no other saved cluster, and can be removed', () => {
  const { file } = saveCluster(env, { name: 'lab', operatorFile: otherFile });
  saveCluster(env, { name: 'prod', operatorFile });
  writeFileSync(file, 'addresses: [');
  const damaged: string[] = [];
  expect(listSavedClusters(env, (name) => damaged.push(name))).toMatchObject([{ name: 'prod' }]);
  expect(damaged).toEqual(['lab']);
  removeCluster(env, 'lab');
  expect(existsSync(file)).toBe(false);
});

it('a directory that cannot be created gives an error that names the file', () => {
  writeFileSync(join(env.HOME, '.config'), '');
  expect(() => saveCluster(env, { name: 'prod', operatorFile })).toThrow(/cannot change .*prod\.yaml/);
});
