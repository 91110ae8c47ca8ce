/** Trials of a revision of secrets. */
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { createHost, type Host } from '../../../../test/support/service-guard.ts';
import { addServiceRelease } from '../../../services/testing/service-tree.ts';
import { runServiceGuard } from '../verdict/run.ts';
import { watchTrial } from '../verdict/watch.ts';
import { applySecretCommand } from './secret-commands.ts';

/** v1 is committed with the old value, and the new one is stored. */
async function withSecrets() {
  const host = await createHost();
  const old = host.store('old-value');
  await host.activate(host.v1, 'd-old', old);
  host.start();
  await host.commit('d-old');
  host.restart.mockClear();
  return { ...host, old, next: host.store('new-value') };
}

const tokenAtStart = (host: Host): string | undefined => host.start('itself').run?.secrets.TOKEN;

it('only a process that has the new secrets can pass their trial', async () => {
  const { old, next, ...host } = await withSecrets();
  host.world.healthy = true;
  await host.activate(host.v1, 'd-2', next);
  await expect(host.commit()).rejects.toMatchObject({ code: 'refused' });
  await expect(host.activate(host.v1, 'd-2', old)).rejects.toMatchObject({ code: 'trial-busy' });
  expect(host.view()).toMatchObject({
    trial: { healthyInMs: 5000 },
    secrets: { installed: next, running: old, committed: old },
  });
  expect(tokenAtStart(host)).toBe('new-value');
  await host.commit();
  await host.activate(host.v1, 'd-2', next);
  expect(host.view()).toMatchObject({ trial: null, secrets: { committed: next } });
  expect(host.restart).toHaveBeenCalledTimes(1);
});

it('a new release keeps the committed secrets, and the empty revision removes them', async () => {
  const host = await withSecrets();
  host.world.facts.missing = ['TOKEN'];
  await host.activate(host.v2);
  expect(host.start()).toMatchObject({ release: host.v2, run: { secrets: { TOKEN: 'old-value' } } });
  await host.commit();
  await host.activate(host.v2, 'd-required', '');
  expect(tokenAtStart(host)).toBe('old-value');
  host.world.facts.missing = [];
  await host.activate(host.v2, 'd-3', '');
  expect(host.start().run?.secrets).toEqual({});
  await host.commit('d-3');
  expect(host.view().secrets).toBeUndefined();
});

it('secrets that crash a service roll back on the same release, and no file has a value', async () => {
  const host = await withSecrets();
  host.world.log = ['rejected: new-value', `${'.'.repeat(495)}old-value`];
  await host.activate(host.v1, 'd-2', host.next);
  expect([1, 2, 3, 4].map(() => tokenAtStart(host))).toEqual(['new-value', 'new-value', 'new-value', 'old-value']);
  const logTail = ['rejected: ***', `${'.'.repeat(495)}***`];
  expect(host.view()).toMatchObject({ installed: host.v1, lastRollback: { excuse: null, logTail } });
  await expect(host.commit()).rejects.toMatchObject({ code: 'refused' });
  await expect(host.activate(host.v1, 'd-2', host.next)).rejects.toMatchObject({ code: 'quarantined' });
  const paths = readdirSync(host.base, { recursive: true, encoding: 'utf8' }).map((name) => join(host.base, name));
  expect(paths.filter((path) => statSync(path).isFile() && readFileSync(path).includes('-value'))).toEqual([]);
  expect(statSync(host.deps.keyFile ?? '').mode & 0o777).toBe(0o600);
});

it.each<[string, (host: Host) => unknown]>([
  ['on a full disk', ({ world }) => Object.assign(world, { full: true })],
  ['after a guard died before its restart', ({ deps }) => runServiceGuard(deps, 'verb', { cause: 'leader', why: '' })],
])('the watcher restores the old secrets %s', async (_, disturb) => {
  const host = await withSecrets();
  await host.activate(host.v1, 'd-2', host.next);
  host.start();
  disturb(host);
  await watchTrial(host.deps);
  expect(host.restart).toHaveBeenCalledTimes(2);
  expect(tokenAtStart(host)).toBe('old-value');
});

it('a start on a read-only disk gets the committed secrets', async () => {
  const host = await withSecrets();
  await host.activate(host.v1, 'd-2', host.next);
  host.world.changesLeft = 0;
  expect(tokenAtStart(host)).toBe('old-value');
});

it.each([
  ['v2', 'commit'],
  ['v1', 'rollback'],
] as const)('a crash at any write never separates %s from its secrets, up to a %s', async (version, end) => {
  const host = await withSecrets();
  for (let changes = 0, finished = false; !finished; changes++) {
    const id = `d-at-${changes}`;
    host.world.changesLeft = changes;
    const ended = await host
      .activate(host[version], id, host.next)
      .then(() => host.start() && (end === 'commit' ? host.commit(id) : host.ask('rollback', id)))
      .then(
        () => true,
        () => false,
      );
    finished = host.world.changesLeft >= 0;
    host.world.changesLeft = Infinity;
    await watchTrial(host.deps, { pollMs: 60_000 });
    const { release, run } = host.start();
    const isCommitted = ended && end === 'commit';
    expect([release, run?.secrets.TOKEN], id).toEqual(
      isCommitted ? [host[version], 'new-value'] : [host.v1, 'old-value'],
    );
    expect(ended || !finished).toBe(true);
    if (!isCommitted) continue;
    await host.activate(host.v1, `${id}-back`, host.old);
    host.start();
    await host.commit(`${id}-back`);
  }
});

it('a stopped service stops again when the secrets that started it roll back', async () => {
  const host = await withSecrets();
  await host.ask('stop', 'd-stop');
  await host.activate(host.v1, 'd-2', host.next);
  expect(tokenAtStart(host)).toBe('new-value');
  await host.ask('rollback');
  expect(host.start().run).toBeNull();
});

it('a stored revision never changes, and a damaged one prevents a start until it is stored again', async () => {
  const host = await withSecrets();
  host.store('replaced', host.old);
  expect(tokenAtStart(host)).toBe('old-value');
  writeFileSync(join(host.base, `data/secrets/${host.old}.json`), '{"v":');
  expect(host.start()).toMatchObject({ run: null, why: expect.stringContaining('missing or damaged') });
  host.store('old-value', host.old);
  expect(tokenAtStart(host)).toBe('old-value');
});

it('a host keeps five revisions and the committed one, and activates no other', async () => {
  const host = await withSecrets();
  for (let count = 0; count < 6; count++) host.store('later');
  expect(readdirSync(join(host.base, 'data/secrets'))).toHaveLength(6);
  for (const revision of [host.next, '../operations'])
    await expect(host.activate(host.v1, 'd-2', revision)).rejects.toMatchObject({ code: 'not-found' });
  expect(() => host.store('value', '../operations')).toThrow('invalid');
  expect(tokenAtStart(host)).toBe('old-value');
});

it('a damaged host key is reported, and never replaced', async () => {
  const { deps } = await withSecrets();
  writeFileSync(deps.keyFile ?? '', '');
  expect(() => applySecretCommand(deps, 'hostKey', {})).toThrow('missing or damaged');
});

it("a release from before `login` does not get the registry's login", async () => {
  const host = await withSecrets();
  expect(tokenAtStart(host)).toBe('old-value');
  addServiceRelease(host.base, { v: 2, version: '3.0.0', image: { login: 'TOKEN' } });
  expect(host.start().run?.secrets).toEqual({});
});
