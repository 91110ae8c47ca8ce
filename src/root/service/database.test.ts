import { mkdirSync } from 'node:fs';
import { expect, it } from 'vitest';
import { tempDir } from '../../../test/support/temp.ts';
import { newPassword, storedPassword } from '../../services/database-access.ts';
import { redis } from '../../services/databases.ts';
import { readMasks } from '../../systemd/credentials.ts';
import { hostPaths } from '../../systemd/host-paths.ts';
import { servicePaths } from '../../systemd/service-paths.ts';
import { createSystemdDatabase } from './database.ts';

const access = { port: 1, password: newPassword(), alsoAccepted: [newPassword()] };

/** Nothing answers on the socket for passwords. */
function silentDatabase(state: string) {
  const host = hostPaths(tempDir('host'));
  const paths = servicePaths(host, 'shop');
  mkdirSync(paths.base, { recursive: true });
  return {
    paths,
    database: createSystemdDatabase(host, { paths, systemctl: async () => `ActiveState=${state}\n` }, redis),
  };
}

it('a stopped database gets its new passwords at its next start, and logs mask them', async () => {
  const { paths, database } = silentDatabase('inactive');
  await database.changeAccess(access);
  expect([database.access(), storedPassword(redis, paths.base)]).toEqual([access, access.password]);
  expect(readMasks(paths)).toContain(access.password);
});

it.each([
  ['active', 'systemctl restart claudecluster-redis@shop'],
  ['activating', 'journalctl'],
])('a change of passwords fails if a silent database is %s', async (state, next) => {
  await expect(silentDatabase(state).database.changeAccess(access)).rejects.toMatchObject({
    code: 'refused',
    detail: { next: expect.stringContaining(next) },
  });
});
