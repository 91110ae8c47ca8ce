/** Mounts and links in a service's state directory. Each test continues from the one before. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { waitFor } from '../support/wait.ts';
import { useHosts } from './support/cluster.ts';
import { networkPackages } from './support/network-images.ts';

const { at } = useHosts(1, { also: networkPackages, privateNetworks: true, debians: ['13'] });
const sh = (script: string): Promise<string> => at(0).ok(['sh', '-ec', `mkdir -p /root/app; cd /root/app; ${script}`]);
const refusal = (command: string): Promise<string> => sh(`! claudecluster ${command} 2>&1`);
const stateOf = (name: string): string => `/var/lib/private/claudecluster-services/${name}`;
const uploadsOf = (name: string): string => `${stateOf(name)}/.claudecluster-data/uploads`;
const setUpSnapshots = (name: string): Promise<string> =>
  sh(`claudecluster snapshots setup ${name} --repository /srv/${name} --restore-file /root/${name}.restore`);
const invocationOf = (name: string): Promise<string> =>
  sh(`systemctl show -p InvocationID claudecluster-service@${name}`);

let releases = 0;

/** Only the process is checked, and on a busy host the launcher outlasts a soak of one second. */
const mustWrite = { run: ['sh', '-ec', 'touch uploads/started; exec sleep infinity'], soak: '8s' };

/** Returns the command that deploys a new release. */
function deployment(name: string, fields: object = {}): string {
  releases += 1;
  const run = ['sh', '-c', 'touch uploads/started; exec sleep infinity'];
  const manifest = { name, soak: '1s', run, data: ['uploads'], env: { RELEASE: `${releases}` }, ...fields };
  writeFileSync(join(at(0).root, 'root/app/claudecluster.yaml'), JSON.stringify(manifest));
  return 'deploy --yes';
}
const deploy = (name: string, fields?: object): Promise<string> => sh(`claudecluster ${deployment(name, fields)} 2>&1`);

// systemd maps no ids on the overlay that is a test host's root.
beforeAll(() => sh('mkdir -p /var/lib/private /mnt/volume; mount -t tmpfs -o mode=700 states /var/lib/private'));

describe('a mount', () => {
  const [state, uploads] = [stateOf('shop'), uploadsOf('shop')];
  const fields = { database: 'postgres', processes: { worker: 'sleep infinity' } };

  it('on a data directory with mapped ids gets the writes of the next release', async () => {
    await deploy('album');
    expect(await sh(`stat -c %u ${stateOf('album')}`)).toBe('65534\n');
    await sh(`claudecluster stop album --yes
      mkdir /mnt/volume/album; mount --bind /mnt/volume/album ${uploadsOf('album')}`);
    expect(await refusal('start album --yes')).toContain('an empty volume covers the files');
    await sh(
      'claudecluster start album --accept-empty-data --yes; claudecluster stop album --yes; rm -f /mnt/volume/album/started',
    );
    await deploy('album');
    expect(await sh('ls /mnt/volume/album')).toBe('started\n');
  });

  it('on a data directory of a running service gets the writes of its next release', async () => {
    await deploy('shop', fields);
    await setUpSnapshots('shop');
    await sh(`claudecluster run shop -- sh -ec 'touch uploads/old; psql -c "create table t as select 7"'
      claudecluster snapshots save shop; claudecluster snapshots restore shop --yes
      cp -a ${uploads} /mnt/volume/shop; rm /mnt/volume/shop/started; mount --bind /mnt/volume/shop ${uploads}`);
    await deploy('shop', { ...fields, releaseCommand: 'psql -c "insert into t values (8)"', rehearse: true });
    expect(await sh('ls /mnt/volume/shop')).toBe('old\nstarted\n');
    expect(await sh('claudecluster run shop -- psql -Atc "table t"')).toBe('7\n8\n');
  });

  it('is saved, and a restore, an undo and a removal name it before they stop the service', async () => {
    await sh('claudecluster run shop -- touch uploads/new; claudecluster snapshots save shop');
    expect(await sh('. /root/shop.restore; restic ls latest --tag claudecluster --no-cache --no-lock')).toContain(
      'uploads/new',
    );
    const before = await invocationOf('shop');
    for (const command of ['snapshots restore shop', 'snapshots restore shop --undo', 'services remove shop'])
      expect(await refusal(`${command} --yes`)).toMatch(/uploads" is a mount/);
    expect(await invocationOf('shop')).toBe(before);
  });

  it('in replaced data is not emptied by discard', async () => {
    const replaced = (await sh(`echo ${state}/../.snapshots/shop/*/state/.claudecluster-data/uploads`)).trim();
    await sh(`mount --bind /mnt/volume/shop ${replaced}`);
    expect(await refusal('snapshots discard shop --yes')).toMatch(/uploads" is a mount/);
    await sh(`umount ${replaced}; claudecluster snapshots discard shop --yes`);
    expect(await sh('ls /mnt/volume/shop')).toBe('new\nold\nstarted\n');
  });

  it('of another user is named, and blocks no release', async () => {
    await sh('chown -R 0:0 /mnt/volume/shop');
    const command = deployment('shop', { ...fields, ...mustWrite });
    expect(await refusal(command)).toMatch(/uploads belongs to another user/);
    await sh(`chown -R --reference=${state} ${uploads}; claudecluster ${command}`);
  });

  it('stays as it is in a removal with --keep-data', async () => {
    expect(await sh('claudecluster services remove shop --keep-data --yes >&2; ls /mnt/volume/shop')).toContain('new');
  });

  it("on a database's directory ends the mapping of ids, and the service runs again", async () => {
    await deploy('wiki', fields);
    const database = `${stateOf('wiki')}/.claudecluster-postgres`;
    await sh(`systemctl stop claudecluster-postgres@wiki
      cp -a ${database} /mnt/volume/wiki; mount --bind /mnt/volume/wiki ${database}
      claudecluster run wiki -- psql -c 'create table t()'`);
    const isHealthy = async () => /"state": ?"healthy"/.test(await sh('claudecluster services show wiki --json'));
    await waitFor('the restart', isHealthy, { timeoutMs: 30_000, everyMs: 500 });
    await sh('claudecluster services remove wiki --yes; find /mnt/volume/wiki -name PG_VERSION | grep -q .');
  });
});

describe('data that root has changed', () => {
  const [state, uploads] = [stateOf('mall'), uploadsOf('mall')];
  const reports = (code: string): Promise<unknown> =>
    waitFor(code, async () => (await sh('claudecluster status --json || true')).includes(code), {
      timeoutMs: 30_000,
      everyMs: 500,
    });

  it("is named if the release cannot write root's files, but excuses no other failure", async () => {
    await deploy('mall');
    await sh(`rm ${uploads}/started; touch ${uploads}/started`);
    expect(await refusal(deployment('mall', { run: 'false', soak: '8s' }))).toContain('is blocked');
    const command = deployment('mall', mustWrite);
    const [, chown] = /belong to another user.*run (chown [^,]*)/s.exec(await refusal(command)) ?? [];
    await sh(`${chown}; claudecluster ${command}`);
  });

  it('is named by a run and a start that cannot write it', async () => {
    await sh(`claudecluster stop mall --yes; rm ${uploads}/started; touch ${uploads}/started`);
    expect(await refusal('run mall -- touch uploads/started')).toContain('chown -R');
    const output = await refusal('start mall --yes');
    const chown = `chown -R --reference=${state} ${state}/.claudecluster-data`;
    // The leader stops a service again whose start has failed.
    const isStopped = async () => /"state": ?"stopped"/.test(await sh('claudecluster services show mall --json'));
    await waitFor('the stop', isStopped, { timeoutMs: 30_000, everyMs: 500 });
    await sh(`${chown}; claudecluster start mall --yes`);
    expect(output.replace(/\s+/g, ' ')).toContain(chown);
  });

  it('is reported if it is swapped under the running service', async () => {
    await setUpSnapshots('mall');
    await sh(`cp -a ${state} ${state}.new; mv ${state} ${state}.old; mv ${state}.new ${state}`);
    await reports('service.data-replaced');
    expect(await refusal('snapshots save mall')).toContain('was replaced while it runs');
    await sh('claudecluster stop mall --yes');
  });

  it('is missing after an unmount under the running service, also if that writes on the mount point', async () => {
    await sh(`cp -a ${uploads} /mnt/volume/mall; mount --bind /mnt/volume/mall ${uploads}; claudecluster start mall --yes
      systemctl stop claudecluster; umount -l ${uploads}; touch ${uploads}/late; systemctl start claudecluster`);
    await reports('service.data-missing');
    expect(await refusal('snapshots save mall')).toContain('unmounted while the service ran');
    await sh('systemctl restart claudecluster-service@mall');
    expect(await refusal('start mall --yes')).toContain('unmounted while the service ran');
    await sh(
      `mount --bind /mnt/volume/mall ${uploads}; claudecluster start mall --yes; claudecluster snapshots save mall`,
    );
  });

  it('is missing on a blank disk, and not after a copy back under `systemctl stop`', async () => {
    await sh(`claudecluster stop mall --yes; umount ${uploads}; mount -t tmpfs blank ${uploads}`);
    expect(await refusal('start mall --yes')).toContain('a blank disk has replaced its volume');
    await sh(`umount ${uploads}; mount --bind /mnt/volume/mall ${uploads}; claudecluster start mall --yes
      systemctl stop claudecluster-service@mall; umount ${uploads}; rm ${uploads}/late; cp -a /mnt/volume/mall/. ${uploads}
      claudecluster run mall -- true; claudecluster start mall --yes; claudecluster services remove mall --yes`);
  });

  it('is named if it is an empty volume for a new PostgreSQL, and blocks no release', async () => {
    const database = `${stateOf('forum')}/.claudecluster-postgres`;
    await sh(`mkdir -p ${database}; mount -t tmpfs forum ${database}; mkdir ${database}/lost+found`);
    const command = deployment('forum', { database: 'postgres' });
    expect(await refusal(command)).toContain('on the empty mount');
    await sh(`umount ${database}; claudecluster ${command}; claudecluster services remove forum --yes`);
  });
});

describe('a link', () => {
  const [state, uploads] = [stateOf('blog'), uploadsOf('blog')];

  it('in the place of the state directory is named, and blocks no release', async () => {
    await deploy('blog');
    await setUpSnapshots('blog');
    await sh(`claudecluster snapshots save blog; claudecluster stop blog --yes
      mv ${state} /mnt/volume/state; ln -s /mnt/volume/state ${state}`);
    const command = deployment('blog');
    for (const one of ['start blog --yes', command, 'run blog -- true', 'snapshots save blog'])
      expect(await refusal(one), one).toContain('blog is a link');
    await sh(`rm ${state}; mv /mnt/volume/state ${state}; claudecluster ${command}`);
  });

  it('to a place where the service cannot write is named, and works with a drop-in', async () => {
    await sh(`mv ${uploads} /mnt/volume/blog; ln -s /mnt/volume/blog ${uploads}; chmod -R a+rwX /mnt/volume/blog`);
    const command = deployment('blog', mustWrite);
    expect(await refusal(command)).toMatch(/uploads" is a link to "\/mnt\/volume\/blog"/);
    const dropIns = '/etc/systemd/system/claudecluster-service@blog.service.d';
    await sh(`mkdir ${dropIns}; printf '[Service]\\nReadWritePaths=/mnt/volume/blog\\n' > ${dropIns}/volume.conf
      systemctl daemon-reload; claudecluster ${command}`);
  });

  it('is named by a save, and by a restore that would take it away', async () => {
    const before = await invocationOf('blog');
    for (const command of ['snapshots save blog', 'snapshots restore blog --yes'])
      expect(await refusal(command)).toMatch(/uploads" is a link/);
    expect(await invocationOf('blog')).toBe(before);
  });

  it('stops no deployment with a rehearsal and a snapshot, and keeps its files in a removal', async () => {
    await sh('touch /mnt/volume/blog/invoice');
    const output = await deploy('blog', { releaseCommand: 'test -e uploads/invoice', rehearse: true });
    expect(output).toContain('The snapshot lacks its files');
    expect(await sh('claudecluster snapshots restore blog --yes 2>&1')).toContain('Its files are not restored');
    await sh('claudecluster services remove blog --skip-snapshot --yes; test -e /mnt/volume/blog/invoice');
  });
});
