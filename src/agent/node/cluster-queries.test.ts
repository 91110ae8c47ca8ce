import { mkdtempSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { serveLines } from '../../base/line-socket.ts';
import { nodePaths } from '../../base/paths.ts';
import { ClusterError } from '../../errors.ts';
import { type ClusterQueries, queryLocalDaemon, serveClusterQueries } from './cluster-queries.ts';

let base = '';
let closing: (() => Promise<void>)[] = [];
beforeEach(() => {
  base = mkdtempSync(join(tmpdir(), 'own-questions-'));
  closing = [];
});
afterEach(async () => {
  for (const close of closing) await close();
  rmSync(base, { recursive: true, force: true });
});

const asked = { updateId: 'u-1', acceptDowntime: false, epoch: 7 };

/** Records which side receives each query. */
function recordingQueries(name: string, received: string[], epoch = 7): ClusterQueries {
  return {
    quorumCheck: async (question) => void received.push(`${name}: ${JSON.stringify(question)}`),
    storeEpoch: async () => {
      received.push(`${name}: epoch`);
      return epoch;
    },
    updateEnded: async (updateId) => {
      received.push(`${name}: ${updateId}`);
      return updateId === 'u-0';
    },
    whoIs: async (nodeId) => {
      received.push(`${name}: ${nodeId}`);
      return { role: 'worker', approved: true, leader: 'n1' };
    },
    mayFetch: async ({ nodeId, release }) => {
      received.push(`${name}: ${nodeId} wants ${release}`);
      return release !== 'secret';
    },
    auditHeads: async (head) => {
      received.push(`${name}: ${head?.seq}`);
      return head === null ? [] : [head];
    },
  };
}

async function daemon(served: ClusterQueries): Promise<void> {
  const { close } = await serveClusterQueries(base, served);
  closing.push(close);
}

it("a node command queries the cluster through its daemon's open connections", async () => {
  const received: string[] = [];
  await daemon(recordingQueries('daemon', received));
  const client = queryLocalDaemon(base, () => recordingQueries('verb', received));
  await client.quorumCheck(asked);
  expect(await client.storeEpoch()).toBe(7);
  expect([await client.updateEnded('u-0'), await client.updateEnded('u-1')]).toEqual([true, false]);
  expect(await client.whoIs('w1')).toEqual({ role: 'worker', approved: true, leader: 'n1' });
  const wants = (release: string) => client.mayFetch({ nodeId: 'w1', release, revoked: false });
  expect([await wants('known'), await wants('secret')]).toEqual([true, false]);
  const head = { seq: 3, hash: 'a'.repeat(64) };
  expect(await client.auditHeads(head)).toEqual([head]);
  const served = [`daemon: ${JSON.stringify(asked)}`, 'daemon: epoch', 'daemon: u-0', 'daemon: u-1', 'daemon: w1'];
  expect(received).toEqual([...served, 'daemon: w1 wants known', 'daemon: w1 wants secret', 'daemon: 3']);
  expect(statSync(nodePaths(base).nodeSocket).mode & 0o777).toBe(0o600);
});

it.each(['quorum-unsafe', 'unavailable', 'stale-epoch'] as const)(
  'the daemon passes on the error of a cluster query: %s',
  async (code) => {
    const detail = { nodeId: 'n1', seen: '1 of 2', wanted: '2', next: 'bring them back' };
    const no = async (): Promise<never> => {
      throw new ClusterError(code, 'as it was', detail);
    };
    await daemon({ quorumCheck: no, storeEpoch: no, updateEnded: no, whoIs: no, mayFetch: no, auditHeads: no });
    const client = queryLocalDaemon(base, () => recordingQueries('verb', []));
    await expect(client.quorumCheck(asked)).rejects.toMatchObject({ code, message: 'as it was', detail });
    await expect(client.storeEpoch()).rejects.toMatchObject({ code });
  },
);

it('a node command queries the cluster directly if no daemon runs', async () => {
  const received: string[] = [];
  const client = queryLocalDaemon(base, () => recordingQueries('verb', received));
  await client.quorumCheck(asked);
  expect(await client.storeEpoch()).toBe(7);
  expect(received).toEqual([`verb: ${JSON.stringify(asked)}`, 'verb: epoch']);
});

it.each([
  ['hangs', () => new Promise<string>(() => undefined)],
  ['does not support the query', () => '{"ok":false,"error":{"code":"usage","message":"not a question"}}'],
  ['sends an invalid reply', () => 'what?'],
  ['returns an unknown error code', () => '{"ok":false,"error":{"code":"of-tomorrow","message":"?"}}'],
])('a node command queries the cluster directly if the daemon %s', async (_, handle) => {
  const received: string[] = [];
  const { close } = await serveLines(nodePaths(base).nodeSocket, handle, 300);
  closing.push(close);
  const client = queryLocalDaemon(base, () => recordingQueries('verb', received), 200);
  await client.quorumCheck(asked);
  expect(received).toEqual([`verb: ${JSON.stringify(asked)}`]);
});

it('an unknown cluster query is refused', async () => {
  const received: string[] = [];
  await daemon(recordingQueries('daemon', received));
  const { exchangeLine } = await import('../../base/line-socket.ts');
  for (const line of ['', 'x', '{}', '{"ask":"may-stop"}', '{"ask":"something-new"}']) {
    const answer = JSON.parse(await exchangeLine(nodePaths(base).nodeSocket, line, 1_000));
    expect(answer, line).toMatchObject({ ok: false, error: { code: 'usage' } });
  }
  expect(received).toEqual([]);
});
