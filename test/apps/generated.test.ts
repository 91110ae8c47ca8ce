/** Deploys projects fresh from their generators to one host, with the manifests that `deploy` proposes. */
import { execFile } from 'node:child_process';
import { appendFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { initCluster, joinCluster, useHosts, waitUntilHealthy } from '../hosts/support/cluster.ts';
import { fetchFrom, localSite } from '../hosts/support/domains.ts';
import type { Host } from '../hosts/support/host.ts';
import { withSsh } from '../hosts/support/laptop.ts';
import { type Mirror, startMirror } from '../hosts/support/mirror.ts';
import { listServices } from '../hosts/support/services.ts';
import { isShortRun, longer } from '../support/longer.ts';
import { patience } from '../support/patience.ts';
import { type Generated, generatedProjects, nextJs, scriptOf, type Visit } from './support/generators.ts';
import { generateOnce, type Project, projectOn, typeIn } from './support/project.ts';

// The journey's tree has git and HAProxy, so CI makes no further one.
const { at, fleet } = useHosts(isShortRun ? 1 : 2, { voters: 0, also: withSsh });
const pathsInPackage = 'data: [storage]\nwritable: [tmp]\nreleaseCommand: touch storage/a\n';
const deployed: Generated[] = [];
let mirror: Mirror;
let token: string;

beforeAll(async () => {
  mirror = await startMirror({ fleet: fleet() });
  await mirror.configure(at(0));
  token = await initCluster(at(0));
  await waitUntilHealthy(at(0), 1);
});

afterAll(() => mirror?.stop());

for (const generated of isShortRun ? [nextJs] : generatedProjects) {
  const { title, name, manager, packageDir = '.', addsData } = generated;

  describe(title, () => {
    let project: Project;
    let visit: Visit;
    let firstCommit: string;

    beforeAll(async () => {
      const dir = await generateOnce(scriptOf(generated));
      for (const part of ['.tools', name]) await mirror.addProject(join(dir, part));
      project = projectOn(at(0), `/root/${name}`);
      await promisify(execFile)('cp', ['-a', join(dir, name), project.dir]);
      mirror.takeRequests();
    });

    const claudecluster = (...words: string[]): Promise<string> =>
      typeIn(at(0), projectOn(at(0), join(project.dirOnHost, packageDir)), ['claudecluster', ...words]);

    async function expectFirstRelease(): Promise<void> {
      await generated.expectServing(visit);
      expect(await visit('/about')).not.toContain('production at');
      const variables = await claudecluster('run', '--', 'printenv', 'NODE_ENV', 'CLAUDECLUSTER_COMMIT');
      expect.soft(variables).toContain(`production\n${firstCommit}\n`);
    }

    it('is served over HTTPS with the proposed manifest', async () => {
      firstCommit = await commit(project);
      await claudecluster('deploy', '--domain', `${name}.test`, '--yes');
      deployed.push(generated);
      visit = await visitorOf(at(0), name);
      const downloads = mirror.takeDownloads().join('\n');
      if (manager !== undefined) expect(downloads).toContain(`-${manager.split('@').at(-1)}.tgz`);
      await expectFirstRelease();
    });

    it('serves its next commit, and installs nothing again', async () => {
      expect(deployed).toContain(generated);
      await generated.change(project);
      if (addsData) appendFileSync(join(project.dir, packageDir, 'claudecluster.yaml'), pathsInPackage);
      const nextCommit = await commit(project);
      const output = await claudecluster('deploy', '--yes');
      expect.soft(output).toContain('reusing the result of `install`');
      expect.soft(await visit('/about')).toContain(`production at ${nextCommit}`);
      await generated.expectServing(visit);
      await generated.expectChanged?.(visit);
      expect(mirror.takeDownloads()).toEqual([]);
    });

    if (addsData)
      it("has the manifest's paths relative to the package", async () => {
        const output = await claudecluster('run', '--', 'sh', '-ec', 'touch storage/b tmp/b; pwd; ls storage/');
        expect(output).toContain(`/${packageDir}\na\nb\n`);
      });

    it('serves its first commit after `rollback`, and has logged no refused write', async () => {
      expect(deployed).toContain(generated);
      mirror.takeRequests();
      await claudecluster('rollback', name, '--yes');
      await expectFirstRelease();
      expect(mirror.takeRequests()).toEqual([]);
      expect(await claudecluster('logs', '--lines', '10000')).not.toMatch(/EROFS|EACCES|EPERM/);
    });
  });
}

longer('a new host without access to a registry serves every generated project that has no data', async () => {
  expect(await joinCluster(at(1), at(0), token)).toMatchObject({ code: 0 });
  for (const { name, expectServing } of deployed.filter(({ addsData }) => !addsData)) {
    const states = async () =>
      (await listServices(at(0))).find((service) => service.name === name)?.nodes.map(({ state }) => state);
    await expect.poll(states, { timeout: 300_000 * patience, interval: 5_000 }).toEqual(['healthy', 'healthy']);
    await expectServing(await visitorOf(at(1), name));
  }
});

/** Commits all files, and returns the commit. `npm init` writes no .gitignore. */
async function commit(project: Project): Promise<string> {
  const output = await project.sh(`
    git init --quiet
    echo node_modules > .git/info/exclude
    git add --all
    git -c user.name=Ann -c user.email=ann@example.com commit --quiet --allow-empty --message Work
    git rev-parse HEAD`);
  return output.trim();
}

async function visitorOf(host: Host, name: string): Promise<Visit> {
  const site = await localSite(at(0), `${name}.test`);
  return (path, ...flags) => fetchFrom(host, site, path, '--include', ...flags);
}
