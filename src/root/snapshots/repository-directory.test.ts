import { chmodSync, chownSync, mkdirSync, readdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, expect, it, vi } from 'vitest';
import { removeDir, tempDir } from '../../../test/support/temp.ts';
import { admitRepository } from './repository-directory.ts';

describe('the directory of a repository', () => {
  let root: string;
  const make = (path: string): string => {
    mkdirSync(join(root, path), { recursive: true, mode: 0o755 });
    return join(root, path);
  };
  const place = () => ({ root, base: root, wallMs: Date.now() + 1 });
  const mount = (...paths: string[]): void =>
    writeFileSync(
      join(make('proc/1'), 'mountinfo'),
      paths.map((path) => `30 1 8:16 / ${path} rw - ext4 /dev/sdb rw\n`).join(''),
    );
  const creating = (path: string) => (): void => admitRepository(path, true, place());
  const using = (path: string) => (): void => admitRepository(path, false, place());
  beforeEach(() => {
    root = tempDir('repository');
    mount();
    return () => removeDir(root);
  });

  it('is created only by a setup', () => {
    expect(using('/mnt/disk/shop')).toThrow('there is no repository');
    expect(readdirSync(root)).toEqual(['proc']);
    creating('/mnt/disk/shop')();
    expect(using('/mnt/disk/shop')).toThrow('there is no repository');
    for (const name of ['keys', 'snapshots']) make(`mnt/disk/shop/${name}`);
    using('/mnt/disk/shop/')();
  });

  it.each(['/etc/shop', '/srv', '/srv/../etc', '/srv/a b', '/srv/a:/b', '/srv/%h', '/srv/a\n', '/srvx/a'])(
    'cannot be %j',
    (path) => expect(creating(path)).toThrow('not a plain path'),
  );

  it('is neither a link nor behind one', () => {
    symlinkSync(make('other'), join(make('srv'), 'link'));
    for (const path of ['/srv/link', '/srv/link/shop']) expect(creating(path)).toThrow('/srv/link is a link');
    expect(readdirSync(join(root, 'other'))).toEqual([]);
  });

  it('has no parent that others can write to', () => {
    chmodSync(make('srv/shared'), 0o1777);
    expect(creating('/srv/shared/shop')).toThrow('can change /srv/shared');
  });

  it("may belong to restic's user, but to no person", { tags: 'root' }, () => {
    chownSync(make('srv/ours'), 62_000, 62_000);
    chownSync(make('srv/theirs'), 1_000, 1_000);
    creating('/srv/ours')();
    for (const path of ['/srv/theirs', '/srv/ours/below']) expect(creating(path)).toThrow('another user');
  });

  it.each(['config data', 'keys snapshots www'])('cannot contain other files: %s', (names) => {
    for (const name of names.split(' ')) make(`srv/app/${name}`);
    expect(creating('/srv/app')).toThrow('other files');
  });

  it('is not created in the place of a disk that is not mounted', () => {
    writeFileSync(join(make('etc'), 'fstab'), '#old /mnt ext4\nUUID=1\t/mnt/disk/\text4 nofail 0 2\n');
    expect(creating('/mnt/disk/shop')).toThrow('/mnt/disk is not mounted');
    mount('/mnt/disk');
    creating('/mnt/disk/shop')();
  });

  it('is not created in the place of a disk that an enabled unit mounts', () => {
    symlinkSync('../unit', join(make('etc/systemd/system/multi-user.target.wants'), 'mnt-my\\x2ddisk.mount'));
    expect(creating('/mnt/my-disk/shop')).toThrow('/mnt/my-disk is not mounted');
    creating('/mnt/my/shop')();
  });

  it('is not the outdated copy below a volume that was mounted in any way, until that is copied back', async () => {
    for (const name of ['keys', 'snapshots']) make(`mnt/disk/shop/${name}`);
    const config = join(root, 'mnt/disk/shop/config');
    writeFileSync(config, '');
    mount('/mnt/disk');
    using('/mnt/disk/shop')();
    mount();
    for (const attempt of [using, creating]) expect(attempt('/mnt/disk/shop/')).toThrow('/mnt/disk is not mounted');
    creating('/mnt/disk/other')();
    // The clock of a file system is coarse.
    await vi.waitFor(() => {
      writeFileSync(config, '');
      using('/mnt/disk/shop')();
    });
  });
});
