import { expect, it, onTestFinished } from 'vitest';
import { removeDir, tempDir } from '../../test/support/temp.ts';
import { openAccess } from './database-access.ts';
import { postgres } from './databases.ts';
import { claimPort, releasePort } from './port-claims.ts';
import { storedValues } from './secrets/revisions.ts';

it('a database keeps its port and its masked password, until another program has had that port', async () => {
  const base = tempDir('access');
  onTestFinished(() => removeDir(base));
  const taken: number[] = [];
  const holder = {
    claim: () => claimPort(base, 'shop', { randomId: () => '0' }, base, (port) => !taken.includes(port)),
    release: (port: number) => releasePort(base, port),
    hold: async (port: number) => !taken.includes(port),
    log() {},
  };
  const first = await openAccess(postgres, base, holder);
  expect(await openAccess(postgres, base, holder)).toEqual(first);
  taken.push(first.port);
  const { port, password } = await openAccess(postgres, base, holder);
  expect([port, password === first.password]).toEqual([first.port + 1, false]);
  expect(storedValues({ base, service: 'shop' })).toEqual([password]);
});
