/** A visitor who reaches Node-RED's editor can run any code, so its proposed manifest must not publish it. */
import { rm } from 'node:fs/promises';
import { expect, it, onTestFinished } from 'vitest';
import { proposeManifest } from '../../src/project/proposals/propose.ts';
import { useHosts } from '../hosts/support/cluster.ts';
import { fetchFrom, localSite, proxyPackages } from '../hosts/support/domains.ts';
import { patience } from '../support/patience.ts';
import { npmProject, typeIn } from './support/project.ts';

const { at } = useHosts(1, { also: proxyPackages, privateNetworks: true });
const login = 'ann:only-a-test';
const patiently = { timeout: 60_000 * patience, interval: 500 };

it('the editor of Node-RED listens on loopback without a domain, and asks for a password with one', async () => {
  const host = at(0);
  const project = await npmProject('npm init --yes && npm install --save-exact node-red@5.0.7');
  onTestFinished(() => rm(project.dir, { recursive: true, force: true }));
  await project.sh('npm pkg set name=flows');
  const cli = (line: string, exitCode = 0): Promise<string> =>
    typeIn(host, project, ['claudecluster', ...line.split(' ')], exitCode);
  // The host can neither write to the project nor fetch its dependencies, so the proposals have no build.
  const saveProposal = (domain: string[]): void =>
    project.write(
      'claudecluster.yaml',
      proposeManifest(project.dir, { domain, build: { isUnattended: true } })?.text ?? '',
    );
  const listeners = (): Promise<string> => host.ok(['ss', '-Hltn', 'sport = :1880']);

  saveProposal([]);
  await cli('deploy --yes');
  expect((await listeners()).match(/\S+:1880/g)).toEqual(['127.0.0.1:1880']);

  saveProposal(['flows.test']);
  expect(await cli('deploy --yes', 3)).toContain('claudecluster secrets set flows ACCESS_PASSWORD');
  await host.ok(['claudecluster', 'secrets', 'set', 'flows', 'ACCESS_PASSWORD', '--yes'], { input: login });
  await cli('deploy --yes');

  const site = await localSite(host, 'flows.test');
  const statusOf = (...flags: string[]): Promise<string> =>
    fetchFrom(host, site, '/flows', '-o', '/dev/null', '-w', '%{http_code}', ...flags);
  await expect.poll(() => statusOf('-u', login), patiently).toBe('200');
  expect([await statusOf(), await listeners()]).toEqual(['401', '']);

  project.write('CHANGES', 'a change\n');
  expect(await cli('deploy --yes')).toMatch(/flows restarts in place.*It is watched until/s);
}, 900_000);
