/** Runs the guard of a service on a real disk, and seals it for a move. */
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { repoRoot } from '../../../../test/support/cli.ts';
import { createHost, type Host } from '../../../../test/support/service-guard.ts';
import { filesOf, overlaysOf, readOverlay } from '../../../services/overlays/store.ts';
import { applyRequest } from '../requests/requests.ts';

const [move, other] = ['a'.repeat(16), 'b'.repeat(16)];
const refused = { code: 'refused', message: expect.stringContaining('sealed for the move of its data to host2') };
const seal = ({ deps }: Host, id = move): Promise<void> => applyRequest(deps, { verb: 'seal', move: id, to: 'host2' });
const unseal = ({ deps }: Host, id = move): Promise<void> => applyRequest(deps, { verb: 'unseal', move: id });

async function sealedHost(): Promise<Host> {
  const host = await createHost();
  await host.ask('stop', 'd-2');
  host.start();
  await seal(host);
  return host;
}

it('refuses to seal a service that runs', async () => {
  const host = await createHost();

  await expect(seal(host)).rejects.toMatchObject({ code: 'refused' });
  expect(host.view().sealed).toBeUndefined();
});

it('a move does not go on if the service has written data into its overlay since the plan', async () => {
  const host = await createHost();
  await host.ask('stop', 'd-2');
  host.start();
  const upper = filesOf(readOverlay(host.base, { release: host.v2, secrets: '', owner: 'web' }));
  mkdirSync(upper, { recursive: true });
  writeFileSync(join(upper, 'first-upload'), '1');

  await expect(seal(host)).rejects.toThrow('has written data outside `data`');
  rmSync(overlaysOf(host.base), { recursive: true });
});

it('a sealed host starts nothing, whoever asks, and also after a reboot', async () => {
  const host = await sealedHost();
  host.deps.bootId = 'boot-2';

  await expect(host.ask('start', 'd-3')).rejects.toMatchObject(refused);
  await expect(host.activate(host.v2, 'd-4')).rejects.toMatchObject(refused);
  expect(host.start().run).toBeNull();
  expect(host.view().sealed).toEqual({ move, to: 'host2' });
});

it('a damaged seal still counts', async () => {
  const host = await sealedHost();
  writeFileSync(join(host.base, 'sealed'), '');

  await expect(host.ask('start', 'd-3')).rejects.toThrow('sealed for the move of its data to another host');
});

it('only its own move lifts a seal, and a delayed request cannot bring it back', async () => {
  const host = await sealedHost();
  await unseal(host, other);
  expect(host.view().sealed).toEqual({ move, to: 'host2' });

  await unseal(host);
  await expect(seal(host)).rejects.toThrow('that move has been reverted');
  await host.ask('start', 'd-3');
  expect(host.start().run?.spec.version).toBe('1.0.0');
});

it("a delayed request cannot replace a later move's seal, although the disk was full at the revert", async () => {
  const host = await sealedHost();
  host.world.full = true;
  await unseal(host);
  host.world.full = false;
  await seal(host, other);

  await expect(seal(host)).rejects.toThrow('that move has been reverted');
  expect(host.view().sealed).toEqual({ move: other, to: 'host2' });
});

it.each(['service', 'job', 'postgres', 'redis'])('systemd obeys the seal in the unit %s, without the guard', (kind) => {
  const file = join(repoRoot, `packaging/files/systemd/claudecluster-${kind}@.service`);

  expect(readFileSync(file, 'utf8')).toMatch(/^ConditionPathExists=!.*\/sealed$/m);
});
