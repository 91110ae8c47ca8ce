/** nginx on port 80 in front of PHP-FPM on port 9000, as production and staging on one host. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, it } from 'vitest';
import { initCluster, useHosts, waitUntilHealthy } from '../hosts/support/cluster.ts';
import { expectNoFailure, fetchFrom, localSite, type Site, waitForSite } from '../hosts/support/domains.ts';
import { echoPage, networkPackages, writeStackApp, writeStackArchive } from '../hosts/support/network-images.ts';
import { change, deploy, expectCommitted, type Result } from '../hosts/support/services.ts';
import { tempDir } from '../support/temp.ts';

const archives = tempDir('stacks');
const pages = { '1': echoPage('1'), '2': echoPage('2'), '3': '<?php undefined_function();' };
type Version = keyof typeof pages;
const names = ['blog', 'staging'] as const;
const patiently = { timeout: 90_000, interval: 500 };

beforeAll(async () => {
  for (const [version, page] of Object.entries(pages)) await writeStackArchive(join(archives, version), page);
}, 900_000);

describe.each(['13', '12'])('on Debian %s', (debian) => {
  const { at, fleet } = useHosts(1, {
    voters: 0,
    also: networkPackages,
    debians: [debian],
    plainDisk: true,
    privateNetworks: true,
  });
  const sites = {} as Record<(typeof names)[number], Site>;

  const release = (name: string, version: Version): Promise<Result> => {
    const fields = { domain: `${name}.test`, health: '/', soak: '3s', ready: '15s' };
    return deploy(at(0), writeStackApp(at(0), join(archives, version), name, version, fields));
  };

  /** Returns who has answered the visitors of each service. */
  async function whileVisited(work: () => Promise<void>): Promise<string[][]> {
    const visit = (tls: Site, during: () => Promise<unknown>) =>
      expectNoFailure(fleet(), { hosts: [at(0)], tls, perSecond: 20, atLeast: 40 }, during);
    let ofStaging: string[] = [];
    const { answers } = await visit(sites.blog, async () => {
      ofStaging = Object.keys((await visit(sites.staging, work)).answers);
    });
    return [Object.keys(answers).sort(), ofStaging];
  }

  beforeAll(async () => {
    await initCluster(at(0));
    await waitUntilHealthy(at(0), 1);
    for (const name of names) {
      expectCommitted(await release(name, '1'));
      sites[name] = await localSite(at(0), `${name}.test`);
      await waitForSite(at(0), sites[name], { name, version: '1', dir: '' });
    }
  }, 600_000);

  it('a good release starts beside the old one, and no request fails or reaches the other service', async () => {
    const answers = await whileVisited(async () => expectCommitted(await release('blog', '2')));
    expect(answers).toEqual([['blog 1', 'blog 2'], ['staging 1']]);
    expect(await at(0).ok(['journalctl', '--merge', '-o', 'cat'])).not.toContain('Address already in use');
  });

  it('a release with a PHP error fails its trial, and gets no request', async () => {
    const answers = await whileVisited(async () => {
      const { code, text } = await release('blog', '3');
      expect([code, text]).toEqual([4, expect.stringContaining('500')]);
    });
    expect(answers).toEqual([['blog 2'], ['staging 1']]);
  });

  it('a rollback fails no request', async () => {
    const answers = await whileVisited(async () => expectCommitted(await change(at(0), 'rollback', 'blog')));
    expect(answers).toEqual([['blog 1', 'blog 2'], ['staging 1']]);
  });

  it("nginx's redirect leads to the visitor's origin", async () => {
    const location = await fetchFrom(at(0), sites.blog, '/help', '-o', '/dev/null', '-w', '%{redirect_url}');
    expect(location).toBe('https://blog.test/help/');
  });

  it('20 MB arrive unchanged in both directions', async () => {
    const body = Array.from({ length: 100_000 }, (_, line) => String(line).padStart(9, '.')).join('\n');
    writeFileSync(join(at(0).root, 'root/body'), body);
    writeFileSync(join(at(0).root, 'root/ca.pem'), sites.blog.ca);
    const route = ['--cacert', '/root/ca.pem', '--resolve', 'blog.test:443:127.0.0.1', 'https://blog.test/0'];
    const post = () => at(0).ok(['curl', '-fsS', '--data-binary', '@/root/body', '--limit-rate', '2M', ...route]);
    const answers = await Promise.all(Array.from({ length: 20 }, post));
    expect(answers.filter((answer) => answer !== `blog 1\n${body}`).map(({ length }) => length)).toEqual([]);
  });

  it('both services return after a reboot', async () => {
    await at(0).reboot();
    for (const name of names) await expect.poll(() => fetchFrom(at(0), sites[name]), patiently).toBe(`${name} 1`);
  });
});
