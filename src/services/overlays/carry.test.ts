import { existsSync, mkdirSync, readdirSync, renameSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, it, vi } from 'vitest';
import { createOverlayHost, readTree, sqlite } from '../../../test/support/overlay-host.ts';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import type { ServiceSpec } from '../../ports/services.ts';
import { carryInto } from './carry.ts';
import { asideOf, changeFate, filesOf } from './store.ts';

vi.mock('node:fs', async (original) => {
  const real = await original<typeof import('node:fs')>();
  return { ...real, renameSync: vi.fn(real.renameSync) };
});

const root = tempDir('overlay-carry');
afterAll(() => removeDir(root));

const stored = { '/app/data/config': 'made', '/app/data/db': sqlite, '/app/data/db-wal': 'newest' };

/** `source` has run with a database, and `target` is about to start. */
function createPair({ isCommitted = true, fields = {} as Partial<ServiceSpec> } = {}) {
  const host = createOverlayHost(root);
  const source = host.processOf(host.add()).start();
  source.write({ ...stored, '/etc/php.ini': 'old secret' }).healthy();
  changeFate(source.read(), { isCommitted });
  const target = host.processOf(host.add({}, fields)).start();
  const lines: string[] = [];
  const carry = (inUse: string[] = [], to = target): void =>
    carryInto(host.base, to.read(), { inUse: new Set(inUse), wallIso: 'now', log: (line) => lines.push(line) });
  const aside = () => (existsSync(asideOf(host.base)) ? readTree(join(asideOf(host.base), 'now-web')) : {});
  return { ...host, source, target, lines, carry, aside };
}

it('the data moves with the files beside it, and back, while rendered files stay', () => {
  const { source, target, carry, aside } = createPair();
  carry();
  expect(target.files()).toEqual(stored);
  expect([source.data(), target.data()]).toEqual([[], Object.keys(stored)]);
  target.write({ '/app/data/photo': '1' });
  carry([], source.start());
  expect(source.files()).toEqual({ ...stored, '/app/data/photo': '1', '/etc/php.ini': 'old secret' });
  expect([target.data(), aside()]).toEqual([[], {}]);
});

it('a conflicting database goes aside with its own journals, and other files stay', () => {
  const { target, carry, aside, lines } = createPair();
  const own = { '/app/data/db': `${sqlite}older`, '/app/data/db-journal': 'older' };
  target.write({ ...own, '/app/data/photo': '1' });
  carry();
  expect([target.files(), aside()]).toEqual([{ ...stored, '/app/data/photo': '1' }, own]);
  expect(lines.join()).toContain('2 files had the same name');
});

it('the files of a failed trial displace nothing', () => {
  const { target, carry, aside } = createPair({ isCommitted: false });
  target.write({ '/app/data/db': 'real' });
  carry();
  expect(target.files()).toEqual({ '/app/data/config': 'made', '/app/data/db': 'real' });
  expect(Object.keys(aside())).toEqual(['/app/data/db', '/app/data/db-wal']);
});

it('two databases that are directories do not mix', () => {
  const { source, target, carry, aside } = createPair();
  source.write({ '/app/data/level/CURRENT': 'new', '/app/data/level/2.ldb': 'new' });
  const own = { '/app/data/level/1.ldb': 'old', '/app/data/level/CURRENT': 'old' };
  target.write(own);
  carry();
  expect(aside()).toEqual(own);
  expect(readdirSync(join(filesOf(target.read()), 'app/data/level'))).toEqual(['2.ldb', 'CURRENT']);
});

it.each(['app', 'app/data'])('a link at %s leads no file out of the overlay', (path) => {
  const { target, carry, lines } = createPair();
  const outside = tempDir('outside');
  mkdirSync(join(outside, 'data'));
  for (const name of ['db', 'data/db']) writeFileSync(join(outside, name), 'of the host');
  mkdirSync(join(filesOf(target.read()), path, '..'), { recursive: true });
  symlinkSync(outside, join(filesOf(target.read()), path));
  carry();
  expect(readTree(outside)).toEqual({ '/db': 'of the host', '/data/db': 'of the host' });
  expect([target.files(), lines.join()]).toEqual([stored, expect.stringContaining('1 file had the same name')]);
  removeDir(outside);
});

it.each([1, 2, 3])(
  'a move that is interrupted at its file number %i is completed, and sets nothing aside',
  async (failing) => {
    const { target, carry, aside, lines } = createPair();
    const real = await vi.importActual<typeof import('node:fs')>('node:fs');
    let moved = 0;
    vi.mocked(renameSync).mockImplementation((from, to) => {
      if (Buffer.isBuffer(from) && ++moved === failing) throw Object.assign(new Error('failed'), { code: 'EIO' });
      real.renameSync(from, to);
    });
    carry();
    expect(lines.join()).toContain('cannot take the data of the previous overlay along (EIO)');
    carry();
    expect([target.files(), aside()]).toEqual([stored, {}]);
  },
);

it('data stays in an overlay that is in use or given up, and where the next release lists it', () => {
  const { source, carry } = createPair();
  carry([source.read().id]);
  changeFate(source.read(), { isGivenUp: true });
  carry();
  const listed = [{ data: ['data'] }, { writable: ['data'] }].map((fields) => createPair({ fields }));
  for (const pair of listed) pair.carry();
  for (const one of [source, ...listed.map((pair) => pair.source)]) expect(one.files()).toMatchObject(stored);
});
