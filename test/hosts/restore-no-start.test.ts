/** `snapshots restore --no-start` on an installed host, with its own PostgreSQL and Debian's MariaDB outside. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { initCluster, useHosts, waitUntilHealthy } from './support/cluster.ts';
import { offerPackages } from './support/debian-archive.ts';
import { withSsh } from './support/laptop.ts';

const login = '-h 127.0.0.1 -u blog blog';
const manifest = {
  name: 'blog',
  soak: '1s',
  processes: { worker: ['sh', '-c', 'cat edition >> files/starts; exec sleep infinity'] },
  data: ['files'],
  database: 'postgres',
  packages: ['mariadb-server'],
  snapshots: { dump: ['sh', '-c', `mariadb-dump ${login} > files/blog.sql`] },
};

describe('a restore without a start on an installed host', () => {
  const { at } = useHosts(1, { voters: 0, also: withSsh });
  const sh = (script: string): Promise<string> => at(0).ok(['sh', '-ec', script], { timeoutMs: 600_000 });
  const inBlog = (script: string): Promise<string> =>
    at(0).ok(['claudecluster', 'run', 'blog', '--', 'sh', '-ec', script]);
  /** The release of `run`, the worker's starts, and the rows of PostgreSQL. */
  const state = async (): Promise<string> =>
    (await inBlog('echo $(cat edition) / $(cat files/starts) / $(psql -Atc "table visits")')).trim();
  const deploy = (edition: string): Promise<string> =>
    sh(`cd /root/blog; echo ${edition} > edition; claudecluster deploy --yes`);

  it("lets `run` use the snapshot's release in place", { timeout: 900_000 }, async () => {
    await initCluster(at(0));
    await offerPackages(at(0), ['postgresql', 'mariadb-server']);
    await sh(`apt-get update -qq; apt-get install -qq -y --no-install-recommends postgresql mariadb-server
      systemctl disable --now postgresql; systemctl start mariadb; mkdir /root/blog
      mariadb -e "create database blog; grant all on blog.* to blog@'127.0.0.1' identified by 'swordfish'"
      mariadb blog -e "create table posts as select 'hello' as title"
      printf swordfish | claudecluster secrets set blog MYSQL_PWD --yes`);
    writeFileSync(join(at(0).root, 'root/blog/claudecluster.yaml'), JSON.stringify(manifest));
    await deploy('first');
    await inBlog('rm files/starts; touch files/starts; psql -c "create table visits as select 7"');
    const setup = await sh(
      'claudecluster snapshots setup blog --repository /srv/blog --restore-file /root/blog.restore',
    );
    const tested = await sh('claudecluster snapshots save blog; claudecluster snapshots test blog');
    await deploy('second');
    const restored = await sh('claudecluster snapshots restore blog --no-start --yes');
    for (const output of [setup, tested, restored])
      expect.soft(output).toMatch(/its PostgreSQL.*\(package mariadb-server, variable MYSQL_PWD\)/s);
    expect(await state()).toBe('first / / 7');
    await sh('claudecluster start blog --yes');
    expect(await state()).toBe('first / first / 7');
  });

  it('lets `run` load the dump of a new service, also after a power cut', { timeout: 900_000 }, async () => {
    await sh(`claudecluster services remove blog --skip-snapshot --yes; mariadb blog -e 'drop table posts'
      claudecluster snapshots restore blog --from /root/blog.restore --no-start --yes
      claudecluster snapshots resume blog`);
    await at(0).cutPower();
    await at(0).boot();
    await waitUntilHealthy(at(0), 1);
    await sh('systemctl start mariadb');
    expect(await inBlog(`mariadb ${login} < files/blog.sql; mariadb ${login} -Ne 'select * from posts'`)).toBe(
      'hello\n',
    );
    expect(await state()).toBe('first / / 7');
    await sh('claudecluster start blog --yes');
    expect(await state()).toBe('first / first / 7');
  });
});
