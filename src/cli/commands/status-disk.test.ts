import { expect, it, vi } from 'vitest';
import type { Session } from '../../client/session.ts';
import { ClusterError } from '../../errors.ts';
import type { DiskUsage } from '../../ports/disks.ts';
import { fakeSession, fakeStatus, fakeWorld, run } from '../testing/fakes.ts';

const disk: DiskUsage = {
  path: '/',
  bytes: { total: 20e9, used: 18e9, free: 1e9 },
  inodes: { total: 1_000, used: 100, free: 900 },
  parts: [
    { kind: 'releases', bytes: 1e9, inodes: 50 },
    { kind: 'data', service: 'shop', bytes: 12e9, inodes: 10, partial: true },
  ],
};

/** The last `low` of 1,000 nodes have a low disk, and the very last is the worst. */
function setUp(low: number, answer: Session['diskUsage'] = async () => [disk]) {
  const status = fakeStatus();
  const [first = expect.unreachable()] = status.nodes;
  const nodes = Array.from({ length: 1_000 }, (_, index) => ({
    ...first,
    nodeId: `n${index}`,
    ...(index >= 1_000 - low && {
      lowDisks: [{ path: '/', lacks: 'bytes' as const, free: 1, total: 20, critical: index === 999 }],
    }),
  }));
  const diskUsage = vi.fn(answer);
  const survey = async () => ({ nodes, services: [] });
  const session = fakeSession({ status: async () => ({ ...status, nodes }) }, { diskUsage, survey });
  return {
    session,
    status: (...flags: string[]) => run(['status', ...flags], fakeWorld(session)),
    asked: () => diskUsage.mock.calls.map(([{ nodeId }]) => nodeId),
  };
}

it('status --disk shows the largest part first, all five kinds, and the rest', async () => {
  expect((await setUp(0).status('--disk', 'n7')).out().split('\n\n').at(-1)).toBe(`\
disk / of n7  1.0 GB of 20.0 GB free, 900 of 1000 inodes free
  USED BY                SIZE              INODES
  data of shop           at least 12.0 GB  at least 10
  releases               1.0 GB            50
  build caches           0 B               0
  replaced data          0 B               0
  journal                0 B               0
  other or not measured  5.0 GB            40
`);
});

it('status --disk asks ten nodes, the worst first, and refuses an unknown name', async () => {
  const { status, asked } = setUp(2);
  expect((await status('--disk', '--json')).json()).toMatchObject([{ diskUsage: { omitted: 990 } }]);
  expect(asked().slice(0, 3)).toEqual(['n999', 'n998', 'n0']);
  expect((await status('--disk', 'typo')).err()).toContain('there is no node typo');
});

it('status --disk names a node that cannot measure, and shows the others', async () => {
  const refusal = new ClusterError('refused', 'too old', { next: 'upgrade' });
  const { status } = setUp(0, async ({ nodeId }) => (nodeId === 'n1' ? Promise.reject(refusal) : [disk]));
  expect((await status('--disk', 'n1', 'n2')).out()).toMatch(/n1 not measured: too old; upgrade\n\ndisk \/ of n2/);
  expect((await status('--disk', 'n1')).code).toBe(1);
});

it('status --disk measures while the store is down, and still fails', async () => {
  const { session, status } = setUp(0);
  session.control.status = () => Promise.reject(new ClusterError('unavailable', 'no store', { silentVoters: [] }));
  const { code, out } = await status('--disk');
  expect(out()).toMatch(/no store.*data of shop/s);
  expect(code).not.toBe(0);
});

it('a plain status measures three low nodes, and does not wait for one that hangs', async () => {
  const { status, asked } = setUp(50, async ({ nodeId }) => (nodeId === 'n950' ? new Promise(() => {}) : [disk]));
  expect((await status()).out()).toMatch(/disk \/ of n999 {2}.*status --disk n950.*47 more/s);
  expect(asked()).toEqual(['n999', 'n950', 'n951']);
});

it.each<[number, ...string[]]>([[0], [1, '--check'], [1, '--json']])(
  'status with %i low disks measures nothing: %s',
  async (low, ...flags) => {
    const { status, asked } = setUp(low);
    await status(...flags);
    expect(asked()).toEqual([]);
  },
);
