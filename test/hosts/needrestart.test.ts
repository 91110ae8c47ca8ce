/** The package's configuration for needrestart, with the real needrestart after a library was replaced. */
import { expect, it } from 'vitest';
import { property, useHosts } from './support/cluster.ts';

const { at } = useHosts(1, { also: ['needrestart'] });

it('needrestart lists the daemon after a libc upgrade, and restarts it only without our configuration', async () => {
  const host = at(0);
  const invocation = (): Promise<string> => property(host, 'claudecluster.service', 'InvocationID');
  const restartAll = (): Promise<string> => host.ok(['sh', '-c', 'needrestart -l -r a 2>&1']);
  const before = await invocation();
  await host.ok([
    'sh',
    '-c',
    'for file in /usr/lib/*/libm.so.6; do cp "$file" "$file.new" && mv "$file.new" "$file"; done',
  ]);

  expect(await restartAll()).toMatch(/restarts being deferred:.*claudecluster\.service/s);
  expect(await invocation()).toBe(before);

  await host.ok(['rm', '/etc/needrestart/conf.d/claudecluster.conf']);
  await restartAll();
  expect(await invocation()).not.toBe(before);
});
