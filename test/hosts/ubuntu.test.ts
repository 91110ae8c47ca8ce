/** A Debian host with two traits of Ubuntu 26.04: the real uutils as its coreutils, and a tar that needs openat2. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { initCluster, useHosts } from './support/cluster.ts';
import { offerPackages } from './support/debian-archive.ts';
import { withSsh } from './support/laptop.ts';

/** Ubuntu keeps GNU's cp, mv and rm. */
const useUutils = `cp /usr/bin/chown /root/gnuchown
  for name in $(ls /usr/lib/cargo/bin/coreutils | grep -vxE 'cp|mv|rm'); do
    [ ! -e "/usr/bin/$name" ] || cp -s --remove-destination /usr/bin/coreutils "/usr/bin/$name"
  done`;

/** Debian has no such tar. This one makes the same call, 437, before it unpacks. */
const tarWithOpenat2 = `#!/usr/bin/perl
my ($path, $how) = ('.', pack('Q3', 0, 0, 0));
die "tar: a/b: Cannot open: $!\\n" if $ARGV[0] =~ /^-x/ && syscall(437, -100, $path, $how, 24) < 0;
exec '/usr/bin/gnutar', @ARGV;
`;

const manifest = {
  name: 'shop',
  soak: '1s',
  build: 'stat -c %U:%G "$HOME/../.." > owner; tar -xf cache.tar',
  run: ['sh', '-ec', 'tar -xf cache.tar -C files; exec sleep infinity'],
  writable: ['cache'],
  data: ['files'],
};

describe('a host with the programs of Ubuntu 26.04', () => {
  const { at } = useHosts(1, { voters: 0, also: withSsh, debians: ['13'] });
  const sh = (script: string): Promise<string> =>
    at(0).ok(['sh', '-ec', `exec 2>&1; ${script}`], { timeoutMs: 240_000 });
  const inShop = (script: string): Promise<string> => sh(`claudecluster run shop -- sh -ec '${script}'`);

  beforeAll(async () => {
    await offerPackages(at(0), ['rust-coreutils', 'libarchive-tools'], '13');
    await sh(`apt-get update -qq; apt-get install -qq -y rust-coreutils libarchive-tools; ${useUutils}
      mkdir -p /root/shop/cache/a; cd /root/shop; echo one > cache/a/b; tar -cf cache.tar --remove-files cache
      cp /usr/bin/tar /usr/bin/gnutar; useradd ccb-tree`);
    expect(await sh('chown --version')).not.toContain('GNU');
    writeFileSync(join(at(0).root, 'usr/bin/tar'), tarWithOpenat2);
    writeFileSync(join(at(0).root, 'root/shop/claudecluster.yaml'), JSON.stringify(manifest));
    await initCluster(at(0));
  });

  it.each([
    ['without', 'rm -f /usr/bin/gnuchown'],
    ['with', 'cp /root/gnuchown /usr/bin'],
  ])('%s gnuchown, a hand-over sets the group, changes the top last and follows no link', async (name, prepare) => {
    const inDir = (script: string): Promise<string> => sh(`mkdir -p /root/${name}; cd /root/${name}; ${script}`);
    // With this many files, the first and the last change fall into different ticks of the kernel's clock.
    await inDir(`${prepare}; mkdir -p tree/a outside; touch outside/file; (cd tree/a; seq 5000 | xargs touch)
      ln -s ../outside tree/link; ln -s outside link
      /usr/lib/claudecluster/service-build own tree "$PWD/tree"; /usr/lib/claudecluster/hand-over +7:+7 ./link`);
    expect.soft(await inDir(`find tree -printf '%u:%g\\n' | uniq`)).toBe('ccb-tree:ccb-tree\n');
    expect.soft(await inDir('find tree -newercc tree | wc -l')).toBe('0\n');
    expect.soft(await inDir('find outside ! -user root')).toBe('');
  });

  it('builds, unpacks, writes to `writable`, and restores a snapshot', async () => {
    await sh('cd /root/shop; claudecluster deploy --yes');
    expect(await inShop('echo two >> cache/a/b; cat owner; stat -c %U:%G cache/a/b')).toBe(
      'ccb-shop:ccb-shop\nccs-shop:ccs-shop\n',
    );
    await inShop('echo saved > files/note');
    await sh(`claudecluster snapshots setup shop --repository /srv/shop --restore-file /root/shop.restore
      claudecluster snapshots save shop; claudecluster run shop -- rm files/note
      claudecluster snapshots restore shop --yes`);
    expect(await inShop('cat files/note files/cache/a/b')).toBe('saved\none\n');
  });

  it('names the package when tar fails without bsdtar', async () => {
    await sh('mv /usr/bin/bsdtar /root');
    const output = await inShop('! tar -xf cache.tar -C files');
    await sh('mv /root/bsdtar /usr/bin');
    expect(output).toMatch(/Function not implemented.*libarchive-tools/s);
  });

  it("keeps the host's tar if that works", async () => {
    await sh('cp /usr/bin/gnutar /usr/bin/tar');
    expect(await inShop('tar -xOf - < cache.tar; tar --version')).toMatch(/^one\ntar \(GNU tar\)/);
  });
});
