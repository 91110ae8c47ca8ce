/** WireMock's jar, from its makers' npm package, with the manifest that `deploy` proposes. */
import { expect, it } from 'vitest';
import { useHosts } from '../hosts/support/cluster.ts';
import { npmProject, typeIn } from './support/project.ts';

const { at } = useHosts(1, { also: ['default-jre-headless', 'haproxy'] });

it('a directory with one jar serves HTTPS with the proposed manifest, takes a change and rolls back', async () => {
  const project = await npmProject(`tar -xzf "$(npm pack --silent wiremock@3.13.2)" --strip-components=2 package/build
    rm *.tgz`);
  const type = (line: string): Promise<string> => typeIn(at(0), project, ['sh', '-c', line]);
  const get = (path: string): Promise<string> =>
    type(`curl -sSk --resolve mock.test:443:127.0.0.1 https://mock.test${path}`);

  expect(await type('claudecluster deploy --yes --domain mock.test')).toContain('packages: [default-jre-headless]');
  expect(await get('/__admin/health')).toContain('healthy');

  project.write('__files/greeting.txt', 'second version');
  await type('claudecluster deploy --yes');
  expect(await get('/greeting.txt')).toBe('second version');

  await type(`claudecluster rollback ${/^name: (.*)/.exec(project.read('claudecluster.yaml'))?.[1]} --yes`);
  expect(await get('/__admin/health')).toContain('healthy');
  expect(await get('/greeting.txt')).not.toBe('second version');
});
