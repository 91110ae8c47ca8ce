/**
 * The server and the laptop's saved cluster are lost while an application is being written to. Its user has only the
 * restore file, a bucket and a bare host.
 */
import { cpSync, existsSync, mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { offerPackages } from '../hosts/support/debian-archive.ts';
import type { Host } from '../hosts/support/host.ts';
import { startWithLaptop } from '../hosts/support/laptop.ts';
import { djangoWheels, startMirror } from '../hosts/support/mirror.ts';
import { patience } from '../support/patience.ts';
import { startBucket } from '../support/s3.ts';
import { waitFor } from '../support/wait.ts';
import { djangoShop } from './support/django.ts';
import { createAnn, writeGitea } from './support/gitea.ts';

const limits = { timeout: 900_000 * patience };

interface Application {
  name: string;
  domain: string;
  /** curl's arguments to store $title, and to read all titles as JSON. */
  write: string;
  read: string;
}

async function startSite({ name, domain, write, read }: Application, debians: string[], privateNetworks = false) {
  const { fleet, laptop } = await startWithLaptop(2, { debians, privateNetworks });
  onTestFinished(fleet.stop);
  const bucket = await startBucket(fleet);
  onTestFinished(bucket.stop);
  const [old, fresh] = fleet.hosts as [Host, Host];
  const home = (path: string): string => join(laptop.home, path);
  let server = old;
  const curl = (): string => `curl -fsS -m 60 --cacert ~/ca.pem --resolve ${domain}:443:${server.address}`;
  const type = async (line: string, env = {}, exitCode = 0): Promise<string> => {
    const { code, stdout } = await laptop.run(['sh', '-ec', `exec 2>&1; ${line}`], { env, timeoutMs: 600_000 });
    console.log(`$ ${line}\n${stdout.slice(-4_000)}`);
    expect(code, stdout).toBe(exitCode);
    expect(stdout).not.toContain(bucket.env.AWS_SECRET_ACCESS_KEY);
    return stdout;
  };
  const trust = (): Promise<string> => type('claudecluster domains export-ca > ca.pem');
  const titles = async (): Promise<string[]> =>
    (await type(`${curl()} ${read} | grep -o '"title": *"[^"]*' | cut -d '"' -f 4 | xargs`)).trim().split(' ');

  /** Returns the titles that were acknowledged before the snapshot began. No write may fail meanwhile. */
  async function saveUnderWrites(round: string): Promise<string[]> {
    const writes = type(`for number in $(seq 1000); do [ ! -e ${round}.done ] || break; title=${round}-$number
      ${curl()} -o /dev/null ${write}; echo $title >> ${round}; sleep 0.05; done`);
    writes.catch(() => {});
    const acknowledged = () => (existsSync(home(round)) ? readFileSync(home(round), 'utf8').trim().split('\n') : []);
    try {
      await waitFor('20 writes', () => acknowledged().length >= 20, { timeoutMs: 120_000 });
      const before = acknowledged();
      await type(`claudecluster snapshots save ${name}`);
      expect(acknowledged().length).toBeGreaterThan(before.length);
      return before;
    } finally {
      writeFileSync(home(`${round}.done`), '');
      await writes;
    }
  }

  /** With `rebuild`, the saved release does not fit the new server, and that command follows the restore. */
  async function loseAndRestore(rebuild?: string): Promise<void> {
    const repository = `--repository ${bucket.url}/${name} --restore-file ~/${name}.restore`;
    await type(`claudecluster snapshots setup ${name} ${repository} --yes`, bucket.env);
    expect(statSync(home(`${name}.restore`)).mode & 0o777).toBe(0o600);
    const first = await saveUnderWrites('first');

    await old.cutPower();
    rmSync(home('.config/claudecluster'), { recursive: true });
    server = fresh;
    await type('claudecluster setup root@host2 --name new --yes');
    const restore = `claudecluster snapshots restore ${name} --from ~/${name}.restore --yes`;
    expect((await type(restore, {}, rebuild ? 5 : 0)).includes('deploy --rebuild')).toBe(rebuild !== undefined);
    if (rebuild) await type(rebuild);
    await trust();
    expect(await titles()).toEqual(expect.arrayContaining(first));

    const second = await saveUnderWrites('second');
    await type(`title=too-late; ${curl()} -o /dev/null ${write}`);
    await type(`claudecluster snapshots list ${name}; claudecluster snapshots restore ${name} --yes`);
    const restored = await titles();
    expect(restored).toEqual(expect.arrayContaining([...first, ...second]));
    expect(restored).not.toContain('too-late');
    await type(`claudecluster snapshots test ${name}; claudecluster services`);
    expect(await fresh.ok(['systemctl', '--failed', '--no-legend', 'list-units', 'claudecluster*'])).toBe('');
  }

  return { fleet, laptop, old, fresh, home, type, curl, trust, loseAndRestore };
}

it('Gitea returns on Debian 13 with every write that Debian 12 had acknowledged', limits, async () => {
  const api = '-u ann:only-a-test https://git.test/api/v1';
  const issues = `${api}/repos/ann/notes/issues`;
  const write = `${issues} --json "{\\"title\\":\\"$title\\"}"`;
  const read = `${issues}'?limit=50&page=[1-20]'`;
  const site = await startSite({ name: 'git', domain: 'git.test', write, read }, ['12', '13']);
  const { type, curl } = site;
  writeGitea(site.home('git'));
  await site.laptop.own();
  await type(`cd git; claudecluster setup root@host1 --yes; claudecluster deploy --yes --version 1.0.0; ${createAnn}`);
  await site.trust();
  await type(`${curl()} -o /dev/null ${api}/user/repos --json '{"name":"notes","auto_init":true}'; rm -r git`);

  await site.loseAndRestore();
  expect(await type(`${curl()} https://git.test/ann/notes/raw/branch/main/README.md`)).toContain('# notes');
});

const miniflux = `name: feeds
run: miniflux
packages: [miniflux]
database: postgres
releaseCommand: miniflux -migrate
domain: feeds.test
health: /healthcheck
soak: 2s
env: {CREATE_ADMIN: 1, ADMIN_USERNAME: ann, ADMIN_PASSWORD: only-a-test}
`;

it("Debian's Miniflux runs unchanged, and returns with every acknowledged write", limits, async () => {
  const read = '-u ann:only-a-test https://feeds.test/v1/categories';
  const write = `${read} --json "{\\"title\\":\\"$title\\"}"`;
  const site = await startSite({ name: 'feeds', domain: 'feeds.test', write, read }, ['13', '13'], true);
  for (const host of site.fleet.hosts) await offerPackages(host, ['postgresql', 'miniflux'], '13');
  mkdirSync(site.home('feeds'));
  writeFileSync(site.home('feeds/claudecluster.yaml'), miniflux);
  await site.laptop.own();
  await site.type(
    'cd feeds; claudecluster setup root@host1 --yes; claudecluster deploy --yes --version 1.0.0; rm -r ~/feeds',
  );
  await site.trust();

  await site.loseAndRestore();
  // The copy has no network, so it can only have reached its own database.
  expect(await site.type('claudecluster snapshots test feeds --json')).toMatch(/"started": ?true/);
});

it.each(['13', '12'])('Django and its PostgreSQL return on Debian 13 from Debian %s', limits, async (debian) => {
  const [write, read] = ['-d title=$title https://shop.test/add/', 'https://shop.test/notes/'];
  const debians = [debian, '13'];
  const site = await startSite({ name: 'shop', domain: 'shop.test', write, read }, debians);
  const { fleet, type } = site;
  for (const [at, host] of fleet.hosts.entries()) {
    await offerPackages(host, ['postgresql', 'python3-venv'], debians[at]);
    const mirror = await startMirror({ fleet, node: [], wheels: djangoWheels, debian: debians[at] as string });
    onTestFinished(mirror.stop);
    await mirror.configure(host);
  }
  const project = await djangoShop(site.old);
  cpSync(project.dir, site.home('shop'), { recursive: true });
  await site.laptop.own();
  await type(`cd shop; claudecluster setup root@host1 --yes; claudecluster secrets set shop --from .env --yes; rm .env
    claudecluster deploy --yes --version 1.0.0`);
  await site.trust();

  await site.loseAndRestore(
    debian === '12' ? 'cd shop; claudecluster deploy --rebuild --yes --version 1.0.1' : undefined,
  );
  expect((await site.fresh.run(['pgrep', '--uid', 'postgres'])).stdout).toBe('');

  await type('cd shop; echo 2 > CHANGES; claudecluster deploy --yes --version 2.0.0; claudecluster rollback --yes');
  expect(await type('claudecluster snapshots list shop')).toContain('migration');
});
