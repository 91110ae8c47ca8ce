/** Snapshots under systemd, with an S3 server: their sandboxes, and faults. Each test continues from the one before. */
import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { type Bucket, startBucket } from '../support/s3.ts';
import { waitFor } from '../support/wait.ts';
import { initCluster, useHosts, waitUntilHealthy } from './support/cluster.ts';
import { offerPackages } from './support/debian-archive.ts';
import { withSsh } from './support/laptop.ts';
import { type App, change, dataOf, deployGood, expectCommitted, waitForAnswer } from './support/services.ts';

const dump = 'cd; { id -un; env; } > dumped; while [ -e hold ]; do touch held; sleep 0.1; done; rm -f held';
const manifest = { data: ['uploads'], writable: ['cache'], snapshots: { dump: ['sh', '-c', dump] } };
const first = `fs.mkdirSync('uploads/db', { recursive: true });
  new (await import('node:sqlite')).DatabaseSync('uploads/db/app').exec('create table if not exists orders (id)');`;
const states = '/var/lib/private/claudecluster-services';

describe('the snapshots of a service on an installed host', () => {
  const { at, fleet } = useHosts(1, { voters: 0, also: withSsh });
  let bucket: Bucket;
  let app: App;
  let outsideBefore: string;
  const sh = (script: string): Promise<string> => at(0).ok(['sh', '-ec', script]);
  const restic = (words: string): Promise<string> => sh(`. /root/shop.restore; restic ${words}`);
  const asService = (script: string): Promise<string> =>
    at(0).ok(['claudecluster', 'run', 'shop', '--', 'sh', '-ec', `cd; ${script}`]);
  const argv = (verb: string, ...more: string[]) => ['claudecluster', 'snapshots', verb, 'shop', '--yes', ...more];
  const succeeds = (verb: string, ...more: string[]): Promise<string> => at(0).ok(argv(verb, ...more));
  const fails = async (verb: string, ...more: string[]): Promise<string> => {
    const { code, stdout, stderr } = await at(0).run(argv(verb, ...more), { timeoutMs: 200_000 });
    expect(code, stdout + stderr).not.toBe(0);
    return stdout + stderr;
  };
  const ids = async (): Promise<string[]> =>
    JSON.parse(await succeeds('list', '--json')).snapshots.map(({ id }: { id: string }) => id);
  const until = <T>(what: string, condition: Parameters<typeof waitFor<T>>[1], everyMs = 10): Promise<T> =>
    waitFor(what, condition, { timeoutMs: 90_000, everyMs });
  const data = (file: string): string => dataOf(at(0), 'shop', file);
  const note = (): string => readFileSync(data('note'), 'utf8').trim();
  const locks = (): string[] => {
    const dir = join(bucket.dir, 'shop/locks');
    return existsSync(dir) ? readdirSync(dir).filter((name) => statSync(join(dir, name)).size > 0) : [];
  };
  const outside = (): Promise<string> => sh("find /srv/outside -printf '%p %U %m %s %C@\\n'");
  const cutPowerWhen = async (verb: string, isDue: () => boolean): Promise<void> => {
    const client = at(0).run(argv(verb));
    await until(`the moment of the power cut in ${verb}`, isDue);
    await at(0).cutPower();
    await client;
    await at(0).boot();
    await waitUntilHealthy(at(0), 1);
  };
  const holdSave = async (): Promise<{ ended: Promise<string> }> => {
    await sh(`rm -f ${states}/shop/held; touch ${states}/shop/hold`);
    const ended = at(0).run(argv('save'));
    await until('the dump command', () => existsSync(data('held')));
    return { ended: ended.then(({ stdout, stderr }) => stdout + stderr) };
  };
  async function expectNoLeftovers(): Promise<void> {
    const units = 'systemctl list-units --plain --no-legend';
    const script = `${units} --failed 'claudecluster*'; ${units} 'claudecluster-snapshot@*' 'claudecluster-step-*'
      find /run/systemd/system /run/claudecluster-secrets -name 'claudecluster-step-*' -o -name 'task-*'`;
    await expect.poll(() => sh(script), { timeout: 60_000, interval: 300 }).toBe('');
  }

  beforeAll(async () => {
    // A small disk that survives a power cut. Unlike the host's overlay, it has ID-mapped mounts.
    await at(0).cutPower();
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=500M,mode=0700', 'data', join(at(0).root, 'var/lib/private')]);
    await at(0).boot();
    await initCluster(at(0));
    bucket = await startBucket(fleet());
    app = await deployGood(at(0), { manifest, first });
    await sh('mkdir -m 777 /srv/outside; echo private > /srv/outside/file; chmod 600 /srv/outside/file');
    outsideBefore = await outside();
    await asService(`umask 077; echo saved > note; head -c 40M /dev/urandom > large
      ln -s /srv/outside to-directory; ln -s /srv/outside/file to-file`);
    // An operator's import may have modes that no sandbox can set.
    await sh(`cd ${states}/shop; mkdir -m 2775 imported; touch imported/file`);
    const flags = ['--repository', `${bucket.url}/shop`, '--restore-file', '/root/shop.restore', '--keys-from', '-'];
    const input = Object.entries(bucket.env).map(([name, value]) => `${name}=${value}\n`);
    await at(0).ok(argv('setup', '--every', 'off', ...flags), { input: input.join('') });
    await succeeds('save');
  });
  afterAll(() => bucket?.stop());

  it('show restic only this service, and the keys to nobody else', async () => {
    const saving = succeeds('save');
    const pid = await until('restic', async () => (await sh("pgrep -of 'restic.* backup --jso[n]'")).trim());
    const seen = await sh(`kill -STOP ${pid}; trap 'kill -CONT ${pid}' EXIT; . /root/shop.restore
      printf '%s\\n' "$RESTIC_PASSWORD" "$AWS_SECRET_ACCESS_KEY" > /root/keys
      echo $(ps -o user:20=,ni= ${pid}); cd /proc/${pid}/root; echo snapshot/* var/*
      find etc run -type f -size +0 ! -name hosts ! -name resolv.conf ! -name ca-certificates.crt ! -name os-release
      systemctl show --value -p IPAddressDeny 'claudecluster-step-*' | grep -o 169.254.0.0/16
      set +e; { ps -eww -o args; systemctl show 'claudecluster*'; journalctl --merge; } | grep -Ff /root/keys
      grep -rlsFf /root/keys -D skip /run/claudecluster* /run/systemd/system /var/lib/claudecluster /var/lib/private; true`);
    expect(seen.split('\n'), seen).toEqual([
      'ccr-shop 10',
      'snapshot/dumps snapshot/meta snapshot/release snapshot/state var/tmp',
      '169.254.0.0/16',
      '',
    ]);
    await saving;
    expect(readFileSync(data('dumped'), 'utf8')).toMatch(/^ccs-shop\n/);
    expect(await asService('env; cat dumped')).not.toMatch(/AWS_|RESTIC_/);
  });

  it('are closed to a CI file', async () => {
    await sh('umask 077; claudecluster operator create ci --role app-deployer --service shop > /root/ci.yaml');
    for (const verb of ['list', 'off', 'restore'])
      expect(await fails(verb, '--config', '/root/ci.yaml')).toContain('may not');
    const shown = await sh('claudecluster services --json --config /root/ci.yaml');
    expect(shown).not.toContain(bucket.env.AWS_SECRET_ACCESS_KEY);
  });

  it('are tested, restored and swapped back, with links as links', async () => {
    expect(await succeeds('test')).toContain('data verified');
    await asService('echo later > note');
    await succeeds('restore');
    expect(await asService('cat note; touch note new; readlink to-*')).toBe('saved\n/srv/outside\n/srv/outside/file\n');
    await succeeds('restore', '--undo');
    expect(await asService('cat note; touch note new')).toBe('later\n');
    await succeeds('discard');
    expect(await outside()).toBe(outsideBefore);
  });

  it.each(['state', 'state/.claudecluster-data/uploads/db'])('are refused if %s has become a link', async (path) => {
    const [real] = await ids();
    const [{ tags }] = JSON.parse(await restic(`snapshots --json ${real}`));
    const output = await restic(`restore ${real} --target /root/copy; cd /root/copy; rm -r ${path}
      ln -s /srv/outside ${path}; restic backup --tag '${tags.join()}' *; rm -r /root/copy`);
    const [, crafted = ''] = /snapshot (\w+) saved/.exec(output) ?? [];
    const refusal = await fails('restore', crafted).finally(() => restic(`forget ${crafted}`));
    expect(refusal).toMatch(/is not a directory|link/);
    expect([note(), await outside()]).toEqual(['later', outsideBefore]);
  });

  it('block no deployment, and continue without the daemon', async () => {
    const { ended } = await holdSave();
    expectCommitted(await change(at(0), 'restart', 'shop'));
    await sh(`systemctl stop claudecluster; rm ${states}/shop/hold`);
    await expectNoLeftovers();
    await sh('systemctl start claudecluster');
    expect(await ended).toContain('Saved snapshot');
  });

  it('leave nothing behind if their task is killed', async () => {
    const { ended } = await holdSave();
    await sh("systemctl kill --signal=KILL --kill-whom=main 'claudecluster-snapshot@shop:*'");
    expect(await ended).toContain('failed');
    await expectNoLeftovers();
    await sh(`rm ${states}/shop/hold`);
  });

  it('explain a wrong key, a wrong password, an unreachable bucket and a missing restic', async () => {
    const before = await ids();
    for (const [name, error] of [
      ['AWS_SECRET_ACCESS_KEY', 'does not accept the S3 keys'],
      ['RESTIC_PASSWORD', 'does not accept the password'],
    ]) {
      await sh(`umask 077; sed 's/${name}=.*/${name}=mistaken-value/' /root/shop.restore > /root/wrong.restore`);
      expect(await fails('setup', '--restore-file', '/root/wrong.restore')).toContain(error);
    }
    fleet().shut(at(0), bucket.port);
    expect(await fails('save').finally(() => fleet().heal(at(0)))).toContain('is unreachable');
    await sh('mv /usr/bin/restic /root');
    expect(await fails('save').finally(() => sh('mv /root/restic /usr/bin'))).toContain('claudecluster setup');
    expect(await ids()).toEqual(before);
  });

  it("lose nothing when the host's disk is full", async () => {
    await asService('echo later > note');
    await sh('cat /dev/zero > /var/lib/private/filler || true');
    const errors = [await fails('save'), await fails('test'), await fails('restore')];
    await sh('rm /var/lib/private/filler');
    for (const error of errors) expect(error).toMatch(/disk space|disk is full/);
    expect(note()).toBe('later');
  });

  it('count no save that a power cut has ended, and remove its stale lock', async () => {
    const before = await ids();
    await asService('echo saved > note; head -c 80M /dev/urandom > large');
    await cutPowerWhen('save', () => locks().length > 0);
    await expect.poll(() => succeeds('status'), { timeout: 60_000, interval: 1_000 }).toMatch(/rebooted/);
    expect([await ids(), locks().length]).toEqual([before, 1]);
    await succeeds('save');
    // Only pruning needs the lock, and only a scheduled snapshot prunes.
    const [{ cluster, nodeId }] = JSON.parse(await succeeds('list', '--json')).snapshots;
    const tags = `service=shop,cluster=${cluster},reason=manual,run=old,at=$(date -uIs -d '3 days ago')`;
    for (const kind of ['claudecluster', 'claudecluster-receipt'])
      await restic(`backup --host ${nodeId} --tag ${kind},${tags} /etc/passwd`);
    const old = (await ids()).at(-1) ?? '';
    expect(await succeeds('setup', '--keep-days', '0', '--at', '* * * * *')).toContain(old.slice(0, 8));
    const isPruned = (): boolean => !existsSync(join(bucket.dir, 'shop/snapshots', old));
    await waitFor('the pruning', isPruned, { timeoutMs: 150_000, everyMs: 300 });
    await succeeds('setup', '--at', '0 0 1 1 *');
    await expectNoLeftovers();
    expect([locks(), await ids()]).toEqual([[], expect.arrayContaining(before)]);
    await restic('check --read-data');
  });

  it.each([
    ['during the download', () => existsSync(data('../.snapshots/shop/work/copy/state'))],
    ['at the swap', () => note() !== 'newest'],
  ])('complete a restore after a power cut %s, and keep the replaced data', async (_, isDue) => {
    await succeeds('discard');
    await asService('echo newest > note');
    await cutPowerWhen('restore', isDue);
    const { restore } = JSON.parse(await succeeds('status', '--json'));
    expect(restore).toMatchObject({ phase: 'restored' });
    await waitForAnswer(at(0), app);
    expect([note(), await sh(`cat ${restore.replaced}/note`)]).toEqual(['saved', 'newest\n']);
  });

  it('can be in a directory, and explain its full disk', async () => {
    const into = (dir: string): string[] => ['--repository', dir, '--restore-file', `/root/${dir.length}.restore`];
    expect(await fails('setup', ...into('/opt/shop'))).toContain('/var/backups');
    await sh('mkdir /mnt/disk; mount -t tmpfs -o size=60M,mode=755 disk /mnt/disk');
    await asService('rm large');
    await succeeds('setup', ...into('/mnt/disk/shop'));
    await succeeds('save');
    await asService('head -c 80M /dev/urandom > large');
    expect(await fails('save')).toContain('disk is full');
    expect(await succeeds('test')).toContain('data verified');
  });

  it("are copied to a new service by the repository's own user", async () => {
    await asService('rm large; umask 077; echo copied > uploads-note');
    const owner = await sh('stat -c %u /mnt/disk/shop/config');
    await sh('claudecluster snapshots restore store --copy-of shop --yes');
    expect(await sh('stat -c %u /mnt/disk/shop/config')).toBe(owner);
    await sh(`mkdir /root/store; cd /root/store; printf 'name: store\\nrun: sleep infinity\\nsoak: 1s\\n' > claudecluster.yaml
      echo store > README; claudecluster deploy --yes`);
    expect(await sh("claudecluster run store -- sh -ec 'cd; touch uploads-note; cat uploads-note'")).toBe('copied\n');
    await sh('claudecluster services remove store --yes');
  });

  it('end with one after the stop when a service is removed', async () => {
    await offerPackages(at(0), ['postgresql']);
    await sh(
      'apt-get update -qq; apt-get install -qq -y --no-install-recommends postgresql; systemctl stop postgresql',
    );
    await sh(`mkdir /root/blog; cd /root/blog; echo blog > README
      printf '%s\\n' 'name: blog' 'run: sleep infinity' 'soak: 1s' 'data: [posts]' 'database: postgres' \\
        'snapshots: {dump: touch posts/dumped}' > claudecluster.yaml
      claudecluster deploy --yes
      claudecluster snapshots setup blog --repository /srv/blog --restore-file /root/blog.restore
      claudecluster run blog -- psql -c 'create table posts as select 7'`);
    expect(await sh('claudecluster services remove blog --yes')).toContain('Saved after the stop');
    expect(await sh(`pgrep -x postgres || find ${states}/blog -name dumped`)).toBe('');
    await sh('claudecluster snapshots restore blog --from /root/blog.restore --yes');
    expect(await sh(`claudecluster run blog -- sh -ec 'ls posts/; psql -Atc "table posts"'`)).toBe('dumped\n7\n');
    await sh('claudecluster services remove blog --skip-snapshot --yes');
  });

  it('explain that the disk of their directory is missing', async () => {
    await sh('umount /mnt/disk');
    expect(await fails('save')).toContain('mount its disk');
    expect(await sh('ls /mnt/disk')).toBe('');
  });

  it('leave no failed unit, and a purge keeps the replaced data', async () => {
    await expectNoLeftovers();
    const purge = 'systemctl stop claudecluster claudecluster-service@shop; apt-get purge -qq -y claudecluster';
    expect(await sh(purge)).toContain(`have replaced in ${states}/.snapshots/shop`);
    expect(await sh(`cat ${states}/.snapshots/shop/*/state/note`)).toBe('newest\n');
  });
});
