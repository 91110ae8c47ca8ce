/** The package for arm64, on an emulated processor. */
import { expect, it } from 'vitest';
import { failedUnits } from './support/observe.ts';
import { useGuest } from './support/user.ts';

const { guest, type, deploy, get } = useGuest('arm64');

it('setup installs a bare arm64 server', async () => {
  expect(await type(['setup', 'root@server', '--yes'])).toContain('(trixie), arm64');
});

it('an arm64 server builds an application and serves it over HTTPS', async () => {
  expect(await deploy('1.0.0', { build: 'echo "built on $(uname -m)"' })).toContain('built on aarch64');
  expect(await get('/')).toBe('1.0.0');
  expect(await failedUnits(guest())).toBe('');
});
