import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished, vi } from 'vitest';
import { tempDir } from '../../test/support/temp.ts';
import { ClusterError } from '../errors.ts';
import { newPassword } from '../services/database-access.ts';
import { sendPasswords, servePasswords } from './database-control.ts';

async function serve() {
  const dir = tempDir('control');
  const accept = vi.fn(async (_passwords: string[]) => {});
  onTestFinished((await servePasswords(dir, accept)).close);
  return { dir, accept };
}

it('a database gets only valid passwords, and root gets its refusal', async () => {
  const { dir, accept } = await serve();
  const passwords = [newPassword(), newPassword()];
  await sendPasswords(dir, passwords);
  for (const invalid of [[], ['one\r\nFLUSHALL']]) await expect(sendPasswords(dir, invalid)).rejects.toThrow();
  expect(accept.mock.calls).toEqual([[passwords]]);
  accept.mockRejectedValue(new ClusterError('refused', 'no LDAP', { next: 'install it' }));
  await expect(sendPasswords(dir, passwords)).rejects.toMatchObject({
    detail: { seen: 'no LDAP', next: 'install it' },
  });
});

it("root follows no link to another service's database", async () => {
  const other = await serve();
  const dir = tempDir('control');
  symlinkSync(join(other.dir, 'passwords.sock'), join(dir, 'passwords.sock'));
  await expect(sendPasswords(dir, [newPassword()])).rejects.toThrow('is not a socket');
  expect(other.accept).not.toHaveBeenCalled();
});
