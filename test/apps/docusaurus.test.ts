/** Deploys a site fresh from Docusaurus's generator, whose `start` is a server for development. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { initCluster, useHosts, waitUntilHealthy } from '../hosts/support/cluster.ts';
import { fetchFrom, localSite } from '../hosts/support/domains.ts';
import { withSsh } from '../hosts/support/laptop.ts';
import { type Mirror, startMirror } from '../hosts/support/mirror.ts';
import { generateOnce, type Project, projectOn, typeIn } from './support/project.ts';

const generate = 'npx --yes create-docusaurus@3.10.2 docs classic --javascript --package-manager npm';
const { at, fleet } = useHosts(1, { voters: 0, also: withSsh });
const [ok, missing] = [/^HTTP\S+ 200/, /^HTTP\S+ 404/];
let mirror: Mirror;
let project: Project;
let firstScript: string;

beforeAll(async () => {
  const dir = join(await generateOnce(generate), 'docs');
  mirror = await startMirror({ fleet: fleet() });
  await mirror.configure(at(0));
  await mirror.addProject(dir);
  await initCluster(at(0));
  await waitUntilHealthy(at(0), 1);
  project = projectOn(at(0), '/root/docs');
  await promisify(execFile)('rsync', ['-a', '--exclude=/node_modules', `${dir}/`, project.dir]);
});

afterAll(() => mirror?.stop());

const claudecluster = (...words: string[]): Promise<string> => typeIn(at(0), project, ['claudecluster', ...words]);
const visit = async (path: string): Promise<string> =>
  fetchFrom(at(0), await localSite(at(0), 'docs.test'), path, '--include');

it('a generated Docusaurus site is served over HTTPS with the proposed manifest', async () => {
  await claudecluster('deploy', '--domain', 'docs.test', '--yes');
  expect(project.read('claudecluster.yaml')).not.toContain('run:');
  firstScript = /\/assets\/js\/main\.\w+\.js/.exec(await visit('/'))?.[0] ?? '/no-script';
  expect(await visit(firstScript)).toMatch(ok);
  expect(await visit(join('/docs', 'intro/'))).toContain('Tutorial Intro');
  expect(await visit('/package.json')).toMatch(missing);
});

it('a changed Docusaurus site has its new page, lacks its deleted page, and keeps the script of open tabs', async () => {
  project.write('src/pages/about.md', '# About our team');
  await project.sh('rm src/pages/markdown-page.md*');
  expect(await claudecluster('deploy', '--yes')).toContain('reusing the result of `install`');
  expect(await visit('/about/')).toContain('About our team');
  expect(await visit('/markdown-page/')).toMatch(missing);
  expect(await visit('/')).not.toContain(firstScript);
  expect(await visit(firstScript)).toMatch(ok);
});

it('a Docusaurus site has its first pages again after `rollback`', async () => {
  await claudecluster('rollback', 'docs', '--yes');
  expect(await visit('/about/')).toMatch(missing);
  expect(await visit('/markdown-page/')).toMatch(ok);
});
