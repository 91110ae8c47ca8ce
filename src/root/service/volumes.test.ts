import { chmodSync, chownSync, mkdirSync, realpathSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { tempDir } from '../../../test/support/temp.ts';
import { mountsIn } from '../../services/volumes.ts';
import type { ServicePaths } from '../../systemd/service-paths.ts';
import { isUntouched } from './derived-unit.ts';
import { findVolumeProblem } from './volumes.ts';

vi.mock('./derived-unit.ts');
vi.mock('../../services/volumes.ts', { spy: true });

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

function createState(directory: string): { paths: ServicePaths; path: string } {
  const dir = realpathSync(tempDir('volumes'));
  mkdirSync(join(dir, directory, 'lost+found'), { recursive: true });
  return { paths: { name: 'shop', state: join(dir, 'state') } as ServicePaths, path: join(dir, directory) };
}

it("an empty mount on PostgreSQL's directory prevents a start, and one with a database does not", () => {
  const { paths, path } = createState(database);
  vi.mocked(mountsIn).mockReturnValue([path]);
  onTestFinished(() => void vi.mocked(mountsIn).mockReset());
  expect(findVolumeProblem(paths, { database: 'postgres' })?.preventsStart).toBe(true);
  writeFileSync(join(path, 'PG_VERSION'), '15');
  // If the tests run as nobody, the mount has another problem, which prevents no start.
  expect(findVolumeProblem(paths, { database: 'postgres' })?.preventsStart).toBeUndefined();
});

it("another user's file in `data` is named, unless everybody may write it", { tags: 'root' }, () => {
  const { paths, path } = createState(uploads);
  const file = join(path, 'a.png');
  writeFileSync(file, '', { mode: 0o644 });
  chownSync(file, 1234, 1234);
  expect(findVolumeProblem(paths, { data: ['uploads'] })).toMatchObject({ needsDenial: true });
  chmodSync(file, 0o666);
  expect(findVolumeProblem(paths, { data: ['uploads'] })).toBeNull();
});
