import { expect, it } from 'vitest';
import { findDataFault } from './data-faults.ts';
import type { MountTables } from './service-host.ts';

const state = '/states/shop';
const uploads = `${state}/data/uploads`;
const known = [{ path: 'data/uploads' }];
const row = (device: string, root: string, path: string, end = 'ext4 /dev/sda rw'): string =>
  `30 1 ${device} ${root} ${path} rw shared:1 - ${end}\n`;
const system = row('8:1', '/', '/');
const volume = (path: string, options = 'rw'): string => row('8:16', '/', path, `ext4 /dev/sdb ${options}`);
const tables = (host: string, more: Partial<MountTables> = {}): MountTables => ({
  state,
  host: system + host,
  processes: [],
  fstab: '',
  ...more,
});
const faultOf = (now: MountTables, before = now) => findDataFault(now, known, before.host);

it.each(['ro', 'rw,errors=remount-ro,emergency_ro', 'rw,shutdown'])('a volume with %s is read-only', (options) => {
  expect(faultOf(tables(volume('/states', options)))).toEqual({ kind: 'read-only', path: '/states' });
});

it('a read-only volume behind a link is found', () => {
  const linked = [{ path: 'data/uploads', mount: { path: '/mnt/big', sinceMs: 1 } }];
  const now = tables(volume('/mnt/big', 'ro'));
  expect(findDataFault(now, linked, now.host)?.path).toBe('/mnt/big');
});

it.each([`${state}.old`, `${state}//deleted`])('a process whose state directory is now %s is found', (root) => {
  const processes = [system + row('8:1', state, state), system + row('8:1', root, state)];
  expect(faultOf(tables('', { processes }))).toEqual({ kind: 'replaced', path: state });
});

it('a volume that leaves or covers a running service is found, until that is undone', () => {
  const [plain, mounted] = [tables(''), tables(volume(uploads))];
  expect(faultOf(mounted, plain)).toEqual({ kind: 'replaced', path: uploads });
  expect(faultOf(plain, mounted)).toEqual({ kind: 'replaced', path: uploads });
  expect(faultOf(tables(volume(uploads, 'ro')), plain)?.kind).toBe('replaced');
  expect(faultOf(mounted, mounted)).toBeUndefined();
});

const automount = row('0:40', '/', uploads, 'autofs systemd-1 rw');

it.each<[string, MountTables, MountTables?]>([
  ['a volume that would turn read-only on errors', tables(volume(state, 'rw,errors=remount-ro'))],
  ['a read-only volume of another service', tables(volume(`${state}-staging`, 'ro'))],
  [
    'a volume that /etc/fstab mounts read-only',
    tables(volume(uploads, 'ro'), { fstab: `nas:/a ${uploads}/ nfs ro 0 0` }),
  ],
  ['a sandbox on a volume', tables(volume('/states'), { processes: [system + row('8:16', '/shop', state)] })],
  ['a sandbox on its own volume', tables(volume(state), { processes: [system + volume(state) + volume(state)] })],
  ['a process that has ended, or sees another root', tables('', { processes: ['', row('0:9', '/', '/')] })],
  ['a directory that is mounted on itself', tables(row('8:1', uploads, uploads)), tables('')],
  ['an automount that has expired', tables(automount), tables(automount + volume(uploads))],
])('%s is no fault', (_, now, before = now) => {
  expect(faultOf(now, before)).toBeUndefined();
});
