import { mkdirSync, symlinkSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { expect, it, vi } from 'vitest';
import { tempDir } from '../../../test/support/temp.ts';
import type { ServicePaths } from '../../systemd/service-paths.ts';
import { isUntouched } from './derived-unit.ts';
import { findVolumeProblem } from './volumes.ts';

vi.mock('./derived-unit.ts');

const uploads = 'state/.claudecluster-data/uploads';
const database = 'state/.claudecluster-postgres';

it.each<[string, string, 'an image' | 'a drop-in' | 'the plain unit', string | undefined, true | undefined]>([
  ['state', 'volume', 'a drop-in', 'systemd refuses', true],
  [uploads, 'volume', 'an image', 'an image cannot follow', true],
  [uploads, 'gone', 'an image', 'cannot find', true],
  [uploads, 'gone', 'the plain unit', 'cannot find', true],
  [uploads, 'gone', 'a drop-in', 'cannot find', undefined],
  [uploads, '/home/hidden-from-root', 'the plain unit', 'cannot write', undefined],
  [uploads, 'volume', 'the plain unit', 'cannot write', undefined],
  [uploads, 'volume', 'a drop-in', undefined, undefined],
  [database, 'volume', 'an image', 'cannot write', undefined],
])('a link from %s to %s, with %s: %s; prevents a start: %s', (link, target, unit, seen, preventsStart) => {
  const dir = tempDir('volumes');
  for (const path of ['volume', dirname(link)]) mkdirSync(join(dir, path), { recursive: true });
  symlinkSync(resolve(dir, target), join(dir, link));
  vi.mocked(isUntouched).mockReturnValue(unit !== 'a drop-in');
  const paths = { name: 'shop', state: join(dir, 'state') } as ServicePaths;
  const problem = findVolumeProblem(paths, { data: ['uploads'], ...(unit === 'an image' && { image: {} as never }) });
  expect([problem?.seen, problem?.preventsStart]).toEqual([seen && expect.stringContaining(seen), preventsStart]);
});
