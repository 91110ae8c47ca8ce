import { expect, it } from 'vitest';
import type { ImageSettings } from '../../ports/images.ts';
import { excludedPaths } from './excluded.ts';

/** /app/storage is a link to /srv/storage. */
const places: ImageSettings['places'] = { storage: '_image/srv/storage', '_image/app/log': '_image/app/log' };

it.each([
  ['storage/cache', 'storage/cache'],
  ['_image/app/storage/cache', 'storage/cache'],
  ['_image/srv/storage/cache', 'storage/cache'],
  ['log', '_image/app/log'],
  ['_image/app/log/old', '_image/app/log/old'],
  ['_image/.claudecluster/state/.cache', '.cache'],
  ['logs', 'logs'],
  ['.cache', '.cache'],
])('the snapshot of an image leaves out %s under the name %s', (path, stored) => {
  const spec = { data: Object.keys(places), snapshots: { exclude: [path] } };
  expect(excludedPaths(spec, { workdir: '/app', places } as ImageSettings)).toEqual([stored]);
});
