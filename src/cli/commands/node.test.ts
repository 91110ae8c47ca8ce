import { mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, it, vi } from 'vitest';
import { fakeWorld, newRelease, oldRelease, run } from '../testing/fakes.ts';

// These tests have no etcd: every change to the store succeeds.
vi.mock(import('../compose/cluster-queries.ts'), async (original) => ({
  ...(await original()),
  withStore: vi.fn().mockResolvedValue(true),
}));

const base = mkdtempSync(join(tmpdir(), 'claudecluster-node-commands-'));
afterAll(() => rmSync(base, { recursive: true, force: true }));
mkdirSync(join(base, 'releases', oldRelease.buildHash), { recursive: true });
mkdirSync(join(base, 'data'));
symlinkSync(`releases/${oldRelease.buildHash}`, join(base, 'dist'));
const config = join(base, 'config.yaml');
writeFileSync(
  config,
  'nodeId: n1\nlisten: 127.0.0.1:1\netcd: {client: "127.0.0.1:2", peer: "127.0.0.1:3"}\ntls: {ca: a, cert: b, key: c}\n',
);
const nodeCommand = (...argv: string[]) => run(['node', ...argv, '--config', config, '--json'], fakeWorld());

describe('node commands', () => {
  it('status reports the state on disk while the daemon is down', async () => {
    const { code, json } = await nodeCommand('status');
    expect(code).toBe(0);
    expect(json()).toEqual([
      expect.objectContaining({ ok: true, nodeId: 'n1', installed: oldRelease.buildHash, trial: null, epoch: 0 }),
    ]);
  });

  it('stage fetches nothing when it would use the disk reserve', async () => {
    const strict = join(base, 'strict.yaml');
    writeFileSync(strict, `${readFileSync(config, 'utf8')}diskReserveBytes: ${Number.MAX_SAFE_INTEGER}\n`);
    const argv = ['node', 'stage', newRelease.buildHash, '--from', '127.0.0.1:1', '--config', strict, '--json'];
    const { code, json } = await run(argv, fakeWorld());
    const wanted = expect.stringContaining(`${Number.MAX_SAFE_INTEGER} bytes reserved for the store and the daemon`);
    expect([code, json()]).toEqual([4, [{ ok: false, error: expect.objectContaining({ code: 'disk', wanted }) }]]);
  });

  it('a refusal is one JSON line with ok false, and exit code 3', async () => {
    const { code, json, err } = await nodeCommand('rollback');
    expect(code).toBe(3);
    expect(json()).toEqual([{ ok: false, error: expect.objectContaining({ code: 'refused', nodeId: 'n1' }) }]);
    expect(err()).toBe('');
  });

  it('a manual command is written to the audit log; one that the daemon runs is not logged twice', async () => {
    const lines = async () => (await run(['audit', 'tail', '--config', config, '--json'], fakeWorld())).json();
    const before = (await lines()).length;
    await nodeCommand('rollback', '--why', 'it eats the memory');
    const event = { peer: 'this host', method: 'node rollback', what: 'it eats the memory' };
    const expected = [
      { ...event, outcome: 'begun' },
      { ...event, outcome: 'refused' },
    ];
    expect((await lines()).slice(before)).toMatchObject(expected);
    const called = fakeWorld();
    called.ctx.env.CLAUDECLUSTER_CALLED = 'yes';
    await run(['node', 'rollback', '--config', config, '--json'], called);
    expect(await lines()).toHaveLength(before + 2);
  });

  it('clear-hold clears the voter hold, and reports it as release-hold', async () => {
    const { code, json } = await nodeCommand('clear-hold', 'n2');
    expect([code, json()]).toEqual([
      0,
      [{ ok: true, verb: 'release-hold', nodeId: 'n1', holder: 'n2', changed: true }],
    ]);
    const audit = await run(['audit', 'tail', '--lines', '1', '--config', config, '--json'], fakeWorld());
    expect(audit.json()).toMatchObject([{ method: 'node release-hold', what: 'n2', outcome: 'done' }]);
  });

  it('without --json the error is also printed on stderr', async () => {
    const { err } = await run(['node', 'rollback', '--config', config], fakeWorld());
    expect(err()).toContain('error: n1 is not on trial');
  });

  it('rehearse lists every check, and exits with 3 if a rollback would fail', async () => {
    const { code, json, err } = await nodeCommand('rehearse', newRelease.buildHash);
    const [answer] = json() as [{ checks: { name: string; ok: boolean }[] }];
    expect([code, err()]).toEqual([3, '']);
    expect(answer).toMatchObject({
      ok: false,
      error: { code: 'refused', nodeId: 'n1' },
      release: newRelease.buildHash,
    });
    expect(answer.checks.filter((one) => !one.ok).map((one) => one.name)).toEqual([
      'known-good',
      'guard',
      'service-manager',
    ]);
  });

  it('rehearse and activate accept a hash prefix of a local release', async () => {
    const { json } = await nodeCommand('rehearse', oldRelease.buildHash.slice(0, 8));
    expect(json()).toEqual([expect.objectContaining({ release: oldRelease.buildHash })]);
    for (const name of ['rehearse', 'activate', 'stage']) {
      const more = { rehearse: [], activate: ['--update', 'u-1', '--epoch', '3'], stage: ['--from', 'n2'] }[name] ?? [];
      const short = await nodeCommand(name, oldRelease.buildHash.slice(0, 7), ...more);
      expect([short.code, short.json()]).toEqual([
        2,
        [{ ok: false, error: expect.objectContaining({ code: 'usage' }) }],
      ]);
    }
    const unknown = await nodeCommand('activate', 'ffffffff', '--update', 'u-1', '--epoch', '3');
    expect(unknown.json()).toEqual([{ ok: false, error: expect.objectContaining({ code: 'not-found' }) }]);
  });

  it('activate without the release on this disk changes nothing', async () => {
    const { code, json } = await nodeCommand(
      'activate',
      newRelease.buildHash,
      '--update',
      'u-1',
      '--epoch',
      '3',
      '--trial',
      '2m',
    );
    expect(code).toBe(2);
    expect(json()).toEqual([{ ok: false, error: expect.objectContaining({ code: 'not-found' }) }]);
  });

  it.each([
    [['activate', 'nonsense', '--update', 'u-1', '--epoch', '3']],
    [['activate', newRelease.buildHash, '--update', 'u-1', '--epoch', 'x']],
    [['activate', newRelease.buildHash, '--update', 'u-1', '--epoch', '1', '--trial', '120']],
    [['commit', '--update', '../x', '--epoch', '3']],
    [['commit', '--update', 'u-1']],
  ])('%j is a usage error', async (argv) => {
    expect((await nodeCommand(...argv)).code).toBe(2);
  });
});
