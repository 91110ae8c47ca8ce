import { describe, expect, it, vi } from 'vitest';
import type { Session } from '../../client/session.ts';
import { fakeProcessesDetail, fakeServiceDetail, fakeServices } from '../../client/testing/services.ts';
import { ClusterError } from '../../errors.ts';
import { isSelected } from '../../services/log-sources.ts';
import type { LogPage } from '../../services/messages.ts';
import { type FakeWorld, fakeSession, fakeStatus, fakeWorld, newRelease, run, unavailable } from '../testing/fakes.ts';

const at = (second: number): string => `2026-02-17T15:00:0${second}.000Z`;
const page = (...seconds: number[]): LogPage => ({
  lines: seconds.map((second) => ({ at: at(second), release: '', version: '1.8.0', text: `\u001b[2Jline ${second}` })),
  cursor: String(seconds.at(-1) ?? ''),
  more: false,
});
const worldOf = (serviceLogs: Session['serviceLogs'], detail = fakeServiceDetail(), status = fakeStatus()): FakeWorld =>
  fakeWorld(
    fakeSession({ status: async () => status }, { serviceLogs, services: fakeServices({ show: async () => detail }) }),
  );

describe('logs', () => {
  it('merges the latest lines by time, without escape codes, and names an unreachable host', async () => {
    const pages: Record<string, LogPage> = { n1: page(1, 3), n2: page(2) };
    const { code, out, err } = await run(
      ['logs', 'shop', '-n', '2'],
      worldOf(async ({ nodeId }) => pages[nodeId] ?? Promise.reject(unavailable)),
    );
    expect([code, out()]).toEqual([0, `${at(2)} n2 1.8.0 | line 2\n${at(3)} n1 1.8.0 | line 3\n`]);
    expect(err()).toContain('no log from n3');
  });

  it.each(['0.2.0', '1f3c1f3c'])('shows the last lines of the failed release %s first', async (release) => {
    const failure = {
      nodeId: 'n1',
      kind: 'start' as const,
      phase: 'trial' as const,
      seen: 'exit 1',
      wanted: '',
      next: '',
      evidence: ['boom'],
    };
    const read = vi.fn<Session['serviceLogs']>(async () => page(1));
    const detail = fakeServiceDetail({ releases: [{ ...newRelease, role: 'other', blocked: null, failure }] });
    const { out } = await run(
      ['logs', 'shop', '--release', release, '--node', 'n1', '--since', '1m'],
      worldOf(read, detail),
    );
    expect(out()).toMatch(/^n1 0.2.0 \| boom\n.*line 1/);
    expect(read.mock.calls).toMatchObject([[{ nodeId: 'n1' }, { release: newRelease.buildHash, sinceMs: 60_000 }]]);
  });

  it('reads earlier pages if the requested lines do not fit into one', async () => {
    const read = vi.fn<Session['serviceLogs']>(async (_, { cursor }) =>
      cursor ? page(1) : { ...page(2, 3), earlier: 'e' },
    );
    const { out } = await run(['logs', 'shop', '--node', 'n1', '-n', '5'], worldOf(read));
    expect(out()).toMatch(/line 1\n.*line 2\n.*line 3\n$/);
    expect(read.mock.lastCall?.[1]).toMatchObject({ cursor: 'e', limit: 3 });
  });

  it('reads the hosts of both --host and --node', async () => {
    const read = vi.fn<Session['serviceLogs']>(async () => page(1));
    await run(['logs', 'shop', '--host=n1', '--node', 'n3'], worldOf(read));
    expect(read.mock.calls.map(([{ nodeId }]) => nodeId)).toEqual(['n1', 'n3']);
  });

  it('warns if a host has too many pages', async () => {
    const { err } = await run(
      ['logs', 'shop'],
      worldOf(async () => ({ ...page(1), earlier: 'e' })),
    );
    expect(err()).toContain('last 32 MB');
  });

  it.each(['--node n9', '--release 7', '--since 5', '-n 10001'])('refuses %s', async (flags) => {
    expect((await run(['logs', 'shop', ...flags.split(' ')])).code).toBe(2);
  });

  it('fails without permission', async () => {
    expect(
      (
        await run(
          ['logs', 'shop'],
          worldOf(() => Promise.reject(new ClusterError('denied', 'no'))),
        )
      ).code,
    ).toBe(1);
  });

  it('asks at most 16 hosts at once', async () => {
    const many = <T extends { nodeId: string }>(nodes: T[]): T[] =>
      nodes.flatMap((node) =>
        Array.from({ length: 20 }, (_, index) => ({ ...node, nodeId: `${node.nodeId}-${index}` })),
      );
    let [open, most] = [0, 0];
    const read = async (): Promise<LogPage> => {
      most = Math.max(most, ++open);
      await new Promise(setImmediate);
      open--;
      return page(1);
    };
    const world = worldOf(
      read,
      fakeServiceDetail({ nodes: many(fakeServiceDetail().nodes) }),
      fakeStatus({ nodes: many(fakeStatus().nodes) }),
    );
    expect([(await run(['logs', 'shop', '--json'], world)).json().length, most]).toEqual([60, 16]);
  });

  it('follows from its cursor through an outage, while other hosts hang', async () => {
    let calls = 0;
    const world: FakeWorld = worldOf(async ({ nodeId }, { cursor }) => {
      if (nodeId !== 'n1') return cursor ? new Promise(() => undefined) : { ...page(), cursor: 'end' };
      if ([2, 3].includes(++calls)) throw unavailable;
      if (cursor === '2') world.interrupt.abort();
      return page(Number(cursor ?? 0) + 1);
    });
    const { code, out, err } = await run(['logs', 'shop', '-f'], world);
    expect([code, out().match(/line \d/g)]).toEqual([0, ['line 1', 'line 2', 'line 3']]);
    expect(err().match(/no log from n1/g)).toHaveLength(1);
  });
});

describe('logs of processes and jobs', () => {
  const writers = [{}, { process: 'worker.2' }, { job: 'cleanup' }];
  const filtered: Session['serviceLogs'] = async (_, query) => ({
    ...page(3),
    lines: page(1, 2, 3)
      .lines.map((line, index) => ({ ...line, ...writers[index] }))
      .filter((line) => isSelected(query, line)),
  });
  const logs = (flags: string, read: Session['serviceLogs'] = filtered, detail = fakeProcessesDetail()) =>
    run(`logs shop --node n1 ${flags}`.trim().split(' '), worldOf(read, detail));

  it.each([
    ['', ['web | line 1', 'worker.2 | line 2', 'cleanup | line 3']],
    ['--process web', ['web | line 1']],
    ['--process worker', ['worker.2 | line 2']],
    ['--process worker.1', []],
    ['--process beat', []],
    ['--job cleanup', ['cleanup | line 3']],
    ['--job run', []],
  ])('shows only the lines that "%s" selects, even if a node sends others', async (flags, lines) => {
    const { code, out } = await logs(flags);
    expect([code, out().match(/\S+ \|.*/g) ?? []]).toEqual([0, lines]);
  });

  it('names the process or the job in JSON', async () => {
    expect((await logs('--json')).json()).toMatchObject([{ process: 'web' }, ...writers.slice(1)]);
  });

  it('sends the filter with every request while it follows', async () => {
    const read = vi.fn<Session['serviceLogs']>(async (node, query) => {
      if (query.cursor) world.interrupt.abort();
      return filtered(node, query);
    });
    const world: FakeWorld = worldOf(read, fakeProcessesDetail());
    const { out } = await run(['logs', 'shop', '--node', 'n1', '--job', 'cleanup', '-f'], world);
    expect(read.mock.calls.map(([, query]) => query.job)).toEqual(['cleanup', 'cleanup']);
    expect(out()).not.toMatch(/web|worker/);
  });

  it.each([
    ['--process wroker', 'one of web, worker, beat'],
    ['--process Worker! -f', 'one of web, worker, beat'],
    ['--job backup', 'one of cleanup, run'],
    ['--process cleanup', 'claudecluster logs shop --job cleanup'],
    ['--process worker --job cleanup', 'name only one of them'],
  ])('answers %s with "%s"', async (flags, advice) => {
    const { code, err } = await logs(flags);
    expect([code, err()]).toEqual([2, expect.stringContaining(advice)]);
  });

  it('knows only the databases that the service has, also while their logs are empty', async () => {
    const detail = { ...fakeProcessesDetail(), data: { hosts: ['n1'], pinned: true, database: 'postgres' as const } };
    expect((await logs('--process postgres', filtered, detail)).code).toBe(0);
    expect((await logs('--process redis', filtered, detail)).err()).toContain('one of web, worker, beat, postgres');
  });

  it('shows the lines of a process that only a rolled-back release had', async () => {
    expect((await logs('--process worker', filtered, fakeServiceDetail())).out()).toContain('worker.2 | line 2');
  });
});

describe('logs --requests', () => {
  const request = {
    client: '::1',
    method: 'GET',
    host: 'shop',
    path: '/\u009b2J',
    status: 200,
    bytes: 1,
    durationMs: 2,
  };
  const requests = (second: number): LogPage => {
    const one = page(second);
    return { ...one, lines: one.lines.map((line) => ({ ...line, request: { ...request, handledBy: 'instance' } })) };
  };
  const withDomain = fakeServiceDetail({ urls: ['https://shop.example.com'] });
  const command = ['logs', 'shop', '--requests', '--node', 'n1'];

  it('asks for query strings only with --query-strings, and prints no control characters', async () => {
    const read = vi.fn<Session['serviceLogs']>(async () => requests(1));
    const { out, err } = await run(command, worldOf(read, withDomain));
    expect([out(), err()]).toEqual([`${at(1)} n1 1.8.0 | line 1\n`, expect.stringContaining('up to 2000 requests')]);
    const json = await run([...command, '--query-strings', '--json'], worldOf(read, withDomain));
    expect(json.json()).toMatchObject([{ nodeId: 'n1', request }]);
    expect(json.out().trimEnd()).not.toMatch(/\p{Cc}/u);
    const query = { service: 'shop', limit: 100, requests: true };
    expect(read.mock.calls.map(([, asked]) => asked)).toEqual([query, { ...query, queryStrings: true }]);
  });

  it('explains that a service without a domain has no access log', async () => {
    const { code, err } = await run(
      command,
      worldOf(async () => page()),
    );
    expect([code, err()]).toEqual([2, expect.stringContaining('shop has no access log, because it has no domain')]);
  });

  it('warns a follower of the requests that it missed', async () => {
    const world: FakeWorld = worldOf(async (_, { cursor }) => {
      if (cursor === undefined) return requests(1);
      world.interrupt.abort();
      return { ...requests(2), missed: 7 };
    }, withDomain);
    expect((await run([...command, '-f'], world)).err()).toContain('n1 dropped 7 requests');
  });

  it.each(['--query-strings', '--requests --process web', '--requests --job run'])('refuses %s', async (flags) => {
    expect((await run(['logs', 'shop', ...flags.split(' ')], worldOf(vi.fn(), withDomain))).code).toBe(2);
  });
});
