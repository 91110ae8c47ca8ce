import { mkdirSync, mkdtempSync, readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { type ImageSettings, imageSettingsFile, imageState } from '../ports/images.ts';
import type { ServiceSpec } from '../ports/services.ts';
import { createData, dataRoot } from '../services/data.ts';
import { serviceEnvironment, type Variables } from '../services/environment.ts';
import { initialDataDir } from '../services/initial-data.ts';
import { imageSettings, writeServiceTree } from '../services/testing/service-tree.ts';
import { readImageSettings } from './image-settings.ts';
import { readSpec, readStoredSpec } from './service-tree.ts';

const root = tempDir('image-settings');
afterAll(() => removeDir(root));
const places = { storage: '_image/app/storage', cache: '_image/var/cache' };

function writeRelease(settings: object, spec: Partial<ServiceSpec> = {}): string {
  const dir = mkdtempSync(join(root, 'release-'));
  const files = {
    [imageSettingsFile]: JSON.stringify(imageSettings({ places, ...settings })),
    [`${initialDataDir}/storage/seed`]: '',
  };
  writeServiceTree(dir, { v: 2, image: {}, data: ['storage'], writable: ['cache'], ...spec }, files);
  return dir;
}

function variablesIn(settings: Partial<ImageSettings>, fields: Partial<ServiceSpec> = {}): Variables {
  const dir = writeRelease(settings, fields);
  const release = { dir, release: 'a', spec: readSpec(dir) as ServiceSpec, image: readImageSettings(dir) };
  const host = { PATH: '/host', CREDENTIALS_DIRECTORY: '/host' };
  return serviceEnvironment({ ...release, host, state: '/host', envFile: join(root, 'none'), port: 3000, secrets: {} });
}

it("a host uses the image's directories and stop signal, and the leader gets the manifest's spec", () => {
  const dir = writeRelease({ stopSignal: 'SIGQUIT' });
  expect(readSpec(dir)).toMatchObject({ data: ['storage'], writable: [places.cache], stopSignal: 'SIGQUIT' });
  expect(readStoredSpec(dir)).toEqual({ ...readSpec(dir), writable: ['cache'], stopSignal: undefined });
  expect(readSpec(writeRelease({ stopSignal: 'SIGQUIT' }, { stopSignal: 'SIGTERM' }))?.stopSignal).toBe('SIGTERM');
});

it.each([
  ...['_image/../..', '/etc', '_image', 'other/a', '_image/a\nUser=root', '_image/%h', '_image/app', undefined].map(
    (cache) => ({ places: { ...places, cache } }),
  ),
  { user: { ...imageSettings().user, uid: -1 } },
  { stopSignal: 'SIGKILL' },
  { env: { 'A=B': '' } },
  { workdir: 'app' },
  { privileged: true },
])('a release is invalid if its image has %j', (settings) => {
  expect(() => readSpec(writeRelease(settings))).toThrow('invalid service release');
});

it("the manifest, PORT and the database replace an image's variables, and none names a path of the host", () => {
  const env = { PATH: '/app/bin', LANG: 'de_DE', MODE: 'image', PORT: '80', PGHOST: 'db' };
  const fields = { env: { MODE: 'manifest' }, expand: { PATH: '$HOME/bin:$PATH' } };
  const variables = variablesIn({ env }, { ...fields, database: 'postgres' });
  expect(variables).toMatchObject({
    PATH: `${imageState}/bin:/app/bin`,
    LANG: 'de_DE',
    MODE: 'manifest',
    PORT: '3000',
    PGHOST: `${imageState}/.claudecluster-postgres`,
  });
  expect(Object.values(variables).filter((value) => value.startsWith('/host'))).toEqual([]);
});

it("the user that replaces root keeps the image's HOME only if it is writable", () => {
  expect(variablesIn({ env: { HOME: '/root' } }).HOME).toBe(imageState);
  expect(variablesIn({ env: { HOME: '/app/storage' } }).HOME).toBe('/app/storage');
});

it('an empty data directory is filled in place, because the previous image may have it mounted', () => {
  const storage = join(dataRoot(root), 'storage');
  mkdirSync(storage, { recursive: true });
  const { ino } = statSync(storage);
  createData(root, { image: {}, data: ['storage'] }, writeRelease({}));
  expect([statSync(storage).ino, readdirSync(storage)]).toEqual([ino, ['seed']]);
});
