import { existsSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeEach, expect, it } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { createDisk } from '../base/files.ts';
import { requireAllowedUnit, setDropIn } from './unit-conf.ts';

const dirs: string[] = [];
let dir = '';
/** What systemd has read. */
let loaded = '';
let reloads = 0;
beforeEach(() => {
  dir = tempDir('drop-in');
  dirs.push(dir);
  [loaded, reloads] = ['', 0];
});
afterAll(() => dirs.forEach(removeDir));

const release = (name: string, unitConf?: string): string => {
  const path = join(dir, name);
  mkdirSync(path);
  if (unitConf !== undefined) writeFileSync(join(path, 'unit.conf'), unitConf);
  return path;
};
const file = (): string => join(dir, 'drop-ins', '10-release.conf');
const reload = async (): Promise<void> => {
  reloads += 1;
  loaded = existsSync(file()) ? readFileSync(file(), 'utf8') : '';
};
const start = (path: string | null, how = reload): Promise<void> =>
  setDropIn({ dropIns: join(dir, 'drop-ins'), disk: createDisk(), reload: how, log: () => undefined }, path);
const text = (limit: number): string => `[Service]\nLimitNOFILE=${limit}\n`;

it("a release's unit.conf applies from its start and is removed with it", async () => {
  const [plain, one, other] = [release('plain'), release('one', text(4_096)), release('other', text(8_192))];
  await start(plain);
  expect(reloads).toBe(0);
  const seen = [];
  for (const next of [one, other, other, plain]) {
    await start(next);
    seen.push([loaded, reloads]);
  }
  expect(seen).toEqual([
    [text(4_096), 1],
    [text(8_192), 2],
    [text(8_192), 2],
    ['', 3],
  ]);
});

it('a failed systemd reload is retried before the next start, even for a release without unit.conf', async () => {
  const busy = (): Promise<void> => Promise.reject(new Error('busy'));
  await start(release('one', text(4_096)));
  await start(release('plain'), busy);
  expect(loaded).toBe(text(4_096));
  await start(join(dir, 'plain'));
  expect(loaded).toBe('');
});

it('a release with a forbidden unit.conf starts without it and cannot be imported', async () => {
  await start(release('one', text(4_096)));
  const bad = release('bad', '[Service]\nUser=root\n');
  await start(bad);
  expect(loaded).toBe('');
  await expect(requireAllowedUnit(bad)).rejects.toThrow('sets User, which is not allowed');
});

it('a symlink at unit.conf is not followed', async () => {
  writeFileSync(join(dir, 'elsewhere'), text(4_096));
  symlinkSync(join(dir, 'elsewhere'), join(release('linked'), 'unit.conf'));
  await expect(requireAllowedUnit(join(dir, 'linked'))).rejects.toThrow('cannot be read');
});

it('a unit.conf that systemd rejects is refused, and an empty one is not checked', async () => {
  const complains = async (): Promise<string> => 'unknown key';
  await requireAllowedUnit(release('plain'), complains);
  await expect(requireAllowedUnit(release('one', text(4_096)), complains)).rejects.toMatchObject({
    detail: { seen: 'unknown key' },
  });
});
