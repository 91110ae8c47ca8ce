/** WireMock's jar, from its makers' npm package, with the manifest that `deploy` proposes. */
import { expect, it } from 'vitest';
import { useHosts } from '../hosts/support/cluster.ts';
import { debianProject, npmProject } from './support/project.ts';

const { at } = useHosts(1, { also: ['default-jre-headless', 'haproxy'] });

it('a directory with one jar serves HTTPS with the proposed manifest, takes a change and rolls back', async () => {
  const download = await npmProject(`tar -xzf "$(npm pack --silent wiremock@3.13.2)" --strip-components=2 package/build
    rm *.tgz`);
  const project = await debianProject(at(0), `cp ${download.dirOnHost}/*.jar .`);
  const get = (path: string): Promise<string> =>
    project.sh(`curl -sSk --resolve mock.test:443:127.0.0.1 https://mock.test${path}`);

  expect(await project.sh('claudecluster deploy --yes --domain mock.test')).toContain(
    'packages: [default-jre-headless]',
  );
  expect(await get('/__admin/health')).toContain('healthy');

  project.write('__files/greeting.txt', 'second version');
  await project.sh('claudecluster deploy --yes');
  expect(await get('/greeting.txt')).toBe('second version');

  await project.sh('claudecluster rollback project --yes');
  expect(await get('/__admin/health')).toContain('healthy');
  expect(await get('/greeting.txt')).not.toBe('second version');
});
