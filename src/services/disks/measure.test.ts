import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { linkSync, mkdirSync, symlinkSync, truncateSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { steppedClock } from '../../../test/support/stepped-clock.ts';
import { tempDir } from '../../../test/support/temp.ts';
import { deleteTrees } from '../../release/trash.ts';
import { supervisedLayout } from '../../supervisor/services/layout.ts';
import { readSpace } from './file-systems.ts';
import { measureDisks } from './measure.ts';

function setUp() {
  const base = tempDir('measure');
  onTestFinished(() => deleteTrees([base]));
  const at = (path: string): string => {
    mkdirSync(dirname(join(base, path)), { recursive: true });
    return join(base, path);
  };
  const write = (path: string, megabytes: number): void => writeFileSync(at(path), randomBytes(megabytes * 1e6));
  const measure = async (clock = steppedClock()): Promise<string[]> =>
    (await measureDisks(supervisedLayout(base), clock, readSpace))
      .flatMap(({ parts }) => parts)
      .map(
        ({ kind, service = '-', bytes, partial }) => `${kind} ${service} ${partial ? '?' : Math.round(bytes / 1e6)}`,
      );
  return { at, write, measure };
}

it('a host measures each kind, and counts a file that releases share once', async () => {
  const { at, write, measure } = setUp();
  write('services/shop/releases/a/file', 2);
  for (const other of ['shop/releases/b', '.assets/shop/a'])
    linkSync(at('services/shop/releases/a/file'), at(`services/${other}/file`));
  write('services/shop/build/cache/file', 3);
  write('log/daemon.log', 1);
  write('service-state/removed/file', 1);
  write('service-snapshots/shop/0123456789abcdef/state/file', 4);
  write('service-snapshots/shop/local-copies/a/dumps/file', 5);
  expect(await measure()).toEqual([
    'releases - 2',
    'build-caches - 3',
    'journal - 1',
    'data removed 1',
    'replaced-data shop 4',
    'local-copies shop 5',
  ]);
});

it("links, pipes, holes, odd names and depth in a service's data do not change its size", async () => {
  const { at, write, measure } = setUp();
  write('service-state/shop/x\nf 1 1 99999999', 1);
  write('service-state/shop/hole', 0);
  truncateSync(at('service-state/shop/hole'), 1e10);
  write('outside/file', 1);
  symlinkSync(at('outside'), at('service-state/shop/link'));
  execFileSync('mkfifo', [at('service-state/shop/pipe')]);
  execFileSync('mkdir', ['-p', `${'d'.repeat(200)}/`.repeat(30)], { cwd: at('service-state/shop') });
  expect(await measure()).toEqual(['data shop 1']);
});

it('a measurement that runs out of time says so', async () => {
  const { write, measure } = setUp();
  write('service-state/shop/file', 0);
  const clock = steppedClock();
  const sleep = async (ms: number): Promise<void> => (ms > 10_000 ? undefined : clock.sleep(ms));
  expect(await measure({ ...clock, sleep })).toEqual(['data shop ?']);
});
